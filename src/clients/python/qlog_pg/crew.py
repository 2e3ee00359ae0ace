"""The slots that run handlers. Threads and tasks share this code, and differ only in the methods that are left open."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
from concurrent.futures import Future
from datetime import timedelta
from time import monotonic
from typing import Any, Callable, ClassVar, NamedTuple, TypeVar

import psycopg

from .dispatch import Dispatcher
from .durations import as_text
from .link import Link
from .message import Reject, Snooze
from .options import Handler, Settings
from .orm import drop_broken_django_connections
from .pool import Connection, Pool, PooledTransaction
from .recorder import Recorder, is_member
from .reports import brief_reason, full_reason, sqlstate, warn
from .server import Parameters, Server, pauses
from .task import ACK, ATTEMPT, BYTES, ID, LAPSE, PAYLOAD, RELEASE, Outcome, Row, Task
from .transaction import LEASE_LOST, Blameless, WrongDatabase

T = TypeVar("T")

CONNECT_MIN = 5  # the seconds that an ORM has to give a connection, however short the time limit
_CONFLICTS = ("40001", "40P01")
NO_ORM = {
    "db": "a handler with an ORM has no job.db, because only one transaction can commit with the ack",
    "session": "job.session needs the option orm=SQLAlchemy(...)",
}


class Stall(NamedTuple):
    """Something is blocking the event loop."""

    slot: object  # None if it is no handler's own task
    seconds: float


def parse_payload(handler: Handler, row: Row, rejects: bool = True) -> object:
    try:
        payload = None if row[PAYLOAD] is None else json.loads(row[PAYLOAD])
        return (
            payload
            if handler.parse is None
            else handler.parse(payload if row[BYTES] is None else bytes.fromhex(row[BYTES]))
        )
    except Exception as error:
        if not rejects:
            raise
        raise Reject(f"the payload does not parse: {full_reason(error)}") from error


class Crew:
    job_class: ClassVar[Callable[..., object]]
    batch_class: ClassVar[Callable[..., object]]
    failures_leave_work: ClassVar[bool] = (
        False  # When a handler has raised an error, parts of it commonly run on.
    )

    def __init__(
        self,
        settings: Settings,
        server: Server,
        dispatcher: Dispatcher,
        wake_keeper: Callable[[], None],
        fail: Callable[[BaseException], None],
        lose_slot: Callable[[object, BaseException], None],
    ) -> None:
        self.settings, self.server, self.wake_keeper, self.lose_slot = (
            settings,
            server,
            wake_keeper,
            lose_slot,
        )
        self.pool = Pool(server, settings.pool_size)
        self.recorder = Recorder(settings, server)
        self.uses_savepoint = True
        self.has_waiting = dispatcher.has_waiting
        self._orms = {
            orm for queue in settings.handlers if (orm := settings.orm_of(queue)) is not None
        }
        self._dispatcher, self._fail = dispatcher, fail

    # What threads and tasks do differently. The first four may be called from any thread.

    def add_slot(self) -> None:
        raise NotImplementedError

    def interrupt(self, slot: Any) -> None:
        """Stop the handler that a slot runs, if that is possible."""

    def stall(self, now: float) -> Stall | None:
        """The supervisor asks this at each tick."""
        return None

    def close_idle_of_orms(self) -> None:
        raise NotImplementedError

    async def sleep(self, seconds: float) -> None:
        raise NotImplementedError

    async def wait(self, future: Future[None]) -> None:
        raise NotImplementedError

    async def offload(self, function: Callable[[], T]) -> T:
        """Call a function that blocks."""
        raise NotImplementedError

    async def connect(self, parameters: Parameters) -> Connection:
        raise NotImplementedError

    async def execute(self, connection: Any, sql: str) -> Any:
        """Run the runner's statements on a handler's connection, and return the last result."""
        raise NotImplementedError

    @staticmethod
    async def call(function: Callable[[Any], object], argument: object) -> object:
        """Run a handler to its end, and return its result."""
        raise NotImplementedError

    @staticmethod
    async def enter(stack: contextlib.AsyncExitStack, manager: Any) -> None:
        stack.enter_context(manager)

    def open_blocking(self, task: Task, wanted: str) -> Any:
        raise NotImplementedError

    async def open_awaiting(self, task: Task, wanted: str) -> Any:
        raise NotImplementedError

    # The life of a task

    async def perform(self, task: Task) -> Outcome:
        try:
            return await self._run(task)
        except BaseException as error:
            return await self.failed(task, error)

    async def _run(self, task: Task) -> Outcome:
        settings = self.settings
        handler = settings.handlers[task.lease.queue]
        task.started_at = monotonic()
        task.deadline = task.started_at + (handler.timeout or settings.timeout)
        if handler.batch:
            argument = self.batch_class(
                self,
                task,
                [self.job_class(self, task, row, parse_payload(handler, row)) for row in task.rows],
            )
        else:
            argument = self.job_class(
                self,
                task,
                task.rows[0],
                parse_payload(handler, task.rows[0], not settings.is_worker),
            )
        if settings.around is None:
            return await self._attempt(task, handler, argument)

        outcome, failure = None, None
        try:
            async with contextlib.AsyncExitStack() as stack:
                await self.enter(stack, settings.around(argument))
                try:
                    outcome = await self._attempt(task, handler, argument)
                except BaseException as error:
                    failure = error
                    raise
        except BaseException as error:
            if outcome is None and failure is None:
                await self._end(
                    task
                )  # The hook has failed before the handler, and may have used job.db.
            if outcome is None or not isinstance(error, Exception):
                raise
            warn(
                "the hook around message %s failed after the job was done",
                task.rows[0][ID],
                error=error,
            )
        if outcome is None:
            assert failure is not None
            raise failure  # The hook has swallowed it.
        return outcome

    async def _attempt(self, task: Task, handler: Handler, argument: Any) -> Outcome:
        jobs = list(argument.jobs) if len(task.rows) > 1 and handler.outcomes is not None else None
        try:
            if (orm := handler.orm or self.settings.orm) is not None and orm.is_eager:
                await self.open(task, None)
            task.result = await self.call(handler.function, argument)
            task.ended = True
            if task.failure is not None:
                raise task.failure
            if isinstance(task.result, (Reject, Snooze)):
                raise task.result  # An ack would lose the job.
            if (
                jobs
                and task.result is not None
                and list(map(id, jobs)) != list(map(id, argument.jobs))
            ):
                # There is no telling which order the results have. The batch is split, and single jobs succeed.
                raise RuntimeError(
                    "a batch handler that returns results must not reorder batch.jobs"
                )
            if task.cancelled and task.signal is not None:
                raise Blameless(
                    "the job was cancelled"
                )  # The handler may have left its work undone.
            if handler.outcomes is not None or any(map(is_member, task.rows)):
                await self._record(task, handler)
            task.outcome = ACK if task.transaction is None else await task.transaction.commit()
            return task.outcome
        except psycopg.Rollback as error:
            raise RuntimeError("the handler rolled its transaction back") from error
        finally:
            task.ended = True
            if task.transaction is not None:
                self.recorder.forget(task)
                await self._end(task)

    async def _record(self, task: Task, handler: Handler) -> None:
        if self.settings.is_worker or self.server.extension.is_router:
            return
        if self.server.jobs_prefix is None:
            await self.offload(self.recorder.search)
        if self.recorder.note(task, handler) and task.transaction is None:
            task.ended = False
            await self.open(task, None)
            task.ended = True

    def report(self, task: Task, message_id: str, progress: object) -> None:
        self.recorder.report(task, message_id, progress)

    @staticmethod
    async def _end(task: Task) -> None:
        task.ended = True
        if task.transaction is not None and task.transaction.is_ready:
            await task.transaction.close()

    async def open(self, task: Task, wanted: str | None) -> Any:
        """Return the connection or the session of a task's transaction, which the first call begins. One call runs at a time."""
        if task.ended or task.abandoned:
            raise RuntimeError("the job has ended, or was taken away from its handler")
        if task.transaction is None or not task.transaction.is_ready:
            # The wait for a connection is not the job's fault. But if the handler ignores a failure here, its work is not done.
            left, task.deadline = task.deadline - monotonic(), math.inf
            task.failure = RuntimeError(
                "the handler ended while it was still waiting for its connection"
            )
            try:
                await self._begin(task)
                task.failure = None
            except Exception as error:
                task.failure = error
                raise
            finally:
                task.deadline = monotonic() + left
        assert task.transaction is not None
        if wanted is not None and wanted != task.transaction.gives:
            raise RuntimeError(NO_ORM[wanted])
        return task.transaction.handle

    async def _begin(self, task: Task) -> None:
        """Begin a transaction, and outlast the loss of connections."""
        start = monotonic()
        while (
            (task.follows or self.settings.is_worker)
            and task.lease.unanswered
            and not task.abandoned
        ):
            # The server may be away, and a Worker's stop has no deadline. Its handler has not been called yet.
            if self.settings.is_worker and self._dispatcher.stopping:
                raise Blameless("the worker is stopping")
            await self.sleep(min(0.001 + (monotonic() - start) / 10, 0.1))
        orm = self.settings.orm_of(task.lease.queue)
        backoff, tries = pauses(), 0
        while True:
            transaction = task.transaction = (
                PooledTransaction(self, task, self.pool)
                if orm is None
                else orm.transaction(self, task)
            )
            try:
                self._check_wanted(task)
                if orm is not None:
                    await self.connect_runner()
                    task.connect_deadline = monotonic() + max(
                        self.settings.timeout_of(task.lease.queue), CONNECT_MIN
                    )
                await transaction.begin()
                task.connect_deadline = math.inf
                self._check_wanted(task)
                transaction.is_ready = True
                return
            except BaseException as error:
                task.connect_deadline = math.inf
                is_lost = not isinstance(error, Blameless) and transaction.is_lost(error)
                await transaction.close()
                if not is_lost:
                    raise
                self.server.note_refusal(error)
                tries += 1
                if tries > 1:  # The first connection may have died while it was idle.
                    if self._dispatcher.stopping:
                        raise Blameless(f"no connection: {error}") from error
                    warn("trying again: %s", error)
                    await self.sleep(next(backoff))

    async def connect_runner(self) -> None:
        """Call this before a handler connects, or it could take the server's last connection from the renewals."""

        def connect() -> None:
            with self.server.own.opening:
                Link(self.server).open()

        if not self.settings.is_worker and not self.server.own.has_one():
            await self.offload(connect)

    @staticmethod
    def _check_wanted(task: Task) -> None:
        if task.ended or task.abandoned:
            raise Blameless("the job has ended, or was taken away from its handler")

    async def failed(self, task: Task, error: BaseException) -> Outcome:
        """Report a failure, and decide what the server is told."""
        if task.abandoned:
            return RELEASE  # It has been answered.
        is_worker, first, state = self.settings.is_worker, task.rows[0][ID], sqlstate(error)
        if isinstance(error, Snooze):
            if error.delay is None or isinstance(error.delay, (str, timedelta, int, float)):
                try:
                    return Outcome("release", as_text("the delay of Snooze", error.delay))
                except ValueError as refusal:
                    return await self.failed(task, refusal)
            error = TypeError(
                f"the delay of Snooze must be a timedelta or a string, not {error.delay!r}"
            )
            if is_worker:
                _report_failure(task, error)
                return LAPSE
        ends_runner = isinstance(error, (KeyboardInterrupt, WrongDatabase))
        if ends_runner or (
            is_worker and not isinstance(error, (Exception, asyncio.CancelledError))
        ):
            self._fail(error)
        if task.outcome is not None:
            return task.outcome
        drop_broken_django_connections()
        if task.cancelled and isinstance(error, Blameless):
            return RELEASE  # The keeper has reported it.
        delay = (
            self._dispatcher.postponements.of_conflict(task.rows) if state in _CONFLICTS else None
        )

        # A connection that the keeper or the kernel has cut may surface as any error.
        blameless = (
            ends_runner
            or isinstance(error, Blameless)
            or delay is not None
            or (task.transaction is not None and task.transaction.was_cut)
        )
        if (
            isinstance(error, psycopg.Error)
            and error.diag.source_function == "ExportSnapshot"
            and isinstance(task.transaction, PooledTransaction)
        ):
            self.uses_savepoint, blameless = (
                False,
                task.transaction.has_savepoint,
            )  # pg_export_snapshot() is refused below a savepoint.
        if blameless or (is_worker and state == LEASE_LOST):
            warn("message %s will be delivered again: %s", first, brief_reason(error))
        elif len(task.rows) == 1:
            _report_failure(task, error)
        elif not task.narrowed:
            warn(
                "a batch of %s messages failed, and is run again in parts: %s",
                len(task.rows),
                brief_reason(error),
            )
        if blameless:
            return RELEASE if delay is None else Outcome("release", delay)
        if isinstance(error, Reject):
            return Outcome("reject", brief_reason(error))
        return Outcome("nack", brief_reason(error) if is_worker else full_reason(error))


def _report_failure(task: Task, error: BaseException) -> None:
    row = task.rows[0]
    warn(
        'message %s failed: queue "%s", attempt %s',
        row[ID],
        task.lease.queue,
        row[ATTEMPT],
        error=error,
    )
