"""One call of a handler, with a job or a batch."""

from __future__ import annotations

import enum
import math
import threading
from typing import Any, ContextManager, Protocol

from ..db.transaction import Transaction
from ..rules.answers import Answer
from ..rules.backlog import Lane
from ..rules.errors import Blameless, Suspension, reported
from ..rules.lease import ID
from ..rules.settings import Handler
from ..rules.tries import RunningTry
from ..time.clock import monotonic


class Processing(Protocol):
    """Follows one call for the telemetry. Neither end() nor leave() raises an error."""

    def step(self, name: str) -> ContextManager[object]: ...

    def link_event(self, traceparent: str) -> None:
        """The job goes on because of an event, which was sent in this context."""

    def end(self, answer: Answer | None, error: BaseException | None) -> None:
        """Any thread may call this. Only the first time counts."""

    def leave(self) -> None:
        """The call's slot is done with it."""

    def reenter(self) -> None:
        """Make the call's span the current one, for the rest of this context."""


class StepChecks(Protocol):
    """What a call needs of the class Steps."""

    is_replay: bool
    renewable: set[str]
    cleanup_error: BaseException | None
    running_try: RunningTry | None

    def check_origin(self) -> None: ...

    def check_finished(self) -> None: ...


class Phase(enum.Enum):
    HANDLING = enum.auto()  # The handler runs, and may ask for its transaction.
    COMMITTING = enum.auto()  # It has returned. Only its slot may still begin a transaction.
    ENDED = enum.auto()  # The transaction has committed, or will be rolled back.


class Call:
    """Its slot moves it through the phases. In any of them, another thread may give it up.

    A call that is *cancelled* has lost its messages, and its handler is asked to end early. One
    that is *abandoned* is cancelled too, and has been answered: what its slot does is ignored.
    """

    phase = Phase.HANDLING
    is_cancelled = False
    is_signalled = False  # The handler may know of the cancel.
    is_abandoned = False
    signal: threading.Event | None = None  # job.cancelled, once the handler has asked for it

    started_at = math.inf
    deadline = math.inf
    connect_deadline = math.inf  # while it waits for an ORM's pool
    stalled = 0.0  # the seconds in which others have blocked the event loop

    is_atomic = True  # What the handler writes now is part of a transaction of the runner.
    transaction: Transaction | None = None
    opening: Any = None  # a lock, for a handler that asks for its transaction twice at once
    begin_failure: BaseException | None = None  # It fails the job even if the handler catches it.

    processing: Processing | None = None  # with telemetry
    error: BaseException | None = None  # that has ended it, for the telemetry

    of_mode: Any = None  # what the run's Mode keeps for this call
    has_lost_connection = False  # The server has ended it while the handler was running.

    steps: StepChecks | None = None  # once the handler has used a step, a sleep or a wait
    after_ack: str | None = None  # an SQL expression that deletes or keeps their records

    # A suspension, or an error of a step that the call cannot survive. It is the call's result,
    # whatever the handler catches or does afterwards.
    ending: BaseException | None = None

    # It is set when the work is done. From then on it holds, whatever else fails or runs late.
    answer: Answer | None = None

    def __init__(self, lane: Lane, handler: Handler, slot: object) -> None:
        """Make the call that the lane has just started. The slot is a thread or asyncio's task."""
        self.lane = lane
        self.lease = lane.lease
        self.rows = lane.running
        self.handler = handler
        self.slot = slot

    def start_clock(self) -> None:
        self.started_at = monotonic()
        self.deadline = self.started_at + self.handler.time_limit

    @property
    def first_id(self) -> str:
        """The message by which the log names this call."""
        return str(self.rows[0][ID])

    def is_in(self, phase: Phase) -> bool:
        """Is the call in this phase, and still its slot's own?"""
        return self.phase is phase and not self.is_abandoned

    @property
    def ready_transaction(self) -> Transaction | None:
        """The call's transaction, unless that is still beginning, or has failed to."""
        transaction = self.transaction  # The end of a step may remove it at any moment.
        return transaction if transaction is not None and transaction.is_ready else None

    def note_error(self, error: BaseException) -> None:
        """Keep the error that has ended the call. This must precede the call's answer."""
        # Its traceback keeps the handler's variables alive, so keep it only for those who ask.
        if self.processing is not None:
            self.error = reported(error)

        # A batch dies only message by message, and these two errors kill no job.
        if len(self.rows) == 1 and not isinstance(error, (Blameless, Suspension)):
            self.lease.failures[self.first_id] = (self, reported(error))

    def note_done(self, answer: Answer) -> None:
        self.answer = answer

    def cancel(self) -> None:
        self.is_cancelled = self.is_signalled = True
        if self.signal is not None:
            self.signal.set()
