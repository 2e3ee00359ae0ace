"""What a pop brings: a lease, its messages, and the options of their queue."""

from __future__ import annotations

import math
from operator import itemgetter
from typing import Any, NamedTuple

from ..time.durations import parse

# A message is a list with these positions, as the server's JSON is decoded fastest that way.
# The payload and the headers are still text, and the bytes are hex digits.
Row = list[Any]
ID, PARTITION, ATTEMPT, PAYLOAD, BYTES, HEADERS, DEDUP_ID, PUSHED_AT = range(8)


def ids_of(rows: list[Row]) -> list[str]:
    return [row[ID] for row in rows]


def _gap(options: dict[str, Any], rate: str) -> float:
    limit: int = options.get(f"{rate}_limit", 0)
    return (parse(options.get(f"{rate}_period", "1 s")) or 0) / limit if limit else 0


class Policy(NamedTuple):
    """The options of a queue that matter to a runner. The defaults are safe if they are unknown."""

    orders_default: bool = True  # Messages without a partition run in order.
    orders_named: bool = True  # The messages of each named partition do.
    retry_limit: int = 0  # -1 for no limit
    numbered: bool = False
    is_known: bool = False

    # The seconds that the rate limits put between two deliveries.
    queue_gap: float = 0
    partition_gap: float = 0

    @staticmethod
    def of_options(options: dict[str, Any]) -> Policy:
        """Read the column `options` of qlog_queues, with those of the group laid over it."""
        return Policy(
            # The option `ordered` is about the messages that have no partition.
            orders_default=bool(options.get("ordered")),
            # A named partition runs in order, unless the queue has partition_concurrency.
            orders_named=not options.get("partition_concurrency"),
            retry_limit=options.get("retry_limit", 0),
            numbered=bool(options.get("numbered")),
            # A plain Policy() stands for options that could not be read. No limit is assumed.
            is_known="retry_limit" in options,
            queue_gap=_gap(options, "rate"),
            partition_gap=_gap(options, "partition_rate"),
        )

    def is_last(self, attempt: int) -> bool:
        """Is it certain that a failure of this attempt makes a dead letter?"""
        return self.is_known and 0 <= self.retry_limit < attempt

    def orders(self, partition: str) -> bool:
        """Must the messages of this partition run one after the other?"""
        return self.orders_named if partition else self.orders_default

    def gap_of(self, partition: str) -> float:
        return max(self.queue_gap, self.partition_gap if partition else 0)

    def split_by_order(self, rows: list[Row], firsts: list[Row]) -> tuple[list[Row], list[Row]]:
        """Return the other rows that must wait for one of `firsts`, and those that need not."""
        ids = set(ids_of(firsts))
        held_up = {row[PARTITION] for row in firsts if self.orders(row[PARTITION])}
        others = [row for row in rows if row[ID] not in ids]
        return (
            [row for row in others if row[PARTITION] in held_up],
            [row for row in others if row[PARTITION] not in held_up],
        )

    def may_kill_unstarted(self) -> bool:
        """When a lease of a numbered queue ends, even messages that never started may die."""
        return self.numbered and self.retry_limit >= 0


class Outcome(NamedTuple):
    """What the extension qlog_jobs stores with the ack of a job."""

    result: str | None  # JSON
    attempt: int
    partition: str
    started_at: float
    group: str | None
    keep: str | None  # the interval for which it is kept


class Lease:
    """The messages of one pop. Each is waiting, running or unanswered, until it is forgotten.

    All times are those of the runner's monotonic clock.
    """

    # The newest progress of each job that has reported some, by message id.
    progress: dict[str, str] | None = None

    def __init__(
        self,
        lease_id: int,
        queue: str,
        policy: Policy,
        rows: list[Row],
        *,
        now: float,
        seconds: float,
        size: int,
    ) -> None:
        """The lease lasts so many more seconds, and its messages have about `size` bytes."""
        self.id = lease_id
        self.queue = queue
        self.policy = policy
        self.bytes_each = size // len(rows)

        # Is any message on its last attempt? A retry_limit of -1 means no limit. If the queue's
        # options are unknown, retry_limit is 0, so every attempt is taken for the last.
        self.highest_attempt: int = max(map(itemgetter(ATTEMPT), rows))
        self.has_last_attempt = 0 <= policy.retry_limit < self.highest_attempt

        self.popped_at = now

        # After stale_at, a message that still waits for a slot is given back. Backlog.hold() sets
        # the real value. runs_for() reads it, and sets renew_at, half_over_at and ends_at.
        self.stale_at = now
        self.runs_for(seconds, now)
        self.is_lost = False
        self.has_stepped = False  # One of its jobs has committed a step.

        # Counts of messages. `held` is the sum of the waiting, running and unanswered ones.
        self.held = len(rows)
        self.waiting = 0
        self.unanswered = 0

        # The messages that belong to a flow. A false match only stores a needless outcome.
        self.members = {row[ID] for row in rows if row[HEADERS] and '"qlog_flow"' in row[HEADERS]}
        self.outcomes: dict[str, Outcome] = {}  # by message id

        # For the hook on_death: each failed call and its error by message id, until it is answered.
        self.failures: dict[str, tuple[Any, BaseException]] = {}
        self.nacks_in_a_row = 0
        self.put_off: list[Row] = []  # failed parts of its batch, to be released together

        # After Unavailable, none of its messages may start, or none of these partitions.
        self.is_refused = False
        self.refused_partitions: set[str] = set()

    def runs_for(self, seconds: float, now: float) -> None:
        """Note that the server keeps the lease for so many seconds from now."""
        self.renew_at = now + seconds / 3
        self.half_over_at = now + seconds / 2

        # Backlog.start() starts no message after ends_at. So that jobs run even under a very short
        # lease, ends_at is never before stale_at.
        self.ends_at = max(now + seconds, self.stale_at)

    def mark_lost(self) -> None:
        self.is_lost = True
        self.renew_at = math.inf
        self.ends_at = 0
