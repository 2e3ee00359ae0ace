"""The transaction on job.db, which is a connection from the runner's pool for handlers.

Words used here:
- direct: connected without a pooler, so that the server's session is ours alone.
- guard: the setting qlog.require_ack. While it is on, a transaction that writes needs an ack to
  commit.
- fence: our refusal of a handler's statements once its transaction, and with it the guard, has
  ended.
- trace: our notes of what one handler has done on its connection.
- strict ack: one that raises an error unless the lease still holds all of its messages.
- orphan: a server process whose connection we have lost or cut, but which may still hold locks.
- full: the server has just refused a connection because it has too many.
"""

from __future__ import annotations

import contextlib
from typing import Any

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from ..rules.answers import ACK, Answer
from ..rules.errors import sqlstate
from ..time.clock import monotonic
from .connection import Connection, Trace, check_complete, is_stuck
from .pool import destroy
from .session import SessionChanges
from .socket import WatchedSocket
from .sql_text import GUARD
from .transaction import (
    HANDLER_SAVEPOINT,
    IDENTIFY,
    RELEASE_HANDLER,
    UNDO_ACK,
    Identity,
    Transaction,
)

_READ_ONLY = "25006"
_RESET_SESSION = ["RESET SESSION AUTHORIZATION", "RESET ROLE", "RESET ALL"]
_GUARD_SESSION = f"SET {GUARD} = on"


class JobDbTransaction(Transaction):
    """A direct connection is identified and guarded once, and then serves many jobs.

    Behind a pooler, each transaction may run in another session, so each does that anew.
    """

    gives = "db"
    handle: Connection  # None until begin() has a connection

    _is_clean = False  # The connection is as the next job expects it.
    _has_returned = False  # The handler has ended without an error.

    @property
    def _is_direct(self) -> bool:
        return self._process is not None and self._process.is_direct

    async def _execute(self, statements: list[str], is_tagged: bool = False) -> Any:
        """Run the runner's statements in one round trip, and return libpq's last result."""
        connection = self.handle
        connection.qlog_trace.is_fenced = False  # The fence is only for the handler.
        sql = "; ".join(statements)

        # The tag is a comment by which the watchdog finds the statement on the server.
        if is_tagged:
            sql = connection.qlog_socket.tagged(sql)
        return await self._tools.io.execute(connection, sql)

    async def _ask(self, statements: list[str], is_tagged: bool = False) -> str:
        """Like _execute(), but return the last value as text, whatever the connection's loaders."""
        result = await self._execute(statements, is_tagged)
        return bytes(result.get_value(0, 0)).decode(self._encoding(), "replace")

    def _encoding(self) -> str:
        encoding: str = self.handle.info.encoding
        return "utf-8" if encoding == "ascii" else encoding  # SQL_ASCII passes any bytes on.

    # The begin

    async def begin(self) -> None:
        """Take a connection from the pool or open one, and begin the handler's transaction."""
        turn = self._tools.pool.enter(self)
        if turn is not None:
            await self._tools.io.wait(turn)  # All connections are in use.
        self._check_not_aborted()  # The run may have given the call up during that wait.
        connection = self.handle = self._tools.pool.take() or await self._connect()
        trace = connection.qlog_trace = Trace()
        self._watch(connection.qlog_socket)

        # Only a direct connection that has served a job knows its server process.
        if connection.qlog_process is None:
            await self._begin_and_identify()
        else:
            await self._begin_again()
            self._note_process(connection.qlog_process)

        is_direct = self._is_direct
        trace.belongs_to_runner = self._is_atomic()

        # Behind a pooler the guard ends with the transaction, so the fence must take over.
        trace.is_fenced = self._wants_guard() and not is_direct

        # A pooler's session cannot be reset as a whole, so each change to it is noted.
        if self._undoes_settings() and not is_direct:
            trace.session = SessionChanges()

        # The watchdog asks this. Behind a pooler, the process is ours only during the transaction.
        connection.qlog_socket.knows_process = lambda: (
            is_direct or (trace.belongs_to_runner and not trace.has_ended_transaction)
        )

    def _is_atomic(self) -> bool:
        """Does the handler run inside the transaction of the ack?"""
        return True

    def _undoes_settings(self) -> bool:
        """Do the handler's settings and role end with its job?"""
        return True

    async def _connect(self) -> Connection:
        """Open a new connection for handlers."""
        tools = self._tools

        # The runner connects first, or this could take the server's last connection.
        await tools.connect_runner()
        addresses = await tools.io.offload(self._servers.addresses)
        connection: Connection
        try:
            connection, address = await self._servers.connect(addresses, tools.io.connect)
        except psycopg.Error:
            if self._servers.is_full():
                tools.pool.shrink()  # Make do with the connections that other handlers have.
            raise
        connection.qlog_socket = WatchedSocket(connection.fileno(), address)
        return connection

    def _opening(self, *first: str) -> list[str]:
        """Return the statements that begin a handler's transaction, with some that come first."""
        return ["BEGIN", *first, HANDLER_SAVEPOINT] if self.has_savepoint else ["BEGIN", *first]

    async def _identify_after(self, statements: list[str]) -> None:
        identity = Identity.parse(await self._ask([*statements, IDENTIFY], is_tagged=True))
        self._note_identity(identity, self.handle.pgconn.backend_pid)

    async def _begin_and_identify(self) -> None:
        """Begin on a connection that is new, or is behind a pooler."""
        guard = [f"SET LOCAL {GUARD} = on"] if self._wants_guard() else []
        await self._identify_after(self._opening(*guard))
        if not self._is_direct:
            return  # The next transaction may run in another session, so nothing is kept.
        self.handle.qlog_socket.knows_process = lambda: True
        if self._wants_guard():  # The session is ours, so the guard can outlast the transaction.
            await self._execute([_GUARD_SESSION, "COMMIT", *self._opening()])
        self.handle.qlog_process = self._process

    async def _begin_again(self) -> None:
        """Begin on a direct connection that has served a job before.

        That job's COMMIT may have begun a transaction ahead, to save a round trip. It is used if it
        suits this job.
        """
        begun_at, self.handle.qlog_begun_at = self.handle.qlog_begun_at, None
        if begun_at is None:
            await self._execute(self._opening(), is_tagged=True)
        # It is too old if this job's now() would lie before its push, or before the end of the job
        # that it follows. It also has a savepoint, which this job may have to do without.
        elif begun_at < self._ready_at or not self.has_savepoint:
            await self._execute(["ROLLBACK", *self._opening()], is_tagged=True)

    def is_lost(self, error: BaseException) -> bool:
        """Has begin() failed because no connection came, it broke, or it leads to a standby?"""
        if not isinstance(error, psycopg.Error):
            return False
        return self.handle is None or self.handle.closed or sqlstate(error) == _READ_ONLY

    # The commit

    async def commit(self) -> Answer:
        """Commit the handler's work, with the ack if possible.

        Return COMMITTED if the ack was part of it, or ACK if that is still to be sent.
        """
        self._has_returned = True
        check_complete(self.handle)
        trace = self.handle.qlog_trace
        if trace.rolled_back:
            raise RuntimeError("the handler rolled its transaction back")

        # The handler has ended the transaction itself. If it has committed, only the ack is left.
        if not self.handle.qlog_is_in_transaction():
            self._check_early_end()
            return ACK
        if not trace.committed:
            return await self._acknowledge()  # This is the usual case.

        # The handler has committed, and has begun another transaction.
        if await self._ask(["SHOW transaction_read_only"]) == "off":
            return await self._acknowledge(in_first_transaction=False)
        await self._commit_after([])  # A read-only transaction cannot take the ack.
        return ACK

    def _check_early_end(self) -> None:
        """The transaction is over. A cursor of another class can end it without being traced."""
        if not self.handle.qlog_trace.committed:
            raise RuntimeError("the handler ended its transaction, and may have rolled it back")

    async def _commit_with_ack(self, before: list[str]) -> None:
        """Acknowledge and commit, after the statements `before`.

        The base class switches back to the connection's first role for the ack, which costs the
        server more than the ack itself. So try without that, while no handler seems to change its
        role.
        """
        if not self._tools.handlers_take_roles and not self.handle.qlog_trace.has_run_set:
            try:
                return await self._commit_after([*before, self._ack(strict=True)])
            except psycopg.errors.InsufficientPrivilege:
                if self._has_sent_commit():
                    raise  # The COMMIT was refused, and not the ack.
                self._tools.handlers_take_roles = True  # Later jobs skip this try.
                before = [UNDO_ACK]  # Recover from the failed ack, and keep the handler's work.
        await super()._commit_with_ack(before)

    def _has_sent_commit(self) -> bool:
        return bool(self.handle.pgconn.transaction_status != TransactionStatus.INERROR)

    async def _commit_after(self, statements: list[str]) -> None:
        """Run the statements, commit, and clean the session for the next job, in one round trip."""
        if self._may_begin_ahead(statements):
            # The resets commit on their own, or the next job's rollback would undo them.
            begun_at = monotonic()
            ending = ["COMMIT AND CHAIN", *self._resets(), "COMMIT AND CHAIN", HANDLER_SAVEPOINT]
        else:
            begun_at = None
            ending = ["COMMIT", *self._resets(), *self._restores()]
        await self._execute([*statements, *ending])
        self.handle.qlog_begun_at = begun_at
        self._is_clean = True

    def _may_begin_ahead(self, statements: list[str]) -> bool:
        """Should the COMMIT's round trip begin the next job's transaction? That takes no snapshot.

        A chained transaction inherits READ ONLY and the isolation level. Only the release of the
        handler's savepoint among the statements shows that those are the defaults.
        """
        return (
            self.handle.qlog_process is not None  # The connection is direct.
            and RELEASE_HANDLER in statements
            # A job is waiting to use it.
            and (self._tools.pool.has_waiting() or self._tools.has_waiting_calls())
        )

    def _resets(self) -> list[str]:
        """Return the statements that make the session of a direct connection like new."""
        if not self._is_direct or not self._undoes_settings():
            return []
        return [*_RESET_SESSION, _GUARD_SESSION] if self._wants_guard() else _RESET_SESSION

    def _restores(self) -> list[str]:
        """Return the statements that undo just what the handler has set in a pooler's session."""
        session = self.handle.qlog_trace.session
        return session.restoring() if session is not None and session.has_changes() else []

    # The end

    def _leave_pool(self) -> None:
        self._tools.pool.leave(self)

    async def close(self) -> None:
        """Roll back what is left, and return the connection to the pool, or else close it."""
        if self.handle is not None:  # begin() may have failed before it had a connection.
            if not self._is_clean:
                await self._roll_back()

            # _unwatch() returns False if the connection was cut meanwhile.
            if self._unwatch() and self._is_reusable():
                self._put_back()
            else:
                self._discard()
        self._leave_pool()

    async def _roll_back(self) -> None:
        """Try to make the connection clean, unless the handler is still using it."""
        if self.handle.qlog_is_waiting or is_stuck(self.handle):
            return

        # A failure leaves _is_clean False, so the connection is closed. This includes the
        # cancellation of a task.
        with contextlib.suppress(BaseException):
            statements = self._resets()
            if self.handle.qlog_is_in_transaction():
                # The rollback does not undo the settings of a transaction that has committed.
                restores = self._restores() if self.handle.qlog_trace.committed else []
                statements = ["ROLLBACK", *statements, *restores]
            if statements:
                await self._execute(statements)
            self._is_clean = True

    def _has_proved_itself(self) -> bool:
        """A connection on which no transaction could begin is not tried again."""
        return self._process is not None

    def _is_reusable(self) -> bool:
        is_free = not self.handle.closed and not self.handle.qlog_is_locked()
        session = self.handle.qlog_trace.session
        if session is not None and session.has_unknown():
            return False  # Closing the connection makes the pooler discard that session.
        return self._is_clean and is_free and self._has_proved_itself()

    def _put_back(self) -> None:
        # Under asyncio, tasks of a failed handler may still be running, and using this connection.
        if self._tools.io.failures_leave_work and not self._has_returned:
            destroy(self.handle)  # A late statement would commit on its own, or with another job.
        else:
            self.handle.row_factory = tuple_row  # The handler may have set another.
            self._tools.pool.put(self.handle)

    def _discard(self) -> None:
        # If it broke without our doing, the idle connections are probably lost too.
        if self.handle.broken and not self._is_aborted:
            self._servers.losses += 1
        self._orphan_process()
        destroy(self.handle)
