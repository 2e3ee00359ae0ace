"""Asking for the state and the result of a job, through the extension qlog_jobs."""

from __future__ import annotations

import asyncio
import json
import time
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Iterator, Literal
from uuid import UUID

from .drivers import Call, awaitable, blocking
from .durations import as_seconds
from .extension import FIND_JOBS
from .message import Duration

_STATUS = """SELECT CAST(json_build_array(state, result, error, progress, attempt,
                                          extract(epoch FROM visible_at), extract(epoch FROM started_at), extract(epoch FROM finished_at)) AS text)
             FROM qlog.job_status(CAST(%(queue)s AS text), CAST(CAST(%(id)s AS text) AS uuid), CAST(%(group)s AS text))"""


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


def _status(queue: str, message_id: UUID | str, *, group: str | None = None) -> Call[Status]:
    """job_status(db, queue, message_id): return the state of a job now."""

    def result(rows: list[Any]) -> Status:
        fields = json.loads(rows[0][0])
        fields[5:] = [
            None if seconds is None else datetime.fromtimestamp(seconds, timezone.utc)
            for seconds in fields[5:]
        ]
        return Status(*fields)

    return Call(_STATUS, {"queue": queue, "id": str(message_id), "group": group}, result, FIND_JOBS)


def _transaction_start() -> Call[str]:
    return Call("SELECT CAST(now() AS text)", {}, lambda rows: str(rows[0][0]))


job_status, job_status_async = blocking(_status), awaitable(_status)


def _pauses(timeout: Duration | None, transactions: list[str]) -> Iterator[float]:
    """Two statements with the same now() are in one transaction, whichever library runs them."""
    if len(set(transactions)) == 1:
        raise RuntimeError(
            "a wait would hold a transaction open; use a connection in autocommit mode, outside any transaction"
        )
    deadline, pause = time.monotonic() + as_seconds("timeout", timeout), 0.005
    yield 0
    while (left := deadline - time.monotonic()) > 0:
        yield min(pause, left)
        pause = min(pause * 1.5, 0.25)


def job_wait(
    db: Any,
    queue: str,
    message_id: UUID | str,
    *,
    timeout: Duration | None = "30 s",
    group: str | None = None,
) -> Status:
    """Wait until a job is done, dead or unknown, or the time is over, and return its status."""
    for pause in _pauses(timeout, [blocking(_transaction_start)(db) for _ in range(2)]):
        time.sleep(pause)
        if (status := job_status(db, queue, message_id, group=group)).has_ended:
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
    """Like job_wait, for asynchronous connections."""
    for pause in _pauses(timeout, [await awaitable(_transaction_start)(db) for _ in range(2)]):
        await asyncio.sleep(pause)
        if (status := await job_status_async(db, queue, message_id, group=group)).has_ended:
            break
    return status
