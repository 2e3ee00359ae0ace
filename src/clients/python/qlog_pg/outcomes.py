"""Asking for the state and the result of a job, through the extension qlog_jobs."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Iterator, Literal
from uuid import UUID

from .db.extension import FIND_JOBS
from .orm.caller import Statement, fetch, fetch_async
from .time import clock
from .time.durations import Duration, as_seconds

_STATUS = """
    SELECT CAST(json_build_array(
        state, result, error, progress, attempt, extract(epoch FROM visible_at),
        extract(epoch FROM started_at), extract(epoch FROM finished_at)) AS text)
    FROM qlog.job_status(
        CAST(%(queue)s AS text), CAST(CAST(%(id)s AS text) AS uuid), CAST(%(group)s AS text))"""
_TRANSACTION_START = Statement("SELECT CAST(now() AS text)", {})


@dataclass(frozen=True)
class Status:
    """The columns of job_status."""

    state: Literal["delayed", "ready", "running", "retrying", "dead", "done", "unknown"]
    result: Any
    error: str | None
    progress: Any
    attempt: int | None
    visible_at: datetime | None
    started_at: datetime | None
    finished_at: datetime | None

    @property
    def has_ended(self) -> bool:
        return self.state in ("done", "dead", "unknown")


def job_status(db: Any, queue: str, message_id: UUID | str, *, group: str | None = None) -> Status:
    """Return the state of a job now."""
    return _status_of(fetch(db, _ask(queue, message_id, group)))


async def job_status_async(
    db: Any, queue: str, message_id: UUID | str, *, group: str | None = None
) -> Status:
    """Like job_status(), for asynchronous connections."""
    return _status_of(await fetch_async(db, _ask(queue, message_id, group)))


def job_wait(
    db: Any,
    queue: str,
    message_id: UUID | str,
    *,
    timeout: Duration | None = "30 s",
    group: str | None = None,
) -> Status:
    """Wait until a job is done, dead or unknown, or the time is over, and return its status."""
    # Two statements with the same now() share a transaction, which a wait must not hold open.
    _check_autocommit(fetch(db, _TRANSACTION_START), fetch(db, _TRANSACTION_START))
    for pause in _pauses(timeout):
        time.sleep(pause)
        status = job_status(db, queue, message_id, group=group)
        if status.has_ended:
            break
    return status


async def job_wait_async(
    db: Any,
    queue: str,
    message_id: UUID | str,
    *,
    timeout: Duration | None = "30 s",
    group: str | None = None,
) -> Status:
    """Like job_wait(), for asynchronous connections."""
    first_start = await fetch_async(db, _TRANSACTION_START)

    # Two statements with the same now() share a transaction, which a wait must not hold open.
    _check_autocommit(first_start, await fetch_async(db, _TRANSACTION_START))
    for pause in _pauses(timeout):
        await clock.sleep(pause)
        status = await job_status_async(db, queue, message_id, group=group)
        if status.has_ended:
            break
    return status


def _ask(queue: str, message_id: UUID | str, group: str | None) -> Statement:
    return Statement(_STATUS, {"queue": queue, "id": str(message_id), "group": group}, FIND_JOBS)


def _status_of(rows: list[Any]) -> Status:
    state, result, error, progress, attempt, *times = json.loads(rows[0][0])
    return Status(state, result, error, progress, attempt, *map(_in_utc, times))


def _in_utc(seconds: float | None) -> datetime | None:
    return None if seconds is None else datetime.fromtimestamp(seconds, timezone.utc)


def _check_autocommit(first_start: list[Any], second_start: list[Any]) -> None:
    """Two statements with the same now() are in one transaction, whichever library runs them."""
    if first_start == second_start:
        raise RuntimeError(
            "a wait would hold a transaction open; "
            "use a connection in autocommit mode, outside any transaction"
        )


def _pauses(timeout: Duration | None) -> Iterator[float]:
    """Yield the pause before each look at a job: none at first, and then growing ones."""
    deadline = clock.monotonic() + as_seconds("timeout", timeout)
    yield 0
    pause = 0.005
    while (time_left := deadline - clock.monotonic()) > 0:
        yield min(pause, time_left)
        pause = min(pause * 1.5, 0.25)
