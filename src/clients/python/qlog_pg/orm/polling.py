"""Waiting for a job or a flow, by asking again and again on the caller's connection."""

from __future__ import annotations

import time
from typing import Any, Awaitable, Callable, Iterator, Protocol, TypeVar

from ..time import clock
from ..time.durations import Duration, as_seconds
from .caller import Statement, fetch, fetch_async

_TRANSACTION_START = Statement("SELECT CAST(now() AS text)", {})


class _MayEnd(Protocol):
    @property
    def has_ended(self) -> bool: ...


T = TypeVar("T", bound=_MayEnd)


def poll(db: Any, read_status: Callable[[], T], timeout: Duration | None) -> T:
    """Call read_status() until the job or flow has ended or the time is over.

    Return the last status. Raise an error if `db` is not in autocommit mode.
    """
    # The wait must not hold a transaction open. now() is read twice, as two equal values show that
    # both statements ran in one transaction.
    _check_autocommit(fetch(db, _TRANSACTION_START), fetch(db, _TRANSACTION_START))
    for pause in _pauses(timeout):
        time.sleep(pause)
        status = read_status()
        if status.has_ended:
            break
    return status


async def poll_async(
    db: Any, read_status: Callable[[], Awaitable[T]], timeout: Duration | None
) -> T:
    """Like poll(), for asynchronous connections."""
    # The wait must not hold a transaction open. now() is read twice, as two equal values show that
    # both statements ran in one transaction.
    first_start = await fetch_async(db, _TRANSACTION_START)
    _check_autocommit(first_start, await fetch_async(db, _TRANSACTION_START))
    for pause in _pauses(timeout):
        await clock.sleep(pause)
        status = await read_status()
        if status.has_ended:
            break
    return status


def _check_autocommit(first_start: list[Any], second_start: list[Any]) -> None:
    """Two statements with the same now() are in one transaction, whichever library runs them."""
    if first_start == second_start:
        raise RuntimeError(
            "a wait would hold a transaction open; "
            "use a connection in autocommit mode, outside any transaction"
        )


def _pauses(timeout: Duration | None) -> Iterator[float]:
    """Yield the seconds to sleep before each read of the status, until the timeout is over.

    The first pause is 0, so that the status is read at least once. The others grow from 5 ms to 250
    ms, so that a short job is noticed soon and a long one costs few queries.
    """
    deadline = clock.monotonic() + as_seconds("timeout", timeout)
    yield 0
    pause = 0.005
    while (time_left := deadline - clock.monotonic()) > 0:
        yield min(pause, time_left)
        pause = min(pause * 1.5, 0.25)
