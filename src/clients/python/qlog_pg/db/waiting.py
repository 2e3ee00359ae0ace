"""Waiting in code that threads and asyncio share. Such code is written as coroutines."""

from __future__ import annotations

import inspect
import itertools
import random
from concurrent.futures import Future
from typing import Any, Coroutine, Iterator, TypeVar

from ..rules.backoff import retry_pause

T = TypeVar("T")


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to its end in this thread, without an event loop, and return its result.

    This is for code that threads share with asyncio. In a thread, all that such code awaits blocks
    instead of suspending, so one send() runs the whole coroutine.
    """
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking coroutine has suspended")


async def awaited(value: Any) -> Any:
    """Return the result of a function that may or may not be asynchronous."""
    return await value if inspect.isawaitable(value) else value


def promise() -> Future[None]:
    """Return a future for a thread or a task to wait for, which a cancelled task does not spoil."""
    future: Future[None] = Future()
    future.set_running_or_notify_cancel()
    return future


def retry_pauses() -> Iterator[float]:
    """Yield the growing pauses between tries, in seconds."""
    for failures in itertools.count(1):
        yield retry_pause(failures, random.random())
