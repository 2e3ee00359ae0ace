"""Pushing messages. Nothing here begins or ends a transaction, so they commit with the caller's."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Callable, Literal, Optional, Union
from uuid import UUID

from .drivers import Call, T, awaitable, blocking
from .durations import as_text
from .extension import FIND_JOBS
from .message import Duration

Key = Union[str, int, UUID, None]
OnDuplicate = Optional[Literal["ignore", "replace", "error"]]

_BINARY = (bytes, bytearray, memoryview)
_dumps = partial(json.dumps, allow_nan=False)


def _text(value: object) -> str | None:
    if isinstance(value, timedelta):
        return f"{value.total_seconds():f} s"
    return value if value is None or isinstance(value, str) else str(value)


def _each(
    name: str, values: Iterable[Any] | None, convert: Callable[[Any], Any]
) -> list[Any] | None:
    if isinstance(values, (str, Mapping, *_BINARY)):
        raise TypeError(
            f"{name} needs an element for each message, and cannot be a {type(values).__name__}"
        )
    return (
        None if values is None else [None if value is None else convert(value) for value in values]
    )


def _parameter(name: str, kind: str) -> str:
    # Some drivers take no string for these two types.
    return (
        f"CAST({_parameter(name, 'text')} AS {kind})"
        if kind in ("interval", "json")
        else f"CAST(%({name})s AS {kind})"
    )


def _call(
    function: str, queue: str, result: Callable[[list[Any]], T], **arguments: tuple[str, object]
) -> Call[T]:
    """Each argument is a type and a value. Those that are None are left out, as an older extension may not know them."""
    given = {name: argument for name, argument in arguments.items() if argument[1] is not None}
    named = ", ".join(f"{name} => {_parameter(name, kind)}" for name, (kind, _) in given.items())
    values = {name: value for name, (_, value) in given.items()}
    return Call(
        f"SELECT CAST(id AS text) FROM qlog.{function}(CAST(%(queue)s AS text), {named}) AS id",
        {"queue": queue, **values},
        result,
    )


def _into_flow(flow: UUID | str, call: Call[list[UUID]]) -> Call[list[UUID]]:
    """flow_push_batch takes the flow, and then the arguments of queue_push_batch."""
    if "queue_push_batch(" not in call.sql:
        raise TypeError("the payload of a flow's member must be JSON, not bytes")
    sql = call.sql.replace(
        "queue_push_batch(", f"flow_push_batch(CAST({_parameter('flow', 'text')} AS uuid), "
    )
    return Call(sql, {**call.values, "flow": str(flow)}, call.result, FIND_JOBS)


def _push(
    queue: str,
    payload: Any,
    *,
    partition: Key = None,
    dedup_id: Key = None,
    headers: Any = None,
    delay: Duration | None = None,
    deliver_at: datetime | None = None,
    ttl: Duration | None = None,
    on_duplicate: OnDuplicate = None,
    flow: UUID | str | None = None,
    dumps: Callable[[Any], str] = _dumps,
) -> Call[UUID]:
    """push(db, queue, payload, ...): push bytes, or whatever dumps turns into JSON, and return the id.

    With flow, the message is a member of that flow. The other arguments are those of queue_push.
    """
    if flow is not None:
        call = _push_batch(
            queue,
            [payload],
            partitions=[partition],
            dedup_ids=[dedup_id],
            headers=[headers],
            delay=delay,
            deliver_at=deliver_at,
            ttl=ttl,
            on_duplicate=on_duplicate,
            flow=flow,
            dumps=dumps,
        )
        return Call(call.sql, call.values, lambda rows: UUID(rows[0][0]), call.find)
    binary = isinstance(payload, _BINARY)
    return _call(
        "queue_push",
        queue,
        lambda rows: UUID(rows[0][0]),
        payload=("text", None if binary else dumps(payload)),
        payload_bytes=("bytea", bytes(payload) if binary else None),
        partition=("text", _text(partition)),
        dedup_id=("text", _text(dedup_id)),
        headers=("json", None if headers is None else dumps(headers)),
        delay=("interval", as_text("delay", delay)),
        deliver_at=("timestamptz", deliver_at),
        ttl=("interval", as_text("ttl", ttl)),
        on_duplicate=("text", on_duplicate),
    )


def _push_batch(
    queue: str,
    payloads: Iterable[Any],
    *,
    partitions: Iterable[Key] | None = None,
    dedup_ids: Iterable[Key] | None = None,
    headers: Iterable[Any] | None = None,
    delay: Duration | None = None,
    deliver_at: datetime | None = None,
    ttl: Duration | None = None,
    on_duplicate: OnDuplicate = None,
    flow: UUID | str | None = None,
    dumps: Callable[[Any], str] = _dumps,
) -> Call[list[UUID]]:
    """push_batch(db, queue, payloads, ...): push all messages or none, and return their ids in order.

    partitions, dedup_ids and headers have an element for each message, which may be None.
    """
    items = _each("payloads", payloads, lambda payload: payload) or []
    binary = bool(items) and all(isinstance(item, _BINARY) for item in items)
    call = _call(
        "queue_push_batch_bytea" if binary else "queue_push_batch",
        queue,
        lambda rows: [UUID(row[0]) for row in rows],
        payloads=(
            "bytea[]" if binary else "text[]",
            [bytes(item) if binary else dumps(item) for item in items],
        ),
        partitions=("text[]", _each("partitions", partitions, _text)),
        dedup_ids=("text[]", _each("dedup_ids", dedup_ids, _text)),
        headers=("text[]", _each("headers", headers, dumps)),
        delay=("interval", as_text("delay", delay)),
        deliver_at=("timestamptz", deliver_at),
        ttl=("interval", as_text("ttl", ttl)),
        on_duplicate=("text", on_duplicate),
    )
    return call if flow is None else _into_flow(flow, call)


push, push_async = blocking(_push), awaitable(_push)
push_batch, push_batch_async = blocking(_push_batch), awaitable(_push_batch)
