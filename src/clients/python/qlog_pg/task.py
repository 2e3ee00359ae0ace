"""What the parts of a runner pass to each other: leases, tasks and answers."""

from __future__ import annotations

import math
import threading
from concurrent.futures import Future
from dataclasses import dataclass
from time import monotonic
from typing import Any, ClassVar, NamedTuple, Protocol

# A message as the fetcher gets it. The payload and the headers are still text, and the bytes are hex digits.
Row = list[Any]
ID, PARTITION, ATTEMPT, PAYLOAD, BYTES, HEADERS, DEDUP_ID, PUSHED_AT = range(8)


class Outcome(NamedTuple):
    """The end of a task. The detail is the reason of a nack or a reject, or the delay of a release."""

    kind: str
    detail: str | None = None


ACK = Outcome("ack")
COMMITTED = Outcome("committed")  # The handler's transaction had the ack.
RELEASE = Outcome("release")
PUT_OFF = Outcome("put off")  # a release, with the delay of a retry
LAPSE = Outcome("lapse")  # The message is left to the end of its lease.


class Policy(NamedTuple):
    """The options of a queue that matter here. The defaults are safe for a queue whose options are unknown."""

    orders_default: bool = True
    orders_named: bool = True
    retry_limit: int = 0
    numbered: bool = False
    is_known: bool = False

    def is_last(self, attempt: int) -> bool:
        return self.is_known and 0 <= self.retry_limit < attempt

    def orders(self, partition: str) -> bool:
        return self.orders_named if partition else self.orders_default


class Record(NamedTuple):
    """What the extension qlog_jobs stores with the ack of a job."""

    result: str | None
    attempt: int
    partition: str
    started_at: float


class Lease:
    def __init__(
        self, number: int, queue: str, policy: Policy, rows: list[Row], seconds: float, size: int
    ) -> None:
        now = monotonic()
        self.id, self.queue, self.policy = number, queue, policy
        self.popped_at = self.stale_at = now
        self.runs_for(seconds, now)
        self.held = len(rows)
        self.unstarted = self.unanswered = 0
        self.bytes_each = size // len(rows)
        self.acks: list[str] = []
        self.records: dict[str, Record] = {}  # by message id
        self.is_lost = False
        self.failures = 0  # nacks since the last success
        self.put_off: list[Row] = []  # failed parts of its batch
        self.has_last_attempt = 0 <= policy.retry_limit < max(row[ATTEMPT] for row in rows)

    def runs_for(self, seconds: float, since: float) -> None:
        self.renew_at, self.half_over_at = since + seconds / 3, since + seconds / 2
        self.ends_at = max(since + seconds, self.stale_at)


class TaskTransaction(Protocol):
    """See the class Transaction."""

    gives: ClassVar[str]
    handle: Any
    is_ready: bool
    was_cut: bool

    async def commit(self) -> Outcome: ...

    async def close(self) -> None: ...

    def abort(self) -> None: ...


class Task:
    """One call of a handler, for one message or a batch. Tasks that must run in order are chained."""

    next: Task | None = None
    follows = False  # An earlier answer of its lease must be in before its transaction begins.
    narrowed = (
        False  # It is a part of a failed batch. If it were given back, that batch would form again.
    )

    # These belong to the slot that runs the task, and to the supervisor that may abandon it.
    started_at = deadline = math.inf
    connect_deadline = math.inf  # for an ORM's pool
    stalled = 0.0  # the seconds in which others have blocked the event loop
    cancelled = False
    result: object = None  # what the handler has returned
    ended = False
    abandoned = False
    signal: threading.Event | None = None
    transaction: TaskTransaction | None = None
    opening: Any = None  # a lock, for a handler that asks for its transaction twice at once
    failure: BaseException | None = None
    outcome: Outcome | None = None  # of a task that is done, but whose slot is still tidying up

    def __init__(self, lease: Lease, rows: list[Row]) -> None:
        self.lease, self.rows = lease, rows
        self.ready_at = lease.popped_at  # or the end of the task before it in its chain

    def cancel(self) -> None:
        self.cancelled = True
        if self.signal is not None:
            self.signal.set()


@dataclass
class Answer:
    lease: Lease
    ids: list[str]
    outcome: Outcome
    attempt: int = 0  # The delay of a retry follows from it.


def promise() -> Future[None]:
    """Return a future that a thread or a task can wait for, and that a cancelled task does not spoil."""
    future: Future[None] = Future()
    future.set_running_or_notify_cancel()
    return future
