"""Opening, reading, awaiting and cancelling flows, in the caller's transaction.

push(..., flow=...) adds the members.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Callable, Literal, Mapping
from uuid import UUID

from .call import watching
from .db.extension import FIND_JOBS
from .orm.caller import blocking, fetch_async, fetch_truth
from .orm.polling import poll
from .producer import Key, declare, key_text, require_priorities
from .rules.priority import check_headers, check_priority, with_priority
from .rules.queues import T, TypedQueue, name_and_dumps, strict_dumps
from .time.durations import Duration, as_text

_FLOW = "CAST(CAST(%(flow)s AS text) AS uuid)"
_OPEN = """
    qlog.flow_open(
        CAST(%(queue)s AS text), CAST(CAST(%(payload)s AS text) AS json),
        CAST(%(on_failure)s AS text), CAST(%(partition)s AS text),
        CAST(CAST(%(keep)s AS text) AS interval))"""

# At most one of the two forms of the deadline is given.
_OPEN_AND_SET = f"""
    qlog.flow_set({_OPEN},
        coalesce(CAST(CAST(%(deadline_at)s AS text) AS timestamptz),
                 clock_timestamp() + CAST(CAST(%(deadline_in)s AS text) AS interval)),
        CAST(CAST(%(headers)s AS text) AS json))"""

# A driver may look idle before it sends its BEGIN. So the server tells whether two statements share
# their transaction.
_TRANSACTION = "CAST(pg_catalog.pg_current_xact_id() AS text)"
_STATUS = f"""
    SELECT state, stopped_by, CAST(follow_up_id AS text) FROM qlog.job_flows
    WHERE flow_id = {_FLOW}"""
_MEMBERS = f"""
    SELECT queue, consumer_group, CAST(message_id AS text), state, CAST(result AS text), error
    FROM qlog.flow_members({_FLOW})"""
_CANCEL = f"SELECT CAST(qlog.flow_cancel({_FLOW}) AS text)"


@dataclass(frozen=True)
class Member:
    """The columns of flow_members."""

    queue: str | None
    consumer_group: str
    message_id: UUID
    state: str
    result: Any
    error: str | None


@dataclass(frozen=True)
class FlowStatus:
    """How far a flow has come. It is unknown if it never existed, or is no longer kept."""

    state: Literal["open", "finished", "cancelled", "unknown"]
    stopped_by: Literal["deadline", "failure"] | None
    follow_up_id: UUID | None

    @property
    def has_ended(self) -> bool:
        return self.state != "open"


async def flow_open_async(
    db: Any,
    queue: str | TypedQueue[T],
    payload: T,
    *,
    on_failure: Literal["hold", "continue", "stop"] = "hold",
    partition: Key = None,
    keep: Duration | None = None,
    deadline: datetime | Duration | None = None,
    headers: Mapping[str, Any] | None = None,
    priority: int | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> UUID:
    """Open a flow in a transaction, and return its id. Push its members before the commit.

    on_failure: what happens if a member becomes a dead letter or is deleted. With "hold" the flow
                waits for help, with "continue" it finishes without that member, and with "stop"
                it stops. A flow that stops deletes its unfinished members and pushes its follow-up.
    partition, headers, priority: those of the follow-up.
    keep:       how long the flow is kept after its end.
    deadline:   when the flow stops, as a time or as a duration from now.

    A flow is a set of jobs, its members, which are pushed with flow=<id>. The follow-up is the
    message with this queue and payload, which is pushed when all members have ended.
    """
    name, dumps = name_and_dumps(queue, dumps)
    priority = check_priority(priority)
    own = None if headers is None else check_headers(dumps(dict(headers)))
    headers_text = with_priority(own, priority)

    # These are the parameters of flow_set(). The follow-up continues the caller's trace.
    extras = {
        "deadline_at": str(deadline) if isinstance(deadline, datetime) else None,
        "deadline_in": None if isinstance(deadline, datetime) else as_text("deadline", deadline),
        "headers": watching.with_trace(headers_text, watching.watcher.trace_headers()),
    }
    values = {
        "queue": name,
        "payload": dumps(payload),
        "on_failure": on_failure,
        "partition": key_text(partition),
        "keep": as_text("keep", keep),
    }

    [(values["transaction"],)] = await fetch_async(db, f"SELECT {_TRANSACTION}", {}, FIND_JOBS)
    if priority is not None:
        await require_priorities(db, queue)
    await declare(db, queue)

    # Most flows need no call of flow_set().
    call = _OPEN
    if any(value is not None for value in extras.values()):
        call, values = _OPEN_AND_SET, {**values, **extras}
    statement = f"SELECT CAST({call} AS text) WHERE {_TRANSACTION} = CAST(%(transaction)s AS text)"
    rows = await fetch_async(db, statement, values, FIND_JOBS)
    if not rows:
        raise RuntimeError(
            "flow_open() needs a transaction, or the flow would finish before it has members; "
            "open it and push them inside db.transaction(), transaction.atomic() or a step"
        )
    return UUID(rows[0][0])


async def flow_members_async(db: Any, flow: UUID | str | None) -> list[Member]:
    """Return the members of a flow, with their states and results. It takes job.flow_id."""
    rows = await fetch_async(db, _MEMBERS, _about(flow), FIND_JOBS)
    return [
        Member(queue, group, UUID(message_id), state, json.loads(result or "null"), error)
        for queue, group, message_id, state, result, error in rows
    ]


async def flow_status_async(db: Any, flow: UUID | str) -> FlowStatus:
    """Return the state of a flow now."""
    rows = await fetch_async(db, _STATUS, _about(flow), FIND_JOBS)
    if not rows:
        return FlowStatus("unknown", None, None)
    state, stopped_by, follow_up_id = rows[0]
    return FlowStatus(state, stopped_by, None if follow_up_id is None else UUID(follow_up_id))


async def flow_wait_async(
    db: Any, flow: UUID | str, *, timeout: Duration | None = "30 s"
) -> FlowStatus:
    """Wait until a flow is no longer open or the time is over, and return its status."""
    return await poll(db, lambda: flow_status_async(db, flow), timeout)


async def flow_cancel_async(db: Any, flow: UUID | str) -> bool:
    """Delete the unfinished members, and push no follow-up. Return False if the flow has ended."""
    return await fetch_truth(db, _CANCEL, _about(flow), FIND_JOBS)


flow_open = blocking(flow_open_async)
flow_members = blocking(flow_members_async)
flow_status = blocking(flow_status_async)
flow_wait = blocking(flow_wait_async)
flow_cancel = blocking(flow_cancel_async)


def _about(flow: UUID | str | None) -> dict[str, str]:
    """Return the parameters of a statement about a flow."""
    if flow is None:
        raise TypeError(
            "the id of the flow is None, as job.flow_id is outside a flow and in run_job(); "
            "test a follow-up with drain()"
        )
    return {"flow": str(flow)}
