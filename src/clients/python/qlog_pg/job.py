"""What the handlers of a runner receive."""

from __future__ import annotations

import json
import threading
from datetime import datetime, timezone
from functools import cached_property
from typing import (
    TYPE_CHECKING,
    Any,
    Awaitable,
    Callable,
    Collection,
    Generic,
    Protocol,
    TypeVar,
    cast,
)
from uuid import UUID

from .db.waiting import run_blocking
from .rules.lease import ATTEMPT, BYTES, DEDUP_ID, HEADERS, ID, PARTITION, PUSHED_AT, Row
from .rules.priority import split_priority
from .rules.tries import StepOptions
from .time.durations import Duration

if TYPE_CHECKING:
    import psycopg

    from .call.call import Call
    from .call.steps import Steps

T = TypeVar("T")

_making_signal = threading.Lock()


class Source(Protocol):
    """Gives a job its "db" or its "session", and its steps, and takes its progress."""

    def report(self, call: Call, message_id: str, progress: object) -> None: ...

    def make_steps(self, call: Call) -> Steps: ...

    async def open(self, call: Call, attribute: str) -> Any: ...


class _OfCall:
    """What a job and a batch have in common."""

    __slots__ = ("_source", "_call")
    _source: Source
    _call: Call

    @property
    def queue(self) -> str:
        return self._call.lease.queue

    @property
    def lease_id(self) -> int:
        return self._call.lease.id

    @property
    def cancelled(self) -> threading.Event:
        """Is set when the job is no longer this handler's.

        That happens at its time limit, at a shutdown, if its message is deleted or lost, or if the
        server ends its connection.
        """
        call = self._call

        # The event is made at first use, as few handlers need it. The lock keeps two threads from
        # each making an event, of which only one would ever be set.
        with _making_signal:
            signal = call.signal = call.signal or threading.Event()
        if call.is_signalled:  # The cancel may have come before the event existed.
            signal.set()
        return signal


class _Blocking(_OfCall):
    __slots__ = ()

    @property
    def db(self) -> psycopg.Connection[Any]:
        """A connection in the transaction of the ack. Its first use takes it from the pool."""
        connection: psycopg.Connection[Any] = run_blocking(self._source.open(self._call, "db"))
        return connection

    @property
    def session(self) -> Any:
        """With orm=SQLAlchemy(...), a Session in the transaction of the ack."""
        return run_blocking(self._source.open(self._call, "session"))


class _Awaiting(_OfCall):
    __slots__ = ()

    async def db(self) -> psycopg.AsyncConnection[Any]:
        """Return a connection in the transaction of the ack, which is taken from the pool once."""
        connection: psycopg.AsyncConnection[Any] = await self._source.open(self._call, "db")
        return connection

    async def session(self) -> Any:
        """With orm=SQLAlchemy(...), return an AsyncSession in the transaction of the ack."""
        return await self._source.open(self._call, "session")


class _Message(_OfCall, Generic[T]):
    """The fields of a job. Most handlers need few of them, so each is decoded when it is read."""

    __slots__ = ("_row", "payload", "__dict__")

    def __init__(self, source: Source, call: Call, row: Row, payload: T) -> None:
        self._source = source
        self._call = call
        self._row = row
        self.payload = payload

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._row[ID]} of {self.queue!r}, attempt {self.attempt}>"

    @property
    def message_id(self) -> UUID:
        return UUID(self._row[ID])

    @property
    def partition(self) -> str:
        return str(self._row[PARTITION])

    @property
    def attempt(self) -> int:
        return int(self._row[ATTEMPT])

    @property
    def is_last_attempt(self) -> bool:
        """Will a failure make the message a dead letter?"""
        return self._call.lease.policy.is_last(self._row[ATTEMPT])

    @property
    def payload_bytes(self) -> bytes | None:
        return None if self._row[BYTES] is None else bytes.fromhex(self._row[BYTES])

    @property
    def headers(self) -> Any:
        return split_priority(json.loads(self._row[HEADERS] or "null"))[0]

    @cached_property
    def priority(self) -> int:
        """The one that the job was pushed with."""
        return split_priority(json.loads(self._row[HEADERS] or "null"))[1]

    @property
    def dedup_id(self) -> str | None:
        return None if self._row[DEDUP_ID] is None else str(self._row[DEDUP_ID])

    @property
    def pushed_at(self) -> datetime:
        return datetime.fromtimestamp(self._row[PUSHED_AT], timezone.utc)

    @property
    def flow_id(self) -> UUID | None:
        """The flow of which this job is a member or the follow-up."""
        headers = self.headers
        if not isinstance(headers, dict):
            return None  # Headers may be any JSON, or missing.
        flow = headers.get("qlog_flow") or headers.get("qlog_after_flow")
        return None if flow is None else UUID(flow)

    def progress(self, value: Any) -> None:
        """Show any JSON value in job_status(), within moments. This does not wait."""
        self._source.report(self._call, self._row[ID], value)

    def _steps(self) -> Steps:
        call = self._call
        if call.steps is None:
            with _making_signal:  # Two threads must get the same, which then refuses one of them.
                call.steps = call.steps or self._source.make_steps(call)
        return cast("Steps", call.steps)


class Job(_Message[T], _Blocking):
    """A leased message, for a handler of Runner."""

    def step(
        self,
        name: str,
        function: Callable[[], object],
        *,
        retries: int | None = None,
        backoff: Duration | None = None,
        backoff_max: Duration | None = None,
    ) -> Any:
        """Call the function, and commit its changes together with its result, exactly once.

        Return the result as it was stored, which is as JSON. If an earlier attempt has done the
        step of this name, call nothing.

        retries:     how often the step is tried again after an error, or -1 for no limit; by
                     default the handler's step_retries. Between tries the job is suspended. The
                     last failure is stored, and raises StepFailed now and in each replay. With
                     neither option, the function's error passes, and nothing is stored.
        backoff:     the wait before the first retry, by default 1 s. It doubles with each.
        backoff_max: the longest wait, by default 1 h, or backoff if that is longer.
        """
        options = StepOptions(retries, backoff, backoff_max)
        return run_blocking(self._steps().step(name, function, options))

    def sleep(self, name: str, duration: Duration | datetime) -> None:
        """Return once so much time has passed since the first call, or that time has come.

        Until then the job is suspended: it holds no worker, and is later run again from the top.
        """
        run_blocking(self._steps().sleep(name, duration))

    def wait_for(
        self, name: str, timeout: Duration | None = None, *, wait_name: str | None = None
    ) -> Any:
        """Return the payload of this event from job_send(), or None after the timeout.

        Until then the job is suspended, as in sleep(). To wait for the same event again after a
        timeout, give each wait a wait_name of its own. A job gets only one event of each name, and
        a later wait returns that one again.
        """
        return run_blocking(self._steps().wait_for(name, timeout, wait_name))

    def wait_for_any(
        self,
        events: Collection[str],
        timeout: Duration | None = None,
        *,
        wait_name: str | None = None,
    ) -> tuple[str | None, Any]:
        """Return the name and payload of the first of these events, or two Nones after the timeout.

        Until then the job is suspended, as in sleep(). Each replay gets the same event.
        wait_name is as in wait_for().
        """
        return run_blocking(self._steps().wait_for_any(events, timeout, wait_name))


class AsyncJob(_Message[T], _Awaiting):
    """A leased message, for a handler of AsyncRunner."""

    def step(
        self,
        name: str,
        function: Callable[[], object],
        *,
        retries: int | None = None,
        backoff: Duration | None = None,
        backoff_max: Duration | None = None,
    ) -> Awaitable[Any]:
        """See Job.step. What the function returns is awaited, if that is possible."""
        steps = self._steps()
        options = StepOptions(retries, backoff, backoff_max)
        return steps.note_awaitable(steps.step(name, function, options))

    def sleep(self, name: str, duration: Duration | datetime) -> Awaitable[None]:
        """See Job.sleep."""
        steps = self._steps()
        return steps.note_awaitable(steps.sleep(name, duration))

    def wait_for(
        self, name: str, timeout: Duration | None = None, *, wait_name: str | None = None
    ) -> Awaitable[Any]:
        """See Job.wait_for."""
        steps = self._steps()
        return steps.note_awaitable(steps.wait_for(name, timeout, wait_name))

    def wait_for_any(
        self,
        events: Collection[str],
        timeout: Duration | None = None,
        *,
        wait_name: str | None = None,
    ) -> Awaitable[tuple[str | None, Any]]:
        """See Job.wait_for_any."""
        steps = self._steps()
        return steps.note_awaitable(steps.wait_for_any(events, timeout, wait_name))


class _Jobs(_OfCall, Generic[T]):
    def __init__(self, source: Source, call: Call, jobs: list[T]) -> None:
        self._source = source
        self._call = call
        self.jobs = jobs


class Batch(_Jobs[Job[T]], _Blocking):
    """Jobs of one queue that share a transaction. Those of one partition are in order."""


class AsyncBatch(_Jobs[AsyncJob[T]], _Awaiting):
    """Like Batch, for a handler of AsyncRunner."""
