"""Asking for the state and the result of a job, through the extension qlog_jobs."""

from __future__ import annotations

import json
from dataclasses import dataclass, fields
from datetime import UTC, datetime
from typing import Any, Literal
from uuid import UUID

from .db.extension import FIND_JOBS
from .orm.caller import Values, blocking, fetch_async
from .orm.polling import poll
from .rules.queues import TypedQueue, name_of
from .time.durations import Duration

_STATUS = """
    SELECT CAST(to_json(status) AS text)
    FROM qlog.job_status(
        CAST(%(queue)s AS text), CAST(CAST(%(id)s AS text) AS uuid), CAST(%(group)s AS text))
        AS status"""


@dataclass(frozen=True)
class Status:
    """The columns of job_status."""

    state: Literal["delayed", "ready", "running", "retrying", "paused", "dead", "done", "unknown"]
    result: Any
    error: str | None
    progress: Any
    attempt: int | None
    visible_at: datetime | None
    started_at: datetime | None
    finished_at: datetime | None
    steps: int = 0  # that are finished
    last_step: str | None = None
    waits_for: str | None = None  # the name of a sleep or an event
    waits_until: datetime | None = None
    wait_kind: Literal["sleep", "event"] | None = None

    @property
    def has_ended(self) -> bool:
        return self.state in ("done", "dead", "unknown")


async def job_status_async(
    db: Any, queue: str | TypedQueue[Any], message_id: UUID | str, *, group: str | None = None
) -> Status:
    """Return the state of a job now."""
    rows = await fetch_async(db, _STATUS, job_values(queue, message_id, group), FIND_JOBS)
    columns = json.loads(rows[0][0])
    for name in ("visible_at", "started_at", "finished_at", "waits_until"):
        columns[name] = in_utc(columns.get(name))
    columns["steps"] = columns.get("steps") or 0
    return Status(**{field.name: columns.get(field.name) for field in fields(Status)})


async def job_wait_async(
    db: Any,
    queue: str | TypedQueue[Any],
    message_id: UUID | str,
    *,
    timeout: Duration | None = "30 s",
    group: str | None = None,
) -> Status:
    """Wait until a job is done, dead or unknown, or the time is over, and return its status."""
    return await poll(db, lambda: job_status_async(db, queue, message_id, group=group), timeout)


job_status = blocking(job_status_async)
job_wait = blocking(job_wait_async)


def job_values(queue: str | TypedQueue[Any], message_id: UUID | str, group: str | None) -> Values:
    """Return the parameters of a statement about a job."""
    return {"queue": name_of(queue), "id": str(message_id), "group": group}


def in_utc(text: str | None) -> datetime | None:
    """Read a timestamptz of JSON."""
    return None if text is None else datetime.fromisoformat(text).astimezone(UTC)


def time_text(name: str, time: datetime | None) -> str | None:
    """Return an argument as the text of a timestamptz."""
    if time is not None and (not isinstance(time, datetime) or time.utcoffset() is None):
        raise ValueError(f"{name} must be a datetime with a time zone, not {time!r}")
    return None if time is None else time.isoformat()
