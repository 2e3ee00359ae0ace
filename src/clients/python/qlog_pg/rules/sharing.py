"""Which pushes of a Producer share a statement, and what an error of that means for them."""

from __future__ import annotations

from collections import deque
from typing import Any, Callable, Optional

from .errors import sqlstate

GROUP_MAX = 100  # From 128 partitions on, a COMMIT works in steps.
_GROUP_BYTES = 2**20
_GROUP_LOCK_MS = 50
_PUSH_OVERHEAD = 1000  # bytes, so that small messages are limited too

# One message or one queue can cause these errors, and they never come after the commit. Severities
# cannot serve for this, because a pooler has errors of its own.
_REFUSALS = ("0A", "22", "23", "42", "54", "55", "53100", "53200", "53400", "40001", "40P01")

# These come before the commit too, but would meet each push on the connection.
_REFUSALS_OF_ALL = ("25", "26", "3F", "57P03", "QL")

QUEUE, PAYLOAD, _PARTITION, _DEDUP_ID = range(4)  # the first arguments of queue_push

DedupKey = Optional[tuple[str, str, str]]  # what duplicates have in common; None without a dedup id


class Push:
    """A push that has not been answered."""

    __slots__ = (
        "arguments",
        "values",
        "kind",
        "size",
        "called_at",
        "answer",
        "is_withdrawn",
        "is_sent",
        "dedup_key",
        "has_met_twin",
        "has_met_lock",
    )

    answer: Callable[[Any], object]  # takes the id as text, or an error

    def __init__(
        self, arguments: list[tuple[str, str, object]], values: list[Any], now: float
    ) -> None:
        """`arguments` has names and types. Each of the values is None, a text or bytes."""
        self.arguments = arguments
        self.values = values
        self.kind = arguments[PAYLOAD][1]
        self.size = _PUSH_OVERHEAD + sum(map(len, filter(None, values)))
        self.called_at = now
        self.is_withdrawn = False  # Its caller has stopped waiting.
        self.is_sent = False  # It is in a statement that the server has not refused.
        self.dedup_key: DedupKey = None
        if values[_DEDUP_ID] is not None:
            self.dedup_key = (values[QUEUE], values[_PARTITION] or "", values[_DEDUP_ID])
        self.has_met_twin = False  # A statement with it has waited for a dedup id.
        self.has_met_lock = False  # Alone, it has waited for another lock.


def is_refusal(error: BaseException) -> bool:
    """Nothing is stored, and some of the pushes may succeed without the others."""
    return sqlstate(error).startswith(_REFUSALS)


def is_refusal_of_all(error: BaseException) -> bool:
    """Nothing is stored, and none of the pushes would succeed."""
    return sqlstate(error).startswith(_REFUSALS_OF_ALL)


def lock_wait_ms(limit_ms: int, count: int, age_ms: float) -> int:
    """Return how long a statement may wait for a lock, or 0 if the session decides.

    `limit_ms` is that of the producer, or 0. The statement has `count` pushes, of which the first
    was called `age_ms` ago.
    """
    # Pushes that have stood behind a lock must not wait for it again, one after the other.
    if 0 < limit_ms < age_ms:
        return 1

    # A group soon gives way, because it is divided until the push that has to wait is alone.
    return min(_GROUP_LOCK_MS, limit_ms or _GROUP_LOCK_MS) if count > 1 else limit_ms


def gives_way(group: list[Push]) -> bool:
    """Must the statement give up soon, because it may wait for a dedup id (aside.py)?"""
    if len(group) == 1 and group[0].has_met_lock:
        return False
    return any(push.dedup_key for push in group)


def statement_wait_ms(limit_ms: int, group: list[Push], now: float) -> int:
    """Like lock_wait_ms(), with regard to the dedup ids of a group."""
    ms = lock_wait_ms(limit_ms, len(group), 1000 * (now - group[0].called_at))
    if not gives_way(group):
        return ms
    return 1 if group[0].has_met_twin else min(_GROUP_LOCK_MS, ms or _GROUP_LOCK_MS)


def take_group(waiting: deque[Push], most: int) -> list[Push]:
    """Remove the first pushes from those that wait, and return them.

    Bytes and JSON need different forms of queue_push, so a group has only one kind.
    """
    group = [waiting.popleft()]
    kind, size = group[0].kind, group[0].size
    while waiting and len(group) < most:
        size += waiting[0].size
        if size > _GROUP_BYTES or waiting[0].kind != kind:
            break
        group.append(waiting.popleft())
    return group


def halves(group: list[Push]) -> list[list[Push]]:
    """Divide a group by its queues, or in the middle if it has one. Each queue keeps its order."""
    queues = list(dict.fromkeys(push.values[QUEUE] for push in group))
    if len(queues) == 1:
        middle = len(group) // 2
        return [group[:middle], group[middle:]]
    middle = len(queues) // 2
    sides = queues[:middle], queues[middle:]
    return [[push for push in group if push.values[QUEUE] in side] for side in sides]
