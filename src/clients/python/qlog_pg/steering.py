"""What an application does with its queues every day, in the caller's transaction.

SQL has the rest: see doc/reference.md.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Literal
from uuid import UUID

from .db.extension import HAS_PRESENT_ID
from .db.queue_options import DIFFERS
from .db.sql_text import array_text
from .orm.caller import Statement, fetch, fetch_async
from .outcomes import in_utc
from .rules.queues import TypedQueue, name_of
from .rules.settings import QueueOption, encode_queue_options
from .time.durations import Duration, as_text

Side = Literal["push", "pop", "both"]

# Each parameter is sent as text, and each result is JSON in a text. So no driver converts them.
_QUEUE = "CAST(%(queue)s AS text)"
_GROUP = "CAST(%(group)s AS text)"
_IDS = "CAST(CAST(%(ids)s AS text) AS uuid[])"
_PRESENT_IDS = f"ARRAY(SELECT _qlog_jobs.present_id(id) FROM unnest({_IDS}) AS id)"
_OPTIONS = "CAST(CAST(%(options)s AS text) AS jsonb)"

# For an existing queue, queue_create() would warn of each option that differs.
_CREATE = f"""
    SELECT CAST(qlog.queue_create({_QUEUE}, jsonb_strip_nulls({_OPTIONS}), true) AS text)
    WHERE NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = {_QUEUE})"""

# Only an option that changes is set, as that needs the privilege manage.
_UPDATE = f"""
    SELECT CAST(CASE WHEN value IS NULL THEN qlog.queue_reset({_QUEUE}, key)
                ELSE qlog.queue_set({_QUEUE}, key, value) END AS text)
    FROM jsonb_each_text({_OPTIONS}),
         LATERAL (SELECT (SELECT options FROM qlog.qlog_queues WHERE queue = {_QUEUE})
                         ->> lower(key)) AS stored (kept)
    WHERE {DIFFERS}"""
_PAUSE = f"SELECT CAST(qlog.queue_pause({_QUEUE}, CAST(%(side)s AS text)) AS text)"
_RESUME = f"SELECT CAST(qlog.queue_resume({_QUEUE}, CAST(%(side)s AS text)) AS text)"
_COUNTS = f"""
    SELECT CAST(json_build_array(ready, blocked, leased, delayed, dead,
                                 extract(epoch FROM oldest_ready_age)) AS text)
    FROM qlog.qlog_stat_queues WHERE queue = {_QUEUE}"""
_CANCEL = f"SELECT CAST(count(*) > 0 AS text) FROM qlog.queue_delete({_QUEUE}, {_IDS})"
_RESCHEDULE = f"""
    SELECT CAST(count(*) > 0 AS text) FROM qlog.queue_reschedule({_QUEUE}, {_IDS},
        coalesce(CAST(CAST(%(at)s AS text) AS timestamptz),
                 clock_timestamp() + CAST(CAST(%(delay)s AS text) AS interval)))"""
_DEAD_LETTERS = f"""
    SELECT CAST(json_build_array(message_id, partition, attempts, died_at, reason, payload,
                                 encode(payload_bytes, 'hex'), headers) AS text)
    FROM qlog.qlog_dead_letters WHERE queue = {_QUEUE} AND consumer_group = {_GROUP}
    LIMIT CAST(CAST(%(limit)s AS text) AS bigint)"""
_REDRIVE = f"""
    SELECT CAST(qlog.queue_redrive({_QUEUE}, {_GROUP}, message_ids => {_IDS}, only_group => true)
                AS text)"""


@dataclass(frozen=True)
class QueueCounts:
    """Columns of qlog_stat_queues. The counts are summed over the consumer groups."""

    ready: int
    blocked: int  # ready, but held up, as by an earlier message of their partition
    leased: int
    delayed: int
    dead: int
    oldest_ready_age: timedelta | None


@dataclass(frozen=True)
class DeadLetter:
    """Columns of qlog_dead_letters. Without the privilege pop, a message's content is None."""

    message_id: UUID | None
    partition: str
    attempts: int
    died_at: datetime | None
    reason: str | None
    payload: Any
    payload_bytes: bytes | None
    headers: Any


def ensure_queue(db: Any, queue: str | TypedQueue[Any], **options: QueueOption) -> bool:
    """Create a queue with these options, or else set them. Return whether it was created.

    Options that are not named stay as they are, and None restores a default. A Queue brings its
    own options, and those that are named here win.
    """
    options = _with_declared(queue, options)
    encoded = encode_queue_options(options)
    is_new = _is_true(fetch(db, _about(_CREATE, queue, options=encoded)))
    if options and not is_new:
        fetch(db, _about(_UPDATE, queue, options=encoded))
    return is_new


async def ensure_queue_async(db: Any, queue: str | TypedQueue[Any], **options: QueueOption) -> bool:
    """Like ensure_queue(), for asynchronous connections."""
    options = _with_declared(queue, options)
    encoded = encode_queue_options(options)
    is_new = _is_true(await fetch_async(db, _about(_CREATE, queue, options=encoded)))
    if options and not is_new:
        await fetch_async(db, _about(_UPDATE, queue, options=encoded))
    return is_new


def pause_queue(db: Any, queue: str | TypedQueue[Any], *, side: Side = "both") -> None:
    """Pause a queue. Paused pushes fail, and paused pops find nothing. Running jobs go on."""
    fetch(db, _about(_PAUSE, queue, side=side))


async def pause_queue_async(db: Any, queue: str | TypedQueue[Any], *, side: Side = "both") -> None:
    """Like pause_queue(), for asynchronous connections."""
    await fetch_async(db, _about(_PAUSE, queue, side=side))


def resume_queue(db: Any, queue: str | TypedQueue[Any], *, side: Side = "both") -> None:
    """End the pause of a queue."""
    fetch(db, _about(_RESUME, queue, side=side))


async def resume_queue_async(db: Any, queue: str | TypedQueue[Any], *, side: Side = "both") -> None:
    """Like resume_queue(), for asynchronous connections."""
    await fetch_async(db, _about(_RESUME, queue, side=side))


def queue_counts(db: Any, queue: str | TypedQueue[Any]) -> QueueCounts:
    """Return how many messages are in each state now. A missing queue raises LookupError."""
    return _counts_of(name_of(queue), fetch(db, _about(_COUNTS, queue)))


async def queue_counts_async(db: Any, queue: str | TypedQueue[Any]) -> QueueCounts:
    """Like queue_counts(), for asynchronous connections."""
    return _counts_of(name_of(queue), await fetch_async(db, _about(_COUNTS, queue)))


def job_cancel(db: Any, queue: str | TypedQueue[Any], message_id: UUID | str) -> bool:
    """Delete a job in any state, for all consumer groups. Return False if it was over already.

    If it is running, its handler is signalled, and its transaction is rolled back.
    """
    return _is_true(_fetch_by_ids(db, _cancel(queue, message_id)))


async def job_cancel_async(db: Any, queue: str | TypedQueue[Any], message_id: UUID | str) -> bool:
    """Like job_cancel(), for asynchronous connections."""
    return _is_true(await _fetch_by_ids_async(db, _cancel(queue, message_id)))


def job_reschedule(
    db: Any,
    queue: str | TypedQueue[Any],
    message_id: UUID | str,
    *,
    at: datetime | None = None,
    delay: Duration | None = None,
) -> bool:
    """Make a job wait until a time, or for a duration. Return False if it was over already.

    A running job is cancelled first, and a dead one is redriven.
    """
    return _is_true(_fetch_by_ids(db, _reschedule(queue, message_id, at, delay)))


async def job_reschedule_async(
    db: Any,
    queue: str | TypedQueue[Any],
    message_id: UUID | str,
    *,
    at: datetime | None = None,
    delay: Duration | None = None,
) -> bool:
    """Like job_reschedule(), for asynchronous connections."""
    return _is_true(await _fetch_by_ids_async(db, _reschedule(queue, message_id, at, delay)))


def dead_letters(
    db: Any, queue: str | TypedQueue[Any], *, group: str | None = None, limit: int = 100
) -> list[DeadLetter]:
    """Return the oldest dead letters of a consumer group."""
    statement = _about(_DEAD_LETTERS, queue, group=group or "", limit=str(limit))
    return list(map(_dead_letter_of, fetch(db, statement)))


async def dead_letters_async(
    db: Any, queue: str | TypedQueue[Any], *, group: str | None = None, limit: int = 100
) -> list[DeadLetter]:
    """Like dead_letters(), for asynchronous connections."""
    statement = _about(_DEAD_LETTERS, queue, group=group or "", limit=str(limit))
    return list(map(_dead_letter_of, await fetch_async(db, statement)))


def redrive(
    db: Any,
    queue: str | TypedQueue[Any],
    ids: Iterable[UUID | str] | None = None,
    *,
    group: str | None = None,
) -> int:
    """Give a consumer group its dead letters again, all or those with these ids.

    Return their number. No other group gets them a second time.
    """
    return int(_fetch_by_ids(db, _redrive(queue, ids, group))[0][0])


async def redrive_async(
    db: Any,
    queue: str | TypedQueue[Any],
    ids: Iterable[UUID | str] | None = None,
    *,
    group: str | None = None,
) -> int:
    """Like redrive(), for asynchronous connections."""
    return int((await _fetch_by_ids_async(db, _redrive(queue, ids, group)))[0][0])


def _about(sql: str, queue: str | TypedQueue[Any], **values: str | None) -> Statement:
    return Statement(sql, {"queue": name_of(queue), **values})


def _fetch_by_ids(db: Any, statement: Statement) -> list[Any]:
    """Like fetch(), for ids that may be from before a restore."""
    if statement.values["ids"] is not None and fetch(db, Statement(HAS_PRESENT_ID, {})):
        statement = _with_present_ids(statement)
    return fetch(db, statement)


async def _fetch_by_ids_async(db: Any, statement: Statement) -> list[Any]:
    if statement.values["ids"] is not None and await fetch_async(db, Statement(HAS_PRESENT_ID, {})):
        statement = _with_present_ids(statement)
    return await fetch_async(db, statement)


def _with_present_ids(statement: Statement) -> Statement:
    return statement._replace(sql=statement.sql.replace(_IDS, _PRESENT_IDS))


def _with_declared(
    queue: str | TypedQueue[Any], options: dict[str, QueueOption]
) -> dict[str, QueueOption]:
    return {**queue.options, **options} if isinstance(queue, TypedQueue) else options


def _id_array(ids: Iterable[UUID | str]) -> str:
    if isinstance(ids, (str, UUID)):
        raise TypeError("ids must be a list of ids, not a single one")
    return array_text(map(str, ids))


def _cancel(queue: str | TypedQueue[Any], message_id: UUID | str) -> Statement:
    return _about(_CANCEL, queue, ids=_id_array([message_id]))


def _reschedule(
    queue: str | TypedQueue[Any],
    message_id: UUID | str,
    at: datetime | None,
    delay: Duration | None,
) -> Statement:
    if (at is None) == (delay is None):
        raise TypeError("job_reschedule needs either at or delay")
    if at is not None and (not isinstance(at, datetime) or at.utcoffset() is None):
        raise ValueError(f"at must be a datetime with a time zone, not {at!r}")
    return _about(
        _RESCHEDULE,
        queue,
        ids=_id_array([message_id]),
        at=None if at is None else at.isoformat(),
        delay=as_text("delay", delay),
    )


def _redrive(
    queue: str | TypedQueue[Any], ids: Iterable[UUID | str] | None, group: str | None
) -> Statement:
    return _about(_REDRIVE, queue, group=group or "", ids=None if ids is None else _id_array(ids))


def _is_true(rows: list[Any]) -> bool:
    return bool(rows and rows[0][0] == "true")


def _counts_of(queue: str, rows: list[Any]) -> QueueCounts:
    if not rows:
        raise LookupError(f"the queue {queue!r} does not exist, or the role may not see it")
    ready, blocked, leased, delayed, dead, seconds = json.loads(rows[0][0])
    age = None if seconds is None else timedelta(seconds=seconds)
    return QueueCounts(ready, blocked, leased, delayed, dead, age)


def _dead_letter_of(row: Any) -> DeadLetter:
    message_id, partition, attempts, died_at, reason, payload, digits, headers = json.loads(row[0])
    return DeadLetter(
        message_id=None if message_id is None else UUID(message_id),
        partition=partition,
        attempts=attempts,
        died_at=in_utc(died_at),
        reason=reason,
        payload=payload,
        payload_bytes=None if digits is None else bytes.fromhex(digits),
        headers=headers,
    )
