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
from typing import Any, Callable

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from ..rules.answers import ACK, Answer
from ..rules.errors import sqlstate
from ..time.clock import monotonic
from .connection import Connection, LazyBegin, Trace, check_complete, is_stuck
from .driver import open_blocks
from .pool import destroy
from .session import SessionChanges
from .socket import WatchedSocket
from .sql_text import ENDED_EARLY, GUARD
from .transaction import (
    HANDLER_SAVEPOINT,
    IDENTIFY,
    LEFT_OPEN,
    RELEASE_HANDLER,
    UNDO_ACK,
    Identity,
    Transaction,
)

_READ_ONLY = "25006"
_RESET_SESSION = ["RESET SESSION AUTHORIZATION", "RESET ROLE", "RESET ALL"]
_GUARD_SESSION = f"SET {GUARD} = on"
_UNGUARD_SESSION = f"SET {GUARD} = off"
_GUARD_TRANSACTION = f"SET LOCAL {GUARD} = on"


class JobDbTransaction(Transaction):
    """A direct connection is identified and guarded once, and then serves many jobs.

    Behind a pooler, each transaction may run in another session, so each does that anew.
    """

    gives = "db"
    handle: Connection  # None until begin() has a connection

    _is_clean = False  # The connection is as the next job expects it.
    _has_returned = False  # The handler has ended without an error.
    _has_own_level = False  # The handler has chosen the isolation level.

    @property
    def _is_direct(self) -> bool:
        return self._process is not None and self._process.is_direct

    async def _execute(self, statements: list[str], is_tagged: bool = False) -> Any:
        """Run the runner's statements in one round trip, and return libpq's last result."""
        connection = self.handle

        # The fence refuses statements after the end of the transaction. It is meant for the
        # handler, which is not running now, and must not stop the runner's own statements.
        trace = connection.qlog_trace
        trace.is_fenced = False
        trace.ending = trace.lazy_begin = None
        sql = "; ".join(statements)

        # The tag is a comment by which the watchdog finds the statement on the server.
        if is_tagged:
            sql = connection.qlog_socket.tagged(sql)
        return await self._tools.io.execute(connection, sql)

    async def _ask(self, statements: list[str], is_tagged: bool = False) -> str:
        """Like _execute(), but return the last value as text, whatever the connection's loaders."""
        return self._text_of(await self._execute(statements, is_tagged))

    def _text_of(self, result: Any) -> str:
        return bytes(result.get_value(0, 0)).decode(self._encoding(), "replace")

    def _encoding(self) -> str:
        encoding: str = self.handle.info.encoding
        return "utf-8" if encoding == "ascii" else encoding  # SQL_ASCII passes any bytes on.

    # The begin

    async def begin(self) -> None:
        """Take a connection from the pool or open one, and begin the handler's transaction."""
        # The pool limits how many transactions hold a connection. At the limit, enter() returns a
        # future that completes when this transaction may have a connection.
        turn = self._tools.pool.enter(self)
        if turn is not None:
            await self._tools.io.wait(turn)

        # abort() may have been called during that wait, by a time limit or a shutdown.
        self._check_not_aborted()
        connection = self.handle = self._tools.pool.take() or await self._connect()
        connection.qlog_trace = Trace(self._rows)
        self._watch(connection.qlog_socket)
        if not self.is_atomic:
            return await self._begin_autocommit()

        # qlog_process is set only on a direct connection (one without a pooler) that has served a
        # job. Any other connection must first ask which server process it talks to.
        if connection.qlog_process is None:
            await self._begin_and_identify()
        elif self.may_begin_lazily and self._is_known_idle():
            self._note_process(connection.qlog_process)
            return self._begin_lazily()
        else:
            await self._begin_again()
            self._note_process(connection.qlog_process)
        self._hand_over()

    def _hand_over(self) -> None:
        """Make the connection watch what the handler does in the runner's transaction."""
        connection, is_direct = self.handle, self._is_direct
        trace = connection.qlog_trace
        trace.belongs_to_runner = True
        trace.begin_at_level = self._begin_at_level

        # The guard (qlog.require_ack) makes the server refuse a commit without an ack. Behind a
        # pooler it ends with the transaction, so we refuse all later statements: the fence.
        trace.is_fenced = self._wants_guard() and not is_direct

        # A pooler's session cannot be reset as a whole, so each change to it is noted.
        if self._undoes_settings() and not is_direct:
            trace.session = SessionChanges()

        # The watchdog asks whether it may look for the handler's statements by the pid. Behind a
        # pooler, that server process is ours only while the runner's transaction lasts.
        connection.qlog_socket.knows_process = lambda: (
            is_direct or (trace.lazy_begin is None and not trace.has_ended_transaction)
        )

    def _is_known_idle(self) -> bool:
        """Is no transaction begun ahead, and no sign there that the server has closed it?"""
        connection = self.handle
        return not connection.qlog_is_in_transaction() and not connection.qlog_socket.has_input()

    def _lazy_opening(self) -> list[str]:
        """The session may lack the guard, after a part with atomic=False or behind a pooler."""
        return self._opening(_GUARD_TRANSACTION) if self._wants_guard() else self._opening()

    def _begin_lazily(self) -> None:
        """Let the transaction begin with the handler's first statement, if there will be one."""
        self._hand_over()
        self._precede_first_statement(self._lazy_opening())
        self.handle.qlog_trace.is_fenced = self._wants_guard()

    def _begin_at_level(self, level: str) -> None:
        """The handler's first statement sets the isolation level, so begin again with that level.

        Below our savepoint, the server takes the statement only if it changes nothing.
        """
        self._has_own_level = True
        _, *after_begin = self._lazy_opening()
        undo = ["ROLLBACK"] if self._has_begun else []
        self._precede_first_statement([*undo, f"BEGIN ISOLATION LEVEL {level}", *after_begin])

    def _precede_first_statement(self, opening: list[str]) -> None:
        trace, is_direct = self.handle.qlog_trace, self._is_direct

        def note_begun(result: Any) -> None:
            if not is_direct:
                identity = Identity.parse(self._text_of(result))
                self._note_identity(identity, self.handle.pgconn.backend_pid)
            trace.lazy_begin = None

        statements = opening if is_direct else [*opening, IDENTIFY]
        trace.lazy_begin = LazyBegin("; ".join(statements), note_begun)

    @property
    def _has_begun(self) -> bool:
        return self.handle.qlog_trace.lazy_begin is None

    async def _begin_autocommit(self) -> None:
        """Prepare the connection for a handler with atomic=False."""
        connection = self.handle
        statements = []
        if connection.qlog_begun_at is not None:  # An earlier job has begun a transaction ahead.
            connection.qlog_begun_at = None
            statements.append("ROLLBACK")
        if connection.qlog_process is None:
            await self._identify_after([])
        else:
            self._note_process(connection.qlog_process)

        # Behind a pooler, each statement may run in another session, which is not ours to change.
        is_direct = self._is_direct
        connection.qlog_socket.knows_process = lambda: is_direct
        if is_direct and self._wants_guard():
            statements.append(_UNGUARD_SESSION)  # close() puts the guard back.
            connection.qlog_process = self._process
        if statements:
            await self._execute(statements)

    def _undoes_settings(self) -> bool:
        """Do the handler's settings and role end with its job?"""
        return True

    async def _connect(self) -> Connection:
        """Open a new connection for handlers."""
        tools = self._tools

        # First make sure that the runner has a connection to renew its leases. Otherwise the
        # handler's connection could be the last one that the server allows.
        await tools.connect_runner()
        addresses = await tools.io.offload(self._servers.addresses)
        connection: Connection
        try:
            connection, address = await self._servers.connect(addresses, tools.io.connect)
        except psycopg.Error:
            # The server has too many connections. Lower the pool's limit, so that the next try
            # waits for another handler's connection instead of opening a new one.
            if self._servers.is_full():
                tools.pool.shrink()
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
        """Begin, and ask which server process runs the transaction.

        This is for a connection that is new, or is behind a pooler. The guard (qlog.require_ack)
        makes the server refuse to commit the handler's writes without an ack.
        """
        guard = [_GUARD_TRANSACTION] if self._wants_guard() else []
        await self._identify_after(self._opening(*guard))

        # Behind a pooler, the next transaction may run in another session. So neither the process
        # nor the guard is kept for it.
        if not self._is_direct:
            return

        # Without a pooler the process never changes, so the watchdog may rely on its pid.
        self.handle.qlog_socket.knows_process = lambda: True

        # Set the guard for the whole session, so that it outlasts a COMMIT or ROLLBACK of the
        # handler. A rollback would undo an uncommitted SET, so commit it and begin again.
        if self._wants_guard():
            await self._execute([_GUARD_SESSION, "COMMIT", *self._opening()])
        self.handle.qlog_process = self._process

    async def _begin_again(self) -> None:
        """Begin on a connection without a pooler that has served a job before.

        To save a round trip, the earlier job's COMMIT may have begun a transaction for this job, at
        the time begun_at. If that transaction suits this job, nothing needs to be sent.
        """
        begun_at, self.handle.qlog_begun_at = self.handle.qlog_begun_at, None
        if begun_at is None:
            await self._execute(self._opening(), is_tagged=True)
        # Replace the open transaction in two cases. If it began before _ready_at, its now() could
        # lie before this job's push, or before the end of the preceding job with the same key. And
        # it has the handler's savepoint, which is unwanted if has_savepoint is False.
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
        if not self.is_atomic:
            if self.handle.pgconn.transaction_status == TransactionStatus.INTRANS:
                raise RuntimeError(LEFT_OPEN)
            return ACK
        trace = self.handle.qlog_trace
        if trace.rolled_back:
            raise RuntimeError("the handler rolled its transaction back")

        # The handler has ended the transaction itself. In a Runner, _check_early_end() raises
        # unless we saw a COMMIT. The work is then committed, and only the ack is left.
        if not self.handle.qlog_is_in_transaction() and self._has_begun:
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

    async def _commit_with_ack(self, before: list[str], ack: str) -> None:
        """Run the statements `before`, which end with the ack's savepoint, then ack and commit.

        For the ack, the base class switches to the role that the connection had before the handler
        ran. That costs the server more than the ack itself. So first try without the switch, unless
        this handler has run a SET, or an earlier handler's role had an ack refused.
        """
        if not self._tools.handlers_take_roles and not self.handle.qlog_trace.has_run_set:
            try:
                return await self._commit_after([*before, ack])
            except psycopg.errors.InsufficientPrivilege:
                if self._has_sent_commit():
                    raise  # The COMMIT was refused, and not the ack.
                self._tools.handlers_take_roles = True  # Later jobs skip this try.
                before = [UNDO_ACK]  # Recover from the failed ack, and keep the handler's work.
        await super()._commit_with_ack(before, ack)

    def _has_sent_commit(self) -> bool:
        return bool(self.handle.pgconn.transaction_status != TransactionStatus.INERROR)

    async def _commit_after(self, statements: list[str]) -> None:
        """Run the statements, commit, and clean the session for the next job, in one round trip.

        If a job is waiting, the same round trip may begin its transaction. qlog_begun_at then tells
        _begin_again() that a transaction is open, and since when.
        """
        if self.handle.qlog_trace.lazy_begin is not None:
            statements = [*self._lazy_opening(), *statements]
        if self._may_begin_ahead(statements):
            # The first COMMIT AND CHAIN commits this job. The second commits the resets, which a
            # rollback of the next job would otherwise undo, and begins that job's transaction.
            begun_at = monotonic()
            ending = [
                "COMMIT AND CHAIN",
                *self._direct_session_resets(),
                "COMMIT AND CHAIN",
                HANDLER_SAVEPOINT,
            ]
        else:
            begun_at = None
            ending = ["COMMIT", *self._direct_session_resets(), *self._pooler_session_restores()]
        await self._execute([*statements, *ending])
        self.handle.qlog_begun_at = begun_at
        self._is_clean = True

    def _may_begin_ahead(self, statements: list[str]) -> bool:
        """Should the round trip of this job's COMMIT also begin the next job's transaction?

        Beginning early takes no snapshot, so the next job still sees fresh data. But COMMIT AND
        CHAIN passes on READ ONLY and the isolation level. Below our savepoint, a handler cannot
        change the level, and RELEASE_HANDLER undoes READ ONLY. So only if `statements`, which
        precede the COMMIT, contain that release are both known to be the defaults.
        """
        return (
            self.handle.qlog_process is not None  # The connection is direct.
            and RELEASE_HANDLER in statements
            and not self._has_own_level
            and not self.is_kept
            # A step or a job is about to use it.
            and (
                self.expects_next_step
                or self._tools.pool.has_waiting()
                or self._tools.has_waiting_calls()
            )
        )

    def _direct_session_resets(self) -> list[str]:
        """Return the statements that make the session of a direct connection like new."""
        if not self._is_direct or not self._undoes_settings():
            return []
        return [*_RESET_SESSION, _GUARD_SESSION] if self._wants_guard() else _RESET_SESSION

    def _pooler_session_restores(self) -> list[str]:
        """Return the statements that undo just what the handler has set in a pooler's session."""
        session = self.handle.qlog_trace.session
        return session.restoring() if session is not None and session.has_changes() else []

    # The parts of a job with steps

    async def commit_part(self, statement: str | None) -> None:
        if not self.is_atomic:
            await self.commit()
            return
        check_complete(self.handle)
        if self._has_begun:
            is_open = self.handle.qlog_is_in_transaction()
            if self.handle.qlog_trace.has_ended_transaction or not is_open:
                raise RuntimeError(ENDED_EARLY)
            if statement is None:
                await self._commit_after([])
            else:
                await self._commit_part_with(statement)
        elif statement is not None and self.is_kept:
            await self._commit_part_with(statement)
        elif statement is not None:
            # The handler has never seen this connection, so there is nothing to guard or to reset.
            await self._execute([statement])
            self._is_clean = True
        self._has_returned = not self.is_kept

    async def roll_back_part(self) -> None:
        if self._has_begun:
            await self._roll_back()
            if not self._is_clean:
                raise RuntimeError("the step could not be rolled back")

    async def carry_on(self, is_atomic: bool) -> None:
        self._check_not_aborted()
        session = self.handle.qlog_trace.session
        if session is not None and session.has_unknown():
            # The pooler must discard that session, so close() has to end this connection.
            raise RuntimeError(
                "the handler changed a setting of a pooler's session that cannot be put back; "
                "use SET LOCAL, or ask for job.db only inside steps"
            )
        self.is_atomic = is_atomic
        self._is_clean = self._has_returned = False
        self.handle.qlog_trace = Trace(self._rows)
        self.handle.qlog_trace.check_origin = self._check_origin
        if is_atomic:
            self._begin_lazily()
        else:
            await self._begin_autocommit()

    def is_in_own_block(self) -> bool:
        connection = self.handle
        has_begun_one = not self.is_atomic and connection.qlog_is_in_transaction()
        return has_begun_one or open_blocks(connection) > 0

    def watch_origins(self, check: Callable[[], None]) -> None:
        self._check_origin = self.handle.qlog_trace.check_origin = check

    def refuse(self, error: BaseException) -> None:
        self.handle.qlog_trace.ending = error

    # The end

    def _libpq_error(self) -> str:
        return str(self.handle.info.error_message).strip() if self.handle.broken else ""

    async def _probe(self) -> BaseException | None:
        if not self.handle.closed and not self.handle.qlog_is_locked():
            try:
                await self._execute(["SELECT"])
            except psycopg.Error as error:
                return error
        return None

    def _leave_pool(self) -> None:
        self._tools.pool.leave(self)

    async def close(self) -> None:
        """Roll back what is left, and return the connection to the pool, or else close it."""
        if self.handle is not None:  # begin() may have failed before it had a connection.
            self.handle.qlog_trace.check_origin = self.handle.qlog_trace.begin_at_level = None

            # _is_clean is True once a commit or a rollback has also reset the session.
            if not self._is_clean:
                await self._roll_back()

            # _unwatch() returns False if the transaction was aborted or its socket was shut down.
            if self._unwatch() and self._is_reusable():
                self._put_back()
            else:
                self._discard()
        self._leave_pool()

    async def _roll_back(self) -> None:
        """Roll back and undo the handler's settings. On success, set _is_clean."""
        # No statement can be sent while one of the handler's is still running or is half read.
        # _is_clean stays False, so close() discards the connection.
        if self.handle.qlog_is_waiting or is_stuck(self.handle):
            return

        # Any failure has the same effect. BaseException covers the cancellation of a task too.
        with contextlib.suppress(BaseException):
            statements = self._direct_session_resets()
            if self.handle.qlog_is_in_transaction():
                # ROLLBACK undoes the settings of the open transaction. Only if the handler has
                # committed an earlier transaction must settings be put back by statements.
                restores = (
                    self._pooler_session_restores() if self.handle.qlog_trace.committed else []
                )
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
            self.handle.qlog_trace.job = None
            self._tools.pool.put(self.handle)

    def _discard(self) -> None:
        # If it broke without our doing, the idle connections are probably lost too.
        if self.handle.broken and not self._is_aborted:
            self._servers.losses += 1
        self._orphan_process()
        destroy(self.handle)
