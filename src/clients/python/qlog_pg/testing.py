"""An assertion for the tests of an application."""

from __future__ import annotations

import json
from typing import Any
from uuid import UUID

from .drivers import Call, awaitable, blocking

# A message has a row for each consumer group.
_PUSHED = """SELECT DISTINCT ON (message_id) CAST(message_id AS text), partition, dedup_id, CAST(headers AS text),
                    CAST(payload AS text), payload_bytes, CASE WHEN state IN ('uncommitted', 'delayed') THEN visible_at END
             FROM qlog.qlog_messages WHERE queue = CAST(%(queue)s AS text) AND state <> 'dead'"""
_FIELDS = ("message_id", "partition", "dedup_id", "headers", "payload", "deliver_at")


def _decode(row: Any) -> dict[str, Any]:
    message_id, partition, dedup_id, headers, payload, payload_bytes, deliver_at = row
    content = json.loads(payload or "null") if payload_bytes is None else bytes(payload_bytes)
    return dict(
        zip(
            _FIELDS,
            (
                UUID(message_id),
                partition,
                dedup_id,
                json.loads(headers or "null"),
                content,
                deliver_at,
            ),
        )
    )


def _assert_pushed(
    queue: str, payload: Any = ..., *, count: int | None = None, **fields: Any
) -> Call[list[dict[str, Any]]]:
    """assert_pushed(db, queue, payload, ...): fail unless the queue has such a message, or exactly count of them.

    It sees unfinished messages, also those of the open transaction, and returns the ones that match. The fields are
    message_id, partition, dedup_id, headers and deliver_at. Each expectation is a value, or a function that tests one.
    """
    if unknown := fields.keys() - _FIELDS:
        raise TypeError(f"unknown fields {sorted(unknown)}; there are {_FIELDS}")
    expected = fields if payload is ... else {"payload": payload, **fields}

    def check(rows: list[Any]) -> list[dict[str, Any]]:
        messages = [_decode(row) for row in rows]
        matches = [
            message
            for message in messages
            if all(
                wanted(message[name]) if callable(wanted) else wanted == message[name]
                for name, wanted in expected.items()
            )
        ]
        if not matches if count is None else len(matches) != count:
            raise AssertionError(
                f"expected {'at least 1' if count is None else count} like {expected} in queue {queue!r}, "
                f"found {len(matches)} among {len(messages)}"
                + "".join(f"\n  {message}" for message in messages[:10])
            )
        return matches

    return Call(_PUSHED, {"queue": queue}, check)


assert_pushed, assert_pushed_async = blocking(_assert_pushed), awaitable(_assert_pushed)
