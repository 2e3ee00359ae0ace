"""Waiting for a job or a flow, by asking again and again on the caller's connection."""

from __future__ import annotations

import time
from typing import Any, Awaitable, Callable, Protocol, TypeVar

from ..db.waiting import awaited
from ..time import clock
from ..time.durations import Duration, as_seconds
from .caller import BlockingDb, fetch_async

_TRANSACTION_START = "SELECT CAST(now() AS text)"


class _MayEnd(Protocol):
    @property
    def has_ended(self) -> bool: ...


T = TypeVar("T", bound=_MayEnd)


async def poll(db: Any, read_status: Callable[[], Awaitable[T]], timeout: Duration | None) -> T:
    """Call read_status() until the job or flow has ended or the time is over, but at least once.

    Return the last status. Raise an error if `db` is not in autocommit mode.
    """
    # Two statements with the same now() are in one transaction, whichever library runs them.
    first_start = await fetch_async(db, _TRANSACTION_START, {})
    if first_start == await fetch_async(db, _TRANSACTION_START, {}):
        raise RuntimeError(
            "a wait would hold a transaction open; "
            "use a connection in autocommit mode, outside any transaction"
        )
    sleep = time.sleep if isinstance(db, BlockingDb) else clock.sleep
    deadline = clock.monotonic() + as_seconds("timeout", timeout)

    # The pauses grow, so that a short job is noticed soon and a long one costs few queries.
    pause = 0.005
    status = await read_status()
    while not status.has_ended and (time_left := deadline - clock.monotonic()) > 0:
        await awaited(sleep(min(pause, time_left)))
        pause = min(pause * 1.5, 0.25)
        status = await read_status()
    return status
