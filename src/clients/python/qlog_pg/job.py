"""What the handlers of a runner receive."""

from __future__ import annotations

import json
import threading
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar
from uuid import UUID

from .task import ATTEMPT, BYTES, DEDUP_ID, HEADERS, ID, PARTITION, PUSHED_AT, Row, Task

if TYPE_CHECKING:
    import psycopg

T = TypeVar("T")

_making_signal = threading.Lock()


class Opener(Protocol):
    """Gives a job its "db" or its "session", and takes its progress."""

    def report(self, task: Task, message_id: str, progress: object) -> None: ...

    def open_blocking(self, task: Task, wanted: str) -> Any: ...

    async def open_awaiting(self, task: Task, wanted: str) -> Any: ...


class _Call:
    __slots__ = ("_opener", "_task")
    _opener: Opener
    _task: Task

    @property
    def queue(self) -> str:
        return self._task.lease.queue

    @property
    def lease_id(self) -> int:
        return self._task.lease.id

    @property
    def cancelled(self) -> threading.Event:
        """Is set when the job is no longer this handler's: after its time limit, a shutdown, the deletion of its message or the loss of its lease."""
        task = self._task
        with _making_signal:
            signal = task.signal = task.signal or threading.Event()
        if task.cancelled:
            signal.set()
        return signal


class _Blocking(_Call):
    __slots__ = ()

    @property
    def db(self) -> psycopg.Connection[Any]:
        """A connection in the transaction of the ack. The first use takes it from the pool, until the handler returns."""
        connection: psycopg.Connection[Any] = self._opener.open_blocking(self._task, "db")
        return connection

    @property
    def session(self) -> Any:
        """With orm=SQLAlchemy(...), a Session in the transaction of the ack."""
        return self._opener.open_blocking(self._task, "session")


class _Awaiting(_Call):
    __slots__ = ()

    async def db(self) -> psycopg.AsyncConnection[Any]:
        """Return a connection in the transaction of the ack. The first call takes it from the pool, until the handler returns."""
        connection: psycopg.AsyncConnection[Any] = await self._opener.open_awaiting(
            self._task, "db"
        )
        return connection

    async def session(self) -> Any:
        """With orm=SQLAlchemy(...), return an AsyncSession in the transaction of the ack."""
        return await self._opener.open_awaiting(self._task, "session")


class _Message(_Call, Generic[T]):
    """The fields of Message. Most jobs need few of them, so they are decoded when they are read."""

    __slots__ = ("_row", "payload", "__dict__")

    def __init__(self, opener: Opener, task: Task, row: Row, payload: T) -> None:
        self._opener, self._task, self._row, self.payload = opener, task, row, payload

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
        return self._task.lease.policy.is_last(self._row[ATTEMPT])

    @property
    def payload_bytes(self) -> bytes | None:
        return None if self._row[BYTES] is None else bytes.fromhex(self._row[BYTES])

    @property
    def headers(self) -> Any:
        return json.loads(self._row[HEADERS] or "null")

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
        flow = (
            (headers.get("qlog_flow") or headers.get("qlog_after_flow"))
            if isinstance(headers, dict)
            else None
        )
        return None if flow is None else UUID(flow)

    def progress(self, value: Any) -> None:
        """Show any JSON value in job_status(), within moments and before the job commits. The call does not wait."""
        self._opener.report(self._task, self._row[ID], value)


class Job(_Message[T], _Blocking):
    """A leased message, for a handler of Runner."""


class AsyncJob(_Message[T], _Awaiting):
    """A leased message, for a handler of AsyncRunner."""


class _Jobs(_Call, Generic[T]):
    def __init__(self, opener: Opener, task: Task, jobs: list[T]) -> None:
        self._opener, self._task, self.jobs = opener, task, jobs


class Batch(_Jobs[Job[T]], _Blocking):
    """Jobs of one queue that share a transaction, for a handler of Runner. Those of one key are in order."""


class AsyncBatch(_Jobs[AsyncJob[T]], _Awaiting):
    """Like Batch, for a handler of AsyncRunner."""
