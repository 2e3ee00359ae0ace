"""Opening, reading and cancelling flows, in the caller's transaction. push(..., flow=...) adds the members."""

from __future__ import annotations

import json
from dataclasses import dataclass
from functools import partial
from typing import Any, Callable, Literal
from uuid import UUID

from .drivers import Call, awaitable, blocking
from .durations import as_text
from .extension import FIND_JOBS
from .message import Duration
from .producer import Key

_FLOW = "CAST(CAST(%(flow)s AS text) AS uuid)"
_OPEN = """SELECT CAST(qlog.flow_open(CAST(%(queue)s AS text), CAST(CAST(%(payload)s AS text) AS json), CAST(%(on_failure)s AS text),
                                      CAST(%(partition)s AS text), CAST(CAST(%(keep)s AS text) AS interval)) AS text)"""
_MEMBERS = f"SELECT queue, consumer_group, CAST(message_id AS text), state, CAST(result AS text), error FROM qlog.flow_members({_FLOW})"


@dataclass(frozen=True)
class Member:
    """The columns of flow_members."""

    queue: str | None
    consumer_group: str
    message_id: UUID
    state: str
    result: Any
    error: str | None


def _open(
    queue: str,
    payload: Any,
    *,
    on_failure: Literal["hold", "continue"] = "hold",
    partition: Key = None,
    keep: Duration | None = None,
    dumps: Callable[[Any], str] = partial(json.dumps, allow_nan=False),
) -> Call[UUID]:
    """flow_open(db, queue, payload, ...): open a flow with this follow-up, and return its id. Push its members in the same transaction."""
    return Call(
        _OPEN,
        {
            "queue": queue,
            "payload": dumps(payload),
            "on_failure": on_failure,
            "keep": as_text("keep", keep),
            "partition": None if partition is None else str(partition),
        },
        lambda rows: UUID(rows[0][0]),
        FIND_JOBS,
    )


def _members(flow: UUID | str) -> Call[list[Member]]:
    """flow_members(db, flow): return the members with their states and results."""

    def members(rows: list[Any]) -> list[Member]:
        return [
            Member(queue, group, UUID(message), state, json.loads(result or "null"), error)
            for queue, group, message, state, result, error in rows
        ]

    return Call(_MEMBERS, {"flow": str(flow)}, members, FIND_JOBS)


def _cancel(flow: UUID | str) -> Call[bool]:
    """flow_cancel(db, flow): delete the unfinished members, and push no follow-up. Return False if the flow has ended."""
    return Call(
        f"SELECT qlog.flow_cancel({_FLOW})",
        {"flow": str(flow)},
        lambda rows: bool(rows[0][0]),
        FIND_JOBS,
    )


flow_open, flow_open_async = blocking(_open), awaitable(_open)
flow_members, flow_members_async = blocking(_members), awaitable(_members)
flow_cancel, flow_cancel_async = blocking(_cancel), awaitable(_cancel)
