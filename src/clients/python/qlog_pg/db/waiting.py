"""Waiting in code that threads and asyncio share. Such code is written as coroutines."""

from __future__ import annotations

import contextlib
import inspect
import itertools
import random
from concurrent.futures import Future
from typing import Any, Awaitable, Callable, ClassVar, Coroutine, Iterator, TypeVar

from ..rules.backoff import retry_pause

T = TypeVar("T")


class Io:
    """What threads and asyncio do differently."""

    is_async: ClassVar[bool]

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Future[None]:
        """Run a coroutine of the runner beside the slots. Any thread may call this."""
        raise NotImplementedError

    async def sleep(self, seconds: float) -> None:
        raise NotImplementedError

    async def wait(self, future: Future[None]) -> None:
        raise NotImplementedError

    async def offload(self, function: Callable[[], T]) -> T:
        """Call a function that blocks, without blocking other slots."""
        raise NotImplementedError

    async def connect(self, parameters: dict[str, Any]) -> Any:
        """Open a connection for handlers."""
        raise NotImplementedError

    @staticmethod
    async def call_function(function: Callable[..., object], *job: object) -> object:
        """Run a handler, or without a job any other function, to its end. Return its result."""
        raise NotImplementedError

    @classmethod
    async def enter(cls, stack: contextlib.AsyncExitStack, manager: Any) -> None:
        """Enter a context manager of the application."""
        if cls.is_async and hasattr(manager, "__aenter__"):
            await stack.enter_async_context(manager)
        else:
            stack.enter_context(manager)

    @classmethod
    async def call_inside(cls, hook: Any, work: Callable[[], Awaitable[T]]) -> T:
        """Do the work inside a context manager of the application, which cannot hide a failure."""
        async with contextlib.AsyncExitStack() as stack:
            await cls.enter(stack, hook)
            try:
                return await work()
            except BaseException as error:
                failure = error
                raise
        raise failure  # The hook has swallowed it.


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


def has_not_started(coroutine: Coroutine[Any, Any, Any]) -> bool:
    return inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED


def promise() -> Future[None]:
    """Return a future for a thread or a task to wait for, which a cancelled task does not spoil."""
    future: Future[None] = Future()
    future.set_running_or_notify_cancel()
    return future


def retry_pauses() -> Iterator[float]:
    """Yield the growing pauses between tries, in seconds."""
    for failures in itertools.count(1):
        yield retry_pause(failures, random.random())
