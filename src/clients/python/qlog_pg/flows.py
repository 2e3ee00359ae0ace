"""Opening, reading and cancelling flows, in the caller's transaction.

push(..., flow=...) adds the members.

Words used here:
- flow: a group of jobs, its members. When all have ended, one more job, its follow-up, is pushed.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Callable, Literal
from uuid import UUID

from .db.extension import FIND_JOBS
from .orm.caller import Statement, fetch, fetch_async
from .producer import Key, strict_dumps
from .time.durations import Duration, as_text

_FLOW = "CAST(CAST(%(flow)s AS text) AS uuid)"
_OPEN = """
    SELECT CAST(qlog.flow_open(
        CAST(%(queue)s AS text), CAST(CAST(%(payload)s AS text) AS json),
        CAST(%(on_failure)s AS text), CAST(%(partition)s AS text),
        CAST(CAST(%(keep)s AS text) AS interval)) AS text)"""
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


def flow_open(
    db: Any,
    queue: str,
    payload: Any,
    *,
    on_failure: Literal["hold", "continue"] = "hold",
    partition: Key = None,
    keep: Duration | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> UUID:
    """Open a flow with this follow-up, and return its id. Push its members before the commit."""
    rows = fetch(db, _open(queue, dumps(payload), on_failure, partition, keep))
    return UUID(rows[0][0])


async def flow_open_async(
    db: Any,
    queue: str,
    payload: Any,
    *,
    on_failure: Literal["hold", "continue"] = "hold",
    partition: Key = None,
    keep: Duration | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> UUID:
    """Like flow_open(), for asynchronous connections."""
    rows = await fetch_async(db, _open(queue, dumps(payload), on_failure, partition, keep))
    return UUID(rows[0][0])


def flow_members(db: Any, flow: UUID | str) -> list[Member]:
    """Return the members of a flow, with their states and results."""
    return [_member(row) for row in fetch(db, _about(flow, _MEMBERS))]


async def flow_members_async(db: Any, flow: UUID | str) -> list[Member]:
    """Like flow_members(), for asynchronous connections."""
    return [_member(row) for row in await fetch_async(db, _about(flow, _MEMBERS))]


def flow_cancel(db: Any, flow: UUID | str) -> bool:
    """Delete the unfinished members, and push no follow-up. Return False if the flow has ended."""
    rows = fetch(db, _about(flow, _CANCEL))
    return bool(rows[0][0] == "true")


async def flow_cancel_async(db: Any, flow: UUID | str) -> bool:
    """Like flow_cancel(), for asynchronous connections."""
    rows = await fetch_async(db, _about(flow, _CANCEL))
    return bool(rows[0][0] == "true")


def _open(
    queue: str, payload: str, on_failure: str, partition: Key, keep: Duration | None
) -> Statement:
    values = {
        "queue": queue,
        "payload": payload,
        "on_failure": on_failure,
        "partition": None if partition is None else str(partition),
        "keep": as_text("keep", keep),
    }
    return Statement(_OPEN, values, FIND_JOBS)


def _about(flow: UUID | str, sql: str) -> Statement:
    """Make a statement whose only parameter is a flow."""
    return Statement(sql, {"flow": str(flow)}, FIND_JOBS)


def _member(row: Any) -> Member:
    queue, group, message_id, state, result, error = row
    return Member(queue, group, UUID(message_id), state, json.loads(result or "null"), error)
