"""Pushing messages. Nothing here begins or ends a transaction, so they commit with the caller's."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Callable, Literal, NamedTuple, Optional, Union
from uuid import UUID

from .call import watching
from .db.extension import FIND, FIND_JOBS
from .db.sql_text import array_text
from .orm.caller import Statement, fetch, fetch_async
from .rules.queues import T, TypedQueue, name_and_dumps, strict_dumps
from .time.durations import Duration, as_text

Key = Union[str, int, UUID, None]
OnDuplicate = Optional[Literal["ignore", "replace", "error"]]

_BINARY = (bytes, bytearray, memoryview)


def push(
    db: Any,
    queue: str | TypedQueue[T],
    payload: T,
    *,
    partition: Key = None,
    dedup_id: Key = None,
    headers: Any = None,
    delay: Duration | None = None,
    deliver_at: datetime | None = None,
    ttl: Duration | None = None,
    on_duplicate: OnDuplicate = None,
    flow: UUID | str | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> UUID:
    """Push a message in the transaction of db, and return its id.

    db:      a connection of psycopg, psycopg2, SQLAlchemy or Django, or a Session.
    queue:   a name, or a Queue, which then encodes the payload.
    payload: bytes, or whatever dumps turns into JSON.
    flow:    makes the message a member of that flow.

    The other arguments are those of queue_push.
    """
    queue, dumps = name_and_dumps(queue, dumps)
    with watching.send(queue, _key_text(partition)) as sending:
        options = _Options(delay, deliver_at, ttl, on_duplicate, flow, dumps, sending.trace_headers)
        rows = fetch(db, _push_one(queue, payload, partition, dedup_id, headers, options))
        return _ids(rows, sending)[0]


async def push_async(
    db: Any,
    queue: str | TypedQueue[T],
    payload: T,
    *,
    partition: Key = None,
    dedup_id: Key = None,
    headers: Any = None,
    delay: Duration | None = None,
    deliver_at: datetime | None = None,
    ttl: Duration | None = None,
    on_duplicate: OnDuplicate = None,
    flow: UUID | str | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> UUID:
    """Like push(), for an AsyncConnection of psycopg or SQLAlchemy, or an AsyncSession."""
    queue, dumps = name_and_dumps(queue, dumps)
    with watching.send(queue, _key_text(partition)) as sending:
        options = _Options(delay, deliver_at, ttl, on_duplicate, flow, dumps, sending.trace_headers)
        statement = _push_one(queue, payload, partition, dedup_id, headers, options)
        return _ids(await fetch_async(db, statement), sending)[0]


def push_batch(
    db: Any,
    queue: str | TypedQueue[T],
    payloads: Iterable[T],
    *,
    partitions: Iterable[Key] | None = None,
    dedup_ids: Iterable[Key] | None = None,
    headers: Iterable[Any] | None = None,
    delay: Duration | None = None,
    deliver_at: datetime | None = None,
    ttl: Duration | None = None,
    on_duplicate: OnDuplicate = None,
    flow: UUID | str | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> list[UUID]:
    """Like push(), for several messages. Push all or none, and return their ids in order.

    partitions, dedup_ids and headers have an element for each message, which may be None.
    """
    queue, dumps = name_and_dumps(queue, dumps)
    with watching.send(queue) as sending:
        options = _Options(delay, deliver_at, ttl, on_duplicate, flow, dumps, sending.trace_headers)
        statement = _push_many(queue, payloads, partitions, dedup_ids, headers, options)
        return _ids(fetch(db, statement), sending)


async def push_batch_async(
    db: Any,
    queue: str | TypedQueue[T],
    payloads: Iterable[T],
    *,
    partitions: Iterable[Key] | None = None,
    dedup_ids: Iterable[Key] | None = None,
    headers: Iterable[Any] | None = None,
    delay: Duration | None = None,
    deliver_at: datetime | None = None,
    ttl: Duration | None = None,
    on_duplicate: OnDuplicate = None,
    flow: UUID | str | None = None,
    dumps: Callable[[Any], str] = strict_dumps,
) -> list[UUID]:
    """Like push_batch(), for an AsyncConnection of psycopg or SQLAlchemy, or an AsyncSession."""
    queue, dumps = name_and_dumps(queue, dumps)
    with watching.send(queue) as sending:
        options = _Options(delay, deliver_at, ttl, on_duplicate, flow, dumps, sending.trace_headers)
        statement = _push_many(queue, payloads, partitions, dedup_ids, headers, options)
        return _ids(await fetch_async(db, statement), sending)


class _Options(NamedTuple):
    """The arguments that hold for all messages of a push."""

    delay: Duration | None
    deliver_at: datetime | None
    ttl: Duration | None
    on_duplicate: OnDuplicate
    flow: UUID | str | None
    dumps: Callable[[Any], str]
    trace_headers: str | None

    def headers_text(self, headers: Any) -> str | None:
        text = None if headers is None else self.dumps(headers)
        return watching.with_trace(text, self.trace_headers)


class _Argument(NamedTuple):
    """A named argument of an SQL function.

    Its value is text wherever possible. An application may have told its driver to send a list,
    say, as JSON.
    """

    name: str
    type: str
    value: object

    def sql(self) -> str:
        parameter = f"%({self.name})s"
        if isinstance(self.value, str) and self.type != "text":  # asyncpg would refuse a string.
            parameter = f"CAST({parameter} AS text)"
        return f"CAST({parameter} AS {self.type})"


def _ids(rows: list[Any], sending: watching.Sending) -> list[UUID]:
    """The ids come as one text, because a driver may take longer for a row than its push took."""
    ids = [UUID(message_id) for message_id in rows[0][0].split()]
    sending.note_ids(ids)
    return ids


def _key_text(key: object) -> str | None:
    """Return a partition or a dedup id as text."""
    if isinstance(key, timedelta):
        return f"{key.total_seconds():f} s"
    return key if key is None or isinstance(key, str) else str(key)


def _moment(moment: object) -> object:
    """Return a time with a zone as text. The zone of any other is left to the driver."""
    if isinstance(moment, datetime) and moment.utcoffset() is not None:
        return moment.isoformat()
    return moment


def _check_list(name: str, values: object) -> None:
    """These can be iterated too, but whoever passes one means a single value."""
    if isinstance(values, (str, Mapping, *_BINARY)):
        raise TypeError(
            f"{name} needs an element for each message, and cannot be a {type(values).__name__}"
        )


def _text_array(
    name: str, values: Iterable[Any] | None, to_text: Callable[[Any], str | None]
) -> _Argument:
    """Make an argument with a text or NULL for each message."""
    _check_list(name, values)
    if values is None:
        return _Argument(name, "text[]", None)
    texts = (None if each is None else to_text(each) for each in values)
    return _Argument(name, "text[]", array_text(texts))


def _headers_array(headers: Iterable[Any] | None, count: int, options: _Options) -> _Argument:
    """Make the argument with the headers of so many messages. In a trace, each has some."""
    if options.trace_headers is None:
        return _text_array("headers", headers, options.dumps)
    _check_list("headers", headers)
    texts = map(options.headers_text, [None] * count if headers is None else headers)
    return _Argument("headers", "text[]", array_text(texts))


def _push_one(
    queue: str, payload: Any, partition: Key, dedup_id: Key, headers: Any, options: _Options
) -> Statement:
    """Make the statement that pushes one message, with a binary or a JSON payload."""
    # The only function that pushes into a flow is flow_push_batch.
    if options.flow is not None:
        return _push_many(queue, [payload], [partition], [dedup_id], [headers], options)
    if isinstance(payload, _BINARY):
        content = _Argument("payload_bytes", "bytea", bytes(payload))
    else:
        content = _Argument("payload", "text", options.dumps(payload))
    arguments = [
        content,
        _Argument("partition", "text", _key_text(partition)),
        _Argument("dedup_id", "text", _key_text(dedup_id)),
        _Argument("headers", "json", options.headers_text(headers)),
    ]
    return _statement("queue_push", queue, arguments, options)


def _push_many(
    queue: str,
    payloads: Iterable[Any] | None,
    partitions: Iterable[Key] | None,
    dedup_ids: Iterable[Key] | None,
    headers: Iterable[Any] | None,
    options: _Options,
) -> Statement:
    """Make the statement that pushes several messages. They are binary only if all are bytes."""
    _check_list("payloads", payloads)
    items = [] if payloads is None else list(payloads)

    # all() is true of an empty list, which is sent as JSON.
    if items and all(isinstance(item, _BINARY) for item in items):
        if options.flow is not None:
            raise TypeError("the payload of a flow's member must be JSON, not bytes")
        function = "queue_push_batch_bytea"
        content = _Argument("payloads", "bytea[]", array_text("\\x" + item.hex() for item in items))
    else:
        function = "queue_push_batch" if options.flow is None else "flow_push_batch"
        content = _Argument("payloads", "text[]", array_text(map(options.dumps, items)))
    arguments = [
        content,
        _text_array("partitions", partitions, _key_text),
        _text_array("dedup_ids", dedup_ids, _key_text),
        _headers_array(headers, len(items), options),
    ]
    return _statement(function, queue, arguments, options)


def _statement(
    function: str, queue: str, of_messages: list[_Argument], options: _Options
) -> Statement:
    """Make the statement that calls a push function of qlog, and selects the ids it returns.

    of_messages has the arguments that describe the messages, such as payloads and partitions.
    """
    positional = [_Argument("queue", "text", queue)]

    # flow_push_batch takes the flow first, and belongs to the extension qlog_jobs.
    if options.flow is not None:
        positional.insert(0, _Argument("flow", "uuid", str(options.flow)))
    optional = [
        *of_messages,
        _Argument("delay", "interval", as_text("delay", options.delay)),
        _Argument("deliver_at", "timestamptz", _moment(options.deliver_at)),
        _Argument("ttl", "interval", as_text("ttl", options.ttl)),
        _Argument("on_duplicate", "text", options.on_duplicate),
    ]

    # Those that are None are left out, as an older extension may not know them.
    named = [each for each in optional if each.value is not None]
    texts = [each.sql() for each in positional] + [f"{each.name} => {each.sql()}" for each in named]
    ids = f"SELECT id FROM qlog.{function}({', '.join(texts)}) AS id"
    return Statement(
        f"SELECT array_to_string(ARRAY({ids}), ' ')",
        {each.name: each.value for each in positional + named},
        # This query finds the schema of the extension, which takes the place of "qlog." above.
        find=FIND if options.flow is None else FIND_JOBS,
    )
