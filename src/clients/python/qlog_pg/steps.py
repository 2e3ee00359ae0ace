"""For jobs with steps: sending an event, listing the steps, and starting afresh."""

from __future__ import annotations

import json
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Any, Callable, Literal
from uuid import UUID

from .call import watching
from .db.extension import FIND_JOBS
from .orm.caller import blocking, fetch_async, fetch_truth
from .outcomes import in_utc, job_values
from .rules.queues import TypedQueue, strict_dumps

Delivery = Literal["sent", "duplicate", "late", "dead", "over", "unknown"]

_JOB = "CAST(%(queue)s AS text), CAST(CAST(%(id)s AS text) AS uuid)"
_GROUP = "CAST(%(group)s AS text)"
_SEND = f"""
    SELECT qlog.job_send(
        {_JOB}, CAST(%(name)s AS text), CAST(CAST(%(payload)s AS text) AS json), {_GROUP})
    FROM set_config('qlog_jobs.traceparent', CAST(%(trace)s AS text), true)"""
_RESTART = f"SELECT CAST(qlog.job_restart({_JOB}, {_GROUP}) AS text)"
_STEPS = f"""
    SELECT CAST(json_build_array(kind, name, state, result, deadline, recorded_at) AS text)
    FROM qlog.job_steps({_JOB}, {_GROUP})"""
_HISTORY = f"SELECT CAST(to_json(r) AS text) FROM qlog.job_history({_JOB}, {_GROUP}) AS r"
_TIMES = ("deadline", "recorded_at", "ended_at", "failed_at")


@dataclass(frozen=True)
class Step:
    """A row of job_steps: a step, a sleep or an event."""

    kind: Literal["step", "sleep", "event"]
    name: str
    state: Literal["done", "waiting", "timed out"]
    result: Any
    deadline: datetime | None
    recorded_at: datetime | None


@dataclass(frozen=True)
class StepRecord:
    """A row of job_history: a step with its tries, a sleep, an event or a wait_for_any()."""

    kind: Literal["step", "sleep", "event", "any"]
    name: str
    state: Literal["done", "retrying", "failed", "dead", "waiting", "timed out"]
    result: Any
    deadline: datetime | None
    recorded_at: datetime | None
    ended_at: datetime | None
    tries: int | None
    error_class: str | None  # This and the next two are of the last try that has failed.
    error: str | None
    failed_at: datetime | None
    events: list[str] | None
    winner: str | None


async def job_send_async(
    db: Any,
    queue: str | TypedQueue[Any],
    message_id: UUID | str,
    name: str,
    payload: Any = True,
    *,
    group: str | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> Delivery:
    """Send the event for which a job calls wait_for(). It commits with db's transaction.

    The payload cannot be None, which stands for a timeout. Return "sent", or else why the event has
    no effect now: "duplicate", "late" (the wait has timed out), "dead" (it is kept for a redrive),
    "over" or "unknown".
    """
    # The server refuses JSON's null, which the job could not tell from a timeout.
    values = {**job_values(queue, message_id, group), "name": name, "payload": dumps(payload)}
    values["trace"] = watching.watcher.traceparent() or ""
    delivery: Delivery = (await fetch_async(db, _SEND, values, FIND_JOBS))[0][0]
    return delivery


async def job_restart_async(
    db: Any, queue: str | TypedQueue[Any], message_id: UUID | str, *, group: str | None = None
) -> bool:
    """Forget a dead job's steps and events, and redrive it. Return False if it is not dead."""
    return await fetch_truth(db, _RESTART, job_values(queue, message_id, group), FIND_JOBS)


async def job_steps_async(
    db: Any, queue: str | TypedQueue[Any], message_id: UUID | str, *, group: str | None = None
) -> list[Step]:
    """Return the steps, sleeps and events of a job, in order. A finished one needs keep_steps."""
    rows = await fetch_async(db, _STEPS, job_values(queue, message_id, group), FIND_JOBS)
    return list(map(_step_of, rows))


async def job_history_async(
    db: Any, queue: str | TypedQueue[Any], message_id: UUID | str, *, group: str | None = None
) -> list[StepRecord]:
    """Like job_steps(), with times, with failing steps and their errors, and with each wait."""
    rows = await fetch_async(db, _HISTORY, job_values(queue, message_id, group), FIND_JOBS)
    return list(map(_record_of, rows))


job_history = blocking(job_history_async)
job_send = blocking(job_send_async)
job_restart = blocking(job_restart_async)
job_steps = blocking(job_steps_async)


def _record_of(row: Any) -> StepRecord:
    columns = json.loads(row[0])
    columns.update({name: in_utc(columns[name]) for name in _TIMES})
    return StepRecord(*(columns[field.name] for field in fields(StepRecord)))


def _step_of(row: Any) -> Step:
    kind, name, state, result, deadline, recorded_at = json.loads(row[0])
    return Step(kind, name, state, result, in_utc(deadline), in_utc(recorded_at))
