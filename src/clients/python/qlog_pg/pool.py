"""The connections that handlers get as `db`, and the transactions on them."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import Future
from time import monotonic
from typing import Any, Union

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from .completion import (
    TracedAsyncConnection,
    TracedConnection,
    begin_trace,
    check_connection,
    is_stuck,
    trace_of,
)
from .line import Line
from .reports import sqlstate
from .server import Server
from .task import ACK, Outcome, Task, promise
from .transaction import GUARD, IDENTIFY, LEASE_LOST, RELEASE_HANDLER, Blameless, Host, Transaction

Connection = Union[TracedConnection, TracedAsyncConnection]

FRESH = 0.05  # For so many seconds, a transaction that was begun ahead waits for a job.
_RESET = ["RESET SESSION AUTHORIZATION", "RESET ROLE", "RESET ALL"]


def _value(result: Any) -> str:
    """Return a result's only value as it came, whatever the connection's loaders."""
    return bytes(result.get_value(0, 0)).decode(errors="replace")


def _destroy(connection: Connection) -> None:
    line = connection.qlog_line
    assert line is not None
    if connection.qlog_waits:
        line.cut()  # Another thread or task of the handler is still using it.
    else:
        connection.pgconn.finish()
    line.close()


class Pool:
    """Lets a bounded number of transactions in, in the order of their arrival."""

    def __init__(self, server: Server, size: int) -> None:
        self._server, self._size = server, size
        self.sees_roles = False  # Handlers take roles that may not acknowledge.
        self._limit = size  # lower while the server is full
        self._lock = threading.Lock()
        self._inside: set[object] = set()
        self._outside: dict[object, Future[None]] = {}
        self._idle: list[tuple[Connection, int]] = []  # with the server's losses at their last use
        self._is_closed = False

    def enter(self, guest: object) -> Future[None] | None:
        """Return a future if the guest must wait for its turn."""
        with self._lock:
            if len(self._inside) < self._limit:
                self._inside.add(guest)
                return None
            return self._outside.setdefault(guest, promise())

    def leave(self, guest: object) -> None:
        with self._lock:
            if guest in self._outside:
                self._outside.pop(guest).set_result(None)
            self._inside.discard(guest)
            self._admit()

    def _admit(self) -> None:
        while self._outside and len(self._inside) < self._limit:
            self._inside.add(first := next(iter(self._outside)))
            self._outside.pop(first).set_result(None)

    def has_waiting(self) -> bool:
        return bool(self._outside)

    def shrink(self) -> None:
        """The server has no room for a guest. Without a turn, it would never get a connection of the others."""
        with self._lock:
            self._limit = max(min(len(self._inside) - 1, self._limit), 1)

    def tidy(self) -> None:
        """Grow again, and end the transactions that no job has taken. This waits for no reply."""
        with self._lock:
            if not self._server.is_full():
                self._limit = self._size
                self._admit()
            for connection, _ in self._idle:
                if (
                    connection.qlog_begun_at is not None
                    and monotonic() > connection.qlog_begun_at + FRESH
                ):
                    connection.qlog_begun_at, connection.qlog_owes_reply = None, True
                    with contextlib.suppress(psycopg.Error):  # Its next user will find it broken.
                        connection.pgconn.send_query(b"ROLLBACK")

    def take(self) -> Connection | None:
        with self._lock:
            while self._idle:
                connection, losses = self._idle.pop()
                if losses == self._server.losses:
                    return connection
                _destroy(connection)
            return None

    def put(self, connection: Connection, was_lent: bool = False) -> None:
        with self._lock:
            is_spare = (
                was_lent and len(self._idle) + len(self._inside) >= self._size
            )  # A handler has opened another meanwhile.
            if self._is_closed or is_spare or self._server.is_starved():
                _destroy(connection)
            else:
                self._idle.append((connection, self._server.losses))

    def close_idle(self) -> bool:
        """Return whether there were any."""
        with self._lock:
            idle, self._idle = self._idle, []
        for connection, _ in idle:
            _destroy(connection)
        return bool(idle)

    def close(self) -> None:
        self._is_closed = True
        self.close_idle()


class PooledTransaction(Transaction):
    gives = "db"
    handle: Connection | None
    _is_clean = False
    _has_returned = False  # the handler, without an error
    _is_refused = (
        False  # by the trial ack. Any other failure to begin speaks against the connection.
    )

    def __init__(self, crew: Host, task: Task, pool: Pool) -> None:
        super().__init__(crew, task)
        self._pool = pool

    async def begin(self) -> None:
        if (turn := self._pool.enter(self)) is not None:
            await self._crew.wait(turn)
        self._watch(None)
        connection = self._pool.take() or await self._connect()
        self.handle, line = connection, connection.qlog_line
        assert line is not None
        self._watch(line)
        trace = begin_trace(connection)
        if connection.qlog_backend is None:
            await self._begin_and_identify(connection, line)
        else:
            # A job's now() must not lie before the push of its message, or before the job that it follows.
            begun_at, connection.qlog_begun_at = connection.qlog_begun_at, None
            if begun_at is None or begun_at < self._task.ready_at or not self.has_savepoint:
                await self._crew.execute(
                    connection,
                    line.tagged(
                        "; ".join(([] if begun_at is None else ["ROLLBACK"]) + self._opening())
                    ),
                )
            self._runs_on(connection.qlog_backend)
        is_direct, trace.is_guarded = self._is_direct, self._crew.settings.atomic
        trace.is_fenced = not is_direct and self._wants_guard
        line.knows_backend = lambda: (
            is_direct or (trace.is_guarded and not trace.committed and not trace.rolled_back)
        )

    def _opening(self, *statements: str) -> list[str]:
        return (
            ["BEGIN", *statements, "SAVEPOINT qlog_handler"]
            if self.has_savepoint
            else ["BEGIN", *statements]
        )

    async def _begin_and_identify(self, connection: Connection, line: Line) -> None:
        settings, first = self._crew.settings, []
        if self._wants_guard:
            first = [f"SET LOCAL {GUARD} = on"]
        elif settings.is_worker and not self._server.extension.is_router:
            # The trial fails if the message is no longer ours. A router's acks cannot be rolled back.
            first = [
                "SAVEPOINT trial",
                self._ack(strict=True),
                "ROLLBACK TO trial",
                "RELEASE trial",
            ]
        statements = [*self._opening(*first), IDENTIFY] if settings.atomic else [IDENTIFY]
        try:
            self._identified(
                _value(await self._crew.execute(connection, line.tagged("; ".join(statements)))),
                connection.pgconn.backend_pid,
            )
        except psycopg.Error as error:
            if sqlstate(error) == LEASE_LOST:
                self._is_refused = True
                raise Blameless(str(error)) from error
            raise
        if self._is_direct and not settings.is_worker:
            line.knows_backend = lambda: True
            if self._wants_guard:  # The session is ours, so the guard can outlast the transaction.
                await self._crew.execute(
                    connection, "; ".join([f"SET {GUARD} = on", "COMMIT", *self._opening()])
                )
            connection.qlog_backend = self._backend

    async def _connect(self) -> Connection:
        await self._crew.connect_runner()
        connection: Connection
        try:
            connection, address = await self._server.connect(
                await self._crew.offload(self._server.addresses), self._crew.connect
            )
        except psycopg.Error:
            if self._server.is_full():
                self._pool.shrink()
            raise
        connection.qlog_line = Line(connection.fileno(), address)
        return connection

    @property
    def _is_direct(self) -> bool:
        return self._backend is not None and self._backend.is_direct

    def is_lost(self, error: BaseException) -> bool:
        return isinstance(error, psycopg.Error) and (
            self.handle is None or self.handle.closed or sqlstate(error) == "25006"
        )

    def _resets(self, connection: Connection) -> list[str]:
        """Behind a pooler, a reset would also undo the pooler's own settings, so it needs a reason."""
        if self._crew.settings.is_worker or not (
            self._is_direct or trace_of(connection).changed_session
        ):
            return []
        return [*_RESET, f"SET {GUARD} = on"] if self._is_direct and self._wants_guard else _RESET

    async def commit(self) -> Outcome:
        connection = self.handle
        assert connection is not None
        self._has_returned = True
        status = connection.pgconn.transaction_status
        check_connection(connection, status, self._crew.settings.atomic)
        is_idle = status == TransactionStatus.IDLE
        if is_idle and not trace_of(connection).committed and not self._crew.settings.is_worker:
            raise RuntimeError(
                "the handler ended its transaction, and may have rolled it back"
            )  # through a cursor of another class
        if is_idle or not self._crew.settings.atomic:
            return ACK
        if not trace_of(connection).committed:
            return await self._acknowledge()
        if _value(await self._crew.execute(connection, "SHOW transaction_read_only")) == "off":
            return await self._acknowledge(in_first_transaction=False)
        await self._commit_after([])
        return ACK

    async def _commit_with_ack(self, before: list[str]) -> None:
        """Suspending a role costs the server more than the ack. So that is left out, until a handler's role has had an ack refused."""
        assert self.handle is not None
        if not self._pool.sees_roles and not trace_of(self.handle).changed_session:
            try:
                return await self._commit_after([*before, self._ack(strict=True)])
            except psycopg.errors.InsufficientPrivilege:
                if self.handle.pgconn.transaction_status != TransactionStatus.INERROR:
                    raise  # It was the COMMIT.
                self._pool.sees_roles, before = True, ["ROLLBACK TO qlog_ack"]
        await super()._commit_with_ack(before)

    async def _commit_after(self, statements: list[str]) -> None:
        """If other jobs are waiting, the same round trip begins the next transaction. That takes no snapshot yet."""
        connection = self.handle
        assert connection is not None
        ending, begun_at = ["COMMIT", *self._resets(connection)], None

        # A chain passes on READ ONLY and the isolation level. The release of the savepoint shows that those are the defaults.
        if (
            connection.qlog_backend is not None
            and RELEASE_HANDLER in statements
            and (self._pool.has_waiting() or self._crew.has_waiting())
        ):
            # The resets commit on their own, or the next job's rollback would undo them.
            ending, begun_at = (
                ["COMMIT AND CHAIN", *ending[1:], "COMMIT AND CHAIN", "SAVEPOINT qlog_handler"],
                monotonic(),
            )
        await self._crew.execute(connection, "; ".join([*statements, *ending]))
        connection.qlog_begun_at = begun_at
        self._is_clean = True

    def _let_go(self) -> None:
        self._pool.leave(self)

    async def close(self) -> None:
        if (connection := self.handle) is not None:
            if (
                not self._is_clean
                and not connection.qlog_waits
                and not is_stuck(connection, connection.pgconn.transaction_status)
            ):
                with contextlib.suppress(BaseException):  # also the cancellation of a task
                    is_open = connection.pgconn.transaction_status != TransactionStatus.IDLE
                    if statements := (["ROLLBACK"] if is_open else []) + self._resets(connection):
                        await self._crew.execute(connection, "; ".join(statements))
                    self._is_clean = True
            has_begun = self._backend is not None or self._is_refused
            if (
                self._unwatch()
                and self._is_clean
                and has_begun
                and not connection.closed
                and not connection.lock.locked()
            ):
                if self._crew.settings.is_worker:
                    self._pool.put(connection)
                elif self._crew.failures_leave_work and not self._has_returned:
                    _destroy(
                        connection
                    )  # A late statement would commit on its own, or with another job.
                else:
                    connection.row_factory = tuple_row
                    self._pool.put(connection)
            else:
                self._server.losses += connection.broken and not self._is_aborted
                self._orphan()
                _destroy(connection)
        self._pool.leave(self)
