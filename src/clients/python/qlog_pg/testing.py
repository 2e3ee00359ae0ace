"""An assertion for the tests of an application."""

from __future__ import annotations

import json
from datetime import datetime, timezone
from typing import Any
from uuid import UUID

from .orm.caller import blocking, fetch_async
from .rules.priority import split_priority
from .rules.queues import TypedQueue, as_fields, name_of, typed_dumps

Fields = dict[str, Any]

# A message has a row for each consumer group.
_PUSHED = """
    SELECT DISTINCT ON (message_id)
        CAST(message_id AS text), partition, dedup_id, CAST(headers AS text),
        CAST(payload AS text), encode(payload_bytes, 'hex'),
        deliver_at, CAST(extract(epoch FROM deliver_at) AS text)
    FROM qlog.qlog_messages,
         LATERAL (SELECT CASE WHEN state IN ('uncommitted', 'delayed') THEN visible_at END)
             AS delayed (deliver_at)
    WHERE queue = CAST(%(queue)s AS text) AND state <> 'dead'"""
_FIELDS = ("message_id", "partition", "dedup_id", "headers", "priority", "payload", "deliver_at")


async def assert_pushed_async(
    db: Any,
    queue: str | TypedQueue[Any],
    payload: Any = ...,
    *,
    count: int | None = None,
    **fields: Any,
) -> list[Fields]:
    """Fail unless the queue has such a message, or exactly `count` of them. Return those.

    It sees unfinished messages, also those of the open transaction. The fields are message_id,
    partition, dedup_id, headers, priority and deliver_at. Each expectation is a value, or a
    function that tests one. A payload may be a dataclass or a pydantic model, as in Queue.push().
    """
    queue = name_of(queue)
    unknown = fields.keys() - _FIELDS
    if unknown:
        raise TypeError(f"unknown fields {sorted(unknown)}; there are {_FIELDS}")
    expected = fields if payload is ... else {"payload": payload, **fields}
    messages = [_message_of(row) for row in await fetch_async(db, _PUSHED, {"queue": queue})]
    matches = [message for message in messages if _meets(message, expected)]
    is_right = len(matches) >= 1 if count is None else len(matches) == count
    if not is_right:
        wanted = "at least 1" if count is None else count
        examples = "".join(f"\n  {message}" for message in messages[:10])
        raise AssertionError(
            f"expected {wanted} like {expected} in queue {queue!r}, "
            f"found {len(matches)} among {len(messages)}{examples}"
        )
    return matches


assert_pushed = blocking(assert_pushed_async)


def _message_of(row: Any) -> Fields:
    """Decode a row of _PUSHED into the fields that assert_pushed() compares."""
    message_id, partition, dedup_id, headers, payload, hex_digits, deliver_at, seconds = row

    # The row has deliver_at twice: as a timestamp, and as seconds since 1970. The timestamp is
    # preferred, as the driver gives it the application's zone. But the application may have told
    # the driver to load timestamps as another type than datetime.
    if seconds is not None and not isinstance(deliver_at, datetime):
        deliver_at = datetime.fromtimestamp(float(seconds), timezone.utc)
    headers, priority = split_priority(json.loads(headers or "null"))
    return {
        "message_id": UUID(message_id),
        "partition": partition,
        "dedup_id": dedup_id,
        "headers": headers,
        "priority": priority,
        "payload": json.loads(payload or "null")
        if hex_digits is None
        else bytes.fromhex(hex_digits),
        "deliver_at": deliver_at,
    }


def _is_equal(field: str, found: Any, wanted: Any) -> bool:
    """Is this the wanted value, as it is or as a push would store it?"""
    if wanted == found:
        return True
    if field not in ("payload", "headers"):  # A key or an id is stored as its text.
        return (
            found is not None and isinstance(wanted, (str, int, UUID)) and str(wanted) == str(found)
        )
    try:
        return bool(json.loads(typed_dumps(wanted)) == found)
    except (TypeError, ValueError):  # It is no JSON, as if it holds mock.ANY.
        return bool(as_fields(wanted) == found)


def _meets(message: Fields, expected: Fields) -> bool:
    return all(
        wanted(message[name]) if callable(wanted) else _is_equal(name, message[name], wanted)
        for name, wanted in expected.items()
    )
