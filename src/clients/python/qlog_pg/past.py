"""Asking what has happened to a job: its attempts, and how it has ended or where it waits."""

from __future__ import annotations

import json
from dataclasses import dataclass, fields
from datetime import UTC, datetime, timedelta
from typing import Any, Literal
from uuid import UUID

from .db.extension import FIND
from .orm.caller import Values, blocking, fetch_async, fetch_truth
from .outcomes import in_utc, time_text
from .producer import Key, key_text
from .rules.queues import TypedQueue, name_of

_QUEUE = "CAST(%(queue)s AS text)"
_ARGUMENTS = f"""{_QUEUE}, message_id => CAST(CAST(%(id)s AS text) AS uuid),
    dedup_id => CAST(%(dedup_id)s AS text), partition => CAST(%(partition)s AS text),
    since => CAST(CAST(%(since)s AS text) AS timestamptz),
    until => CAST(CAST(%(until)s AS text) AS timestamptz)"""
_EVENTS = f"""
    SELECT CAST(to_json(event) AS text)
    FROM qlog.queue_history({_ARGUMENTS}, batch => CAST(CAST(%(limit)s AS text) AS int)) AS event"""

# queue_history only warns of a gap, and most libraries hide a warning.
_GAPS = f"""
    SELECT CAST(json_build_array(nullif(since, '-infinity'), nullif(until, 'infinity'), cause)
                AS text)
    FROM qlog.queue_history_gaps({_ARGUMENTS}) ORDER BY since"""

# A router lacks the table, and a REVOKE may have closed it. An error would end the transaction.
_MAY_LIST = f"""
    SELECT CAST(has_table_privilege(to_regclass(prefix || 'qlog_messages'), 'SELECT') AS text)
    FROM ({FIND} LIMIT 1) AS found (prefix)"""

# The server narrows its scan only by plain conditions, so a statement has just the given ones.
_CONDITIONS = {
    "id": "message_id = CAST(CAST(%(id)s AS text) AS uuid)",
    "dedup_id": "dedup_id = CAST(%(dedup_id)s AS text)",
    "partition": "partition = CAST(%(partition)s AS text)",
}
_UNFINISHED = f"""
    SELECT CAST(to_json(newest) AS text)
    FROM (SELECT message_id, partition, consumer_group, state, priority, attempt, pushed_at,
                 nullif(visible_at, 'infinity') AS visible_at, last_error
          FROM qlog.qlog_messages WHERE queue = {_QUEUE} AND {{conditions}}
          ORDER BY message_id DESC LIMIT CAST(CAST(%(limit)s AS text) AS int)) AS newest
    ORDER BY message_id, consumer_group"""

_EPOCH = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True)
class JobEvent:
    """The columns of queue_history, and a summary."""

    queue: str
    message_id: UUID
    partition: str | None
    consumer_group: str | None
    attempt: int | None
    pushed_at: datetime | None
    popped_at: datetime | None
    ended_at: datetime
    worker: str | None
    role: str | None
    outcome: Literal[
        "acked",
        "failed",
        "conflict",
        "unavailable",
        "postponed",
        "rolled back",
        "lease expired",
        "dead",
        "redriven",
        "expired",
        "deleted",
        "replaced",
        "note",
    ]
    detail: str | None  # the error or the note, which needs the privilege pop
    erased: bool  # There was a detail, but it is no longer kept.
    summary: str | None  # the first line of the detail, which lacks the causes and the stack


@dataclass(frozen=True)
class UnfinishedJob:
    """Columns of qlog_messages, and a summary."""

    message_id: UUID
    partition: str
    consumer_group: str | None
    state: Literal["ready", "leased", "retrying", "delayed", "paused", "dead", "uncommitted"]
    priority: int | None
    attempt: int
    pushed_at: datetime
    visible_at: datetime | None
    last_error: str | None
    summary: str | None  # the first line of last_error


@dataclass(frozen=True)
class HistoryGap:
    """A period in which events may be missing. An end is None if it is open."""

    since: datetime | None
    until: datetime | None
    cause: str  # as in queue_history_gaps


@dataclass(frozen=True)
class History:
    """The events that were found, oldest first, and the gaps that may hide others."""

    events: list[JobEvent]
    gaps: list[HistoryGap]

    # Those of the jobs that wait, run or are dead now, oldest first. None without qlog_messages.
    unfinished: list[UnfinishedJob] | None

    @property
    def complete(self) -> bool:
        return not self.gaps


async def history_async(
    db: Any,
    queue: str | TypedQueue[Any],
    message_id: UUID | str | None = None,
    *,
    dedup_id: Key = None,
    partition: Key = None,
    since: datetime | None = None,
    until: datetime | None = None,
    limit: int | None = None,
) -> History:
    """Return what has happened to a job, or to all jobs with a dedup id or a partition.

    With a limit, only the newest events and unfinished jobs are returned. The period concerns only
    the events.
    """
    if message_id is None and dedup_id is None and partition is None:
        raise TypeError("history needs a message id, a dedup_id or a partition")
    job = None if message_id is None else UUID(str(message_id))
    values = {
        "queue": name_of(queue),
        "id": None if job is None else str(job),
        "dedup_id": key_text(dedup_id),
        "partition": key_text(partition),
        "since": time_text("since", since),
        "until": time_text("until", until),
        "limit": None if limit is None else str(limit),
    }

    # In this order, a job that ends meanwhile is in both lists, and not in neither.
    unfinished = await _find_unfinished(db, values)
    events = list(map(_event_of, await fetch_async(db, _EVENTS, values)))

    # No wanted event lies before the push, or before the oldest that the limit lets through.
    starts = [since, _time_in(job), events[0].ended_at if len(events) == limit else None]
    values["since"] = time_text("since", max(filter(None, starts), default=None))
    return History(events, list(map(_gap_of, await fetch_async(db, _GAPS, values))), unfinished)


history = blocking(history_async)


async def _find_unfinished(db: Any, values: Values) -> list[UnfinishedJob] | None:
    if not await fetch_truth(db, _MAY_LIST, {}):
        return None
    conditions = [sql for name, sql in _CONDITIONS.items() if values[name] is not None]
    rows = await fetch_async(db, _UNFINISHED.format(conditions=" AND ".join(conditions)), values)
    return list(map(_unfinished_of, rows))


def _time_in(job: UUID | None) -> datetime | None:
    """Return the millisecond of the push. An imported id need not have it."""
    if job is None or job.hex[12] not in "78":
        return None

    # An id that claims to be from the future must not hide the gaps up to now.
    pushed = timedelta(milliseconds=int(job.hex[:12], 16))
    return _EPOCH + pushed if pushed < datetime.now(UTC) - _EPOCH + timedelta(days=1) else None


def _event_of(row: Any) -> JobEvent:
    columns = json.loads(row[0])
    columns["message_id"] = UUID(columns["message_id"])
    for name in ("pushed_at", "popped_at", "ended_at"):
        columns[name] = in_utc(columns[name])
    columns["summary"] = _first_line(columns["detail"])
    return JobEvent(**{field.name: columns[field.name] for field in fields(JobEvent)})


def _unfinished_of(row: Any) -> UnfinishedJob:
    columns = json.loads(row[0])
    columns["message_id"] = UUID(columns["message_id"])
    for name in ("pushed_at", "visible_at"):
        columns[name] = in_utc(columns[name])
    return UnfinishedJob(**columns, summary=_first_line(columns["last_error"]))


def _first_line(text: str | None) -> str | None:
    return None if text is None else text.lstrip().partition("\n")[0].rstrip()


def _gap_of(row: Any) -> HistoryGap:
    since, until, cause = json.loads(row[0])
    return HistoryGap(in_utc(since), in_utc(until), cause)
