"""For jobs with steps: sending an event, listing the steps, and starting afresh."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Callable, Literal
from uuid import UUID

from .db.extension import FIND_JOBS
from .orm.caller import blocking, fetch_async, fetch_truth
from .outcomes import in_utc, job_values
from .rules.queues import TypedQueue, strict_dumps

Delivery = Literal["sent", "duplicate", "late", "dead", "over", "unknown"]

_JOB = "CAST(%(queue)s AS text), CAST(CAST(%(id)s AS text) AS uuid)"
_GROUP = "CAST(%(group)s AS text)"
_SEND = f"""
    SELECT qlog.job_send(
        {_JOB}, CAST(%(name)s AS text), CAST(CAST(%(payload)s AS text) AS json), {_GROUP})"""
_RESTART = f"SELECT CAST(qlog.job_restart({_JOB}, {_GROUP}) AS text)"
_STEPS = f"""
    SELECT CAST(json_build_array(kind, name, state, result, deadline, recorded_at) AS text)
    FROM qlog.job_steps({_JOB}, {_GROUP})"""


@dataclass(frozen=True)
class Step:
    """A row of job_steps: a step, a sleep or an event."""

    kind: Literal["step", "sleep", "event"]
    name: str
    state: Literal["done", "waiting", "timed out"]
    result: Any
    deadline: datetime | None
    recorded_at: datetime | None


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
    """Return the steps, sleeps and events of an unfinished or dead job, in order."""
    rows = await fetch_async(db, _STEPS, job_values(queue, message_id, group), FIND_JOBS)
    return list(map(_step_of, rows))


job_send = blocking(job_send_async)
job_restart = blocking(job_restart_async)
job_steps = blocking(job_steps_async)


def _step_of(row: Any) -> Step:
    kind, name, state, result, deadline, recorded_at = json.loads(row[0])
    return Step(kind, name, state, result, in_utc(deadline), in_utc(recorded_at))
