"""The transaction in which a handler's changes commit with its ack. Threads and tasks share this code: see run_blocking."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import Future
from typing import Any, Callable, ClassVar, Protocol, TypeVar

import psycopg

from .line import Backend, Line
from .link import Link
from .options import Settings
from .recorder import Recorder
from .reports import sqlstate
from .server import Parameters, Server
from .statements import ENDED_EARLY
from .task import ACK, COMMITTED, ID, Outcome, Task

T = TypeVar("T")

GUARD = "qlog.require_ack"
RELEASE_HANDLER = "RELEASE qlog_handler"
_NO_SAVEPOINT = ("25P01", "3B001")
LEASE_LOST, ACK_REPEATED = "QL001", "QL002"

IDENTIFY = """SELECT concat_ws(' ', pg_backend_pid(), extract(epoch FROM now()), extract(epoch FROM pg_postmaster_start_time()),
                               pg_is_in_recovery(), current_database())"""

# The handler's SET ROLE is suspended for the ack, and holds again for deferred triggers.
_SUSPEND_ROLE = "SELECT set_config('qlog_pg.role', current_setting('role'), true), set_config('role', NULL, true)"
_RESUME_ROLE = "SELECT set_config('role', current_setting('qlog_pg.role'), true)"


class Blameless(RuntimeError):
    """The job has not failed, but it cannot be finished here. Its message is given back without counting an attempt."""


class WrongDatabase(ValueError):
    """An ORM is connected to another database than the runner."""


class Host(Protocol):
    """What a transaction needs of the class Crew."""

    failures_leave_work: ClassVar[bool]
    settings: Settings
    server: Server
    recorder: Recorder
    uses_savepoint: bool
    wake_keeper: Callable[[], None]
    has_waiting: Callable[[], bool]

    async def wait(self, future: Future[None]) -> None: ...

    async def offload(self, function: Callable[[], T]) -> T: ...

    async def connect_runner(self) -> None: ...

    async def connect(self, parameters: Parameters) -> Any: ...

    async def execute(self, connection: Any, sql: str) -> Any: ...


class Transaction:
    """The slot calls begin(), perhaps commit(), and close(). The supervisor may call abort() at any time."""

    gives: ClassVar[str]  # the attribute of the job through which the handler gets `handle`

    def __init__(self, crew: Host, task: Task) -> None:
        self.handle: Any = None
        self.is_ready = False
        self.was_cut = False
        self._crew, self._task, self._server = crew, task, crew.server
        self._lock = threading.Lock()
        self._line: Line | None = None
        self._backend: Backend | None = None
        self._is_aborted = self._is_closed = False
        self.has_savepoint = crew.uses_savepoint

    @property
    def _wants_guard(self) -> bool:
        """Through a router the ack follows the COMMIT, and the handler of a Worker may commit."""
        return (
            self._server.has_guard
            and not self._server.extension.is_router
            and not self._crew.settings.is_worker
        )

    async def begin(self) -> None:
        raise NotImplementedError

    def is_lost(self, error: BaseException) -> bool:
        """Has begin() failed for want of a connection, so that another try may succeed?"""
        raise NotImplementedError

    async def commit(self) -> Outcome:
        """Raise an error unless the handler has left its work complete."""
        raise NotImplementedError

    async def close(self) -> None:
        """Roll back whatever is left, and give the connection up. Raises nothing."""
        raise NotImplementedError

    async def _commit_after(self, statements: list[str]) -> None:
        raise NotImplementedError

    def abort(self) -> None:
        with self._lock:
            if not self._is_closed:
                self._is_aborted = True
                if self._line is not None:
                    self._line.cut()
                self._orphan()
                self._let_go()

    def _let_go(self) -> None:
        """Make room in the pool, although the handler may keep its connection for ever."""

    def _orphan(self) -> None:
        if self._backend is not None:
            self._server.orphans.add(self._backend)
            self._crew.wake_keeper()

    def _watch(self, line: Line | None) -> None:
        with self._lock:
            self._line = line
            if line is not None:
                line.is_ours, line.backend = True, None
                self._server.lines.add(line)
            if self._is_aborted:
                raise Blameless("the job was taken away from its handler")

    def _unwatch(self) -> bool:
        """Return whether the connection may be used again. From now on, abort() leaves it alone."""
        with self._lock:
            self._is_closed = True
            if self._line is not None:
                self._server.lines.discard(self._line)
                self.was_cut = self._line.is_cut or self._line.has_timed_out()
            return not self._is_aborted and not self.was_cut

    def _identified(self, identity: str, pid_at_login: int | None) -> None:
        pid, began, server_started, is_standby, database = identity.split(" ", 4)
        if is_standby == "t":
            raise psycopg.errors.ReadOnlySqlTransaction(
                "the handler's connection leads to a standby"
            )
        is_direct = int(pid) == pid_at_login
        same = (
            f"extract(epoch FROM backend_start) <= {began}"
            if is_direct
            else f"extract(epoch FROM xact_start) = {began}"
        )
        self._runs_on(
            Backend(
                int(pid),
                f"{same} AND extract(epoch FROM pg_postmaster_start_time()) = {server_started}",
                is_direct,
            )
        )
        if self.gives != "db" and database != self._server.database:
            raise WrongDatabase(
                f"the ORM uses the database {database!r}, but the queues are in {self._server.database!r}"
            )

    def _runs_on(self, backend: Backend) -> None:
        self._backend = backend
        if self._line is not None:
            self._line.is_ours, self._line.backend = False, backend

    def _ack(self, strict: bool) -> str:
        return "SELECT " + self._crew.recorder.ack_call(
            self._task.lease, [row[ID] for row in self._task.rows], strict
        )

    async def _acknowledge(self, in_first_transaction: bool = True) -> Outcome:
        """Acknowledge and commit. The ack follows the handler, so that not even a COMMIT in the handler acknowledges unfinished work.

        The release of the savepoint undoes a SET TRANSACTION READ ONLY, and fails in any other transaction.
        """
        release = [RELEASE_HANDLER] if self.has_savepoint and in_first_transaction else []
        if self._server.extension.is_router and not self._crew.settings.is_worker:
            # A router's ack commits at once, so it must not precede a COMMIT that may fail. A bare COMMIT would hide an aborted transaction.
            await self._commit_after([*release, "SELECT"])
            return ACK
        try:
            await self._commit_with_ack([*release, "SAVEPOINT qlog_ack"])
        except Exception as error:
            if sqlstate(error) in _NO_SAVEPOINT:
                raise RuntimeError(f"{ENDED_EARLY}: {error}") from error
            if sqlstate(error) not in (LEASE_LOST, ACK_REPEATED):
                raise
            # The handler may have settled a message itself. Other connections then still find it in the lease.
            if (
                sqlstate(error) == ACK_REPEATED
                or self._server.extension.is_router
                or not await self._crew.offload(self._is_still_leased)
            ):
                raise Blameless(str(error)) from error
            unguard = (
                [f"SET LOCAL {GUARD} = off"] if self._wants_guard else []
            )  # To the guard, a delete of the message is no ack.
            await self._commit_after(
                [
                    "ROLLBACK TO qlog_ack",
                    *unguard,
                    _SUSPEND_ROLE,
                    self._ack(strict=False),
                    _RESUME_ROLE,
                ]
            )
        return COMMITTED

    async def _commit_with_ack(self, before: list[str]) -> None:
        await self._commit_after([*before, _SUSPEND_ROLE, self._ack(strict=True), _RESUME_ROLE])

    def _is_still_leased(self) -> bool:
        with contextlib.closing(Link(self._server)) as link:
            try:
                link.text(
                    f"BEGIN; SET LOCAL lock_timeout = '1 s'; {self._ack(strict=True)}; ROLLBACK"
                )
            except Exception as error:
                if link.is_open and sqlstate(error) != LEASE_LOST:
                    raise
                return False
            return True
