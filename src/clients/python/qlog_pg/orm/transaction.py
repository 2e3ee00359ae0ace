"""What the transactions of Django and SQLAlchemy share.

The ack runs on the ORM's own connection, whose driver may be psycopg, psycopg2 or asyncpg.

Words used here:
- guard: the setting qlog.require_ack. While it is on, a transaction that writes needs an ack to
  commit.
- fence: our refusal of a handler's statements once its transaction, and with it the guard, has
  ended.
- hook: a function that the application has asked its ORM to call after the commit.
- direct: connected without a pooler, so that the server's session is ours alone.
- orphan: a server process whose connection we have lost or cut, but which may still hold locks.
"""

from __future__ import annotations

import contextlib
from typing import Any, Callable, Iterator, TypeVar

from psycopg.pq import TransactionStatus

from ..db.socket import WatchedSocket
from ..db.sql_text import ENDED_EARLY, GUARD, GUARD_OFF, after_transaction, isolation_set_by
from ..db.transaction import HANDLER_SAVEPOINT, IDENTIFY, RELEASE_HANDLER, Identity, Transaction
from ..rules.answers import ACK, COMMITTED, Answer
from ..rules.errors import WrongDatabase

T = TypeVar("T")

_UNGUARD_SESSION = f"RESET {GUARD}"


class HookWrites:
    """Lets the hooks that follow a commit write, even if their role has the guard.

    The guard is taken off for each transaction of theirs, as the session may be a pooler's.
    """

    def __init__(self) -> None:
        self._is_guarded: bool | None = None

    def is_guarded(self, dbapi: Any) -> bool:
        """Ask the server, but only once. SHOW takes no snapshot, which a hook might mind."""
        if self._is_guarded is None:
            with contextlib.closing(dbapi.cursor()) as cursor:
                cursor.execute(f"SHOW {GUARD}")
                self._is_guarded = cursor.fetchone()[0] == "on"
        return self._is_guarded

    @staticmethod
    def unguard_transaction(dbapi: Any) -> None:
        with contextlib.closing(dbapi.cursor()) as cursor:
            cursor.execute(GUARD_OFF)


class OrmTransaction(Transaction):
    """Its steps are plain functions, as SQLAlchemy runs those on asynchronous drivers too.

    On a direct connection, the guard is set for the session, and taken off before the application
    gets the connection back. Behind a pooler it ends with the transaction. The connection is then
    *fenced*: no statement of the handler may end the transaction, or follow its end.
    """

    _driver: Any = None  # the driver's connection
    _dbapi: Any = None  # the same, or SQLAlchemy's blocking wrapper of it
    _pid_at_login: int | None = None
    _guards_session = False
    _is_fenced = False
    _has_hit_fence = False
    _is_committing = False
    _is_last_part = False  # The next COMMIT ends the job, and not a step.
    _has_begun = True  # It is False while a part of a job with steps has sent no statement.
    _is_untouched = False  # The transaction has begun, but has had no statement of the handler.
    _ending: BaseException | None = None  # Each statement of the handler raises this.

    # What each ORM does in its own way

    async def _run_step(self, step: Callable[[], T]) -> T:
        """Call a function that uses the ORM's blocking interface."""
        return step()

    def _send(self, sql: str) -> Any:
        """Run a statement in the ORM's transaction, and return its first value, if it has one."""
        raise NotImplementedError

    def _unguard_each_transaction(self) -> None:
        """Until _close(), turn the guard off in each transaction of the handler."""
        raise NotImplementedError

    def _finish_autocommit(self) -> None:
        """A handler with atomic=False has returned. Commit what is left, or raise an error."""
        raise NotImplementedError

    def _prepare_commit(self) -> None:
        """Write what the ORM still holds. Raise an error if it has given up the transaction."""
        raise NotImplementedError

    def _commit(self) -> None:
        """Commit, call _note_commit(), and run the application's hooks."""
        raise NotImplementedError

    def _roll_back_part(self) -> None:
        raise NotImplementedError

    def _watch_statements(self) -> None:
        """Until _close(), call _before_statement() before each statement. This may be repeated."""
        raise NotImplementedError

    def _carry_on(self) -> None:
        """Begin the ORM's next transaction if is_atomic, but send nothing to the server."""
        raise NotImplementedError

    def _close(self) -> None:
        raise NotImplementedError

    # The driver

    @property
    def _has_libpq(self) -> bool:
        return hasattr(self._driver, "fileno") and hasattr(self._driver, "info")

    def _status(self) -> int | None:
        """Return libpq's TransactionStatus, or None if it is closed or the driver does not tell."""
        with contextlib.suppress(Exception):
            return int(self._driver.info.transaction_status)
        return None

    @contextlib.contextmanager
    def _without_preparing(self) -> Iterator[None]:
        """Inside this block, keep psycopg 3 from preparing statements.

        Preparing ours gains nothing, as each is used once. And one text may hold several
        statements, which the server cannot prepare.
        """
        threshold = getattr(self._driver, "prepare_threshold", None)
        if threshold is None:  # The driver is not psycopg 3, or prepares nothing anyway.
            yield
            return
        self._driver.prepare_threshold = None
        try:
            yield
        finally:
            self._driver.prepare_threshold = threshold

    def _execute(self, sql: str) -> Any:
        with self._without_preparing():
            return self._send(sql)

    def _execute_and_commit(self, sql: str) -> Any:
        """Run a statement directly on the driver, commit, and return the first row or None.

        Call this only while the ORM has no transaction.
        """
        dbapi = self._dbapi

        # Autocommit saves the round trips of BEGIN and COMMIT, but drivers allow the switch only
        # outside a transaction. In autocommit mode, commit() below does nothing.
        switches_autocommit = self._status() == TransactionStatus.IDLE and not dbapi.autocommit
        if switches_autocommit:
            dbapi.autocommit = True
        with self._without_preparing(), contextlib.closing(dbapi.cursor()) as cursor:
            cursor.execute(sql)
            row = cursor.fetchone() if cursor.description else None
        dbapi.commit()
        if switches_autocommit:
            dbapi.autocommit = False
        return row

    def _tagged(self, sql: str) -> str:
        return sql if self._socket is None else self._socket.tagged(sql)

    # The begin

    def _adopt(self, driver: Any, dbapi: Any) -> None:
        """Let the watchdog see the ORM's connection, and set the guard for its session if we may.

        The guard is qlog.require_ack. Call this before the ORM begins. `driver` is the driver's
        connection, and `dbapi` is the same, or SQLAlchemy's blocking wrapper of it.
        """
        self._driver = driver
        self._dbapi = dbapi

        # psycopg and psycopg2 show their socket, so the watchdog can watch and cut it.
        if self._has_libpq:
            watched = WatchedSocket(driver.fileno())
            watched.is_active = lambda: self._status() == TransactionStatus.ACTIVE

            # The handler stays inside our transaction, so its pid holds even behind a pooler.
            watched.knows_process = lambda: True
            self._watch(watched)
            self._pid_at_login = driver.info.backend_pid
        else:
            self._watch(None)
            if hasattr(driver, "get_server_pid"):  # asyncpg
                self._pid_at_login = driver.get_server_pid()

        # A pooler's session serves other clients too, so it must not keep the guard beyond a
        # transaction. features.is_direct says that the runner's own connection has no pooler.
        # _guard_session() checks the same for this connection, by comparing the pids.
        may_be_direct = self._pid_at_login is not None and self._servers.features.is_direct
        if self.is_atomic and self._wants_guard() and may_be_direct:
            self._guard_session()

    def _guard_session(self) -> None:
        """Behind a pooler the pids differ. The session is then not ours, and stays as it is."""
        guard = f"""SELECT set_config('{GUARD}', 'on', false)
                    WHERE pg_backend_pid() = {self._pid_at_login}"""
        self._guards_session = self._execute_and_commit(self._tagged(guard)) is not None

    def _unguard_session(self) -> None:
        """Call this after a rollback. If it fails, _guards_session stays True."""
        if self._guards_session:
            with contextlib.suppress(Exception):
                self._execute_and_commit(_UNGUARD_SESSION)
                self._guards_session = False

    def _prepare_for_handler(self) -> None:
        """Set up the transaction that the ORM has just begun.

        Ask where it runs, turn on the guard (qlog.require_ack), and make the handler's savepoint.
        """
        # The guard is a second column of IDENTIFY's SELECT, to save a round trip. _tagged() adds
        # the comment by which the watchdog finds the statement.
        guard = f", set_config('{GUARD}', 'on', true)" if self._wants_guard() else ""
        self._check_identity(self._execute(self._tagged(IDENTIFY + guard)))

        if self._socket is not None:
            self._socket.knows_process = lambda: True  # even after a part with atomic=False

        # An ORM's handler always gets the savepoint, even if handlers on job.db do without. Its
        # release before the ack fails if the handler has ended the transaction.
        self.has_savepoint = True
        self._execute(HANDLER_SAVEPOINT)

        # If the guard is set only for this transaction, a COMMIT of the handler would turn it off.
        # _is_fenced then makes _check_fence() refuse such statements.
        self._is_fenced = self._wants_guard() and not self._guards_session
        self._is_untouched = True

    def _prepare_for_autocommit(self) -> None:
        """Set the connection up for a handler with atomic=False. Its role may have the guard on."""
        ask = f"{IDENTIFY}, current_setting('{GUARD}', true)"
        identity, guard = self._execute_and_commit(self._tagged(ask))
        self._check_identity(identity)

        # Behind a pooler, each statement may run in another session, which is not ours to change.
        is_direct = self._process is not None and self._process.is_direct
        if self._socket is not None:
            self._socket.knows_process = lambda: is_direct
        if guard == "on" and is_direct:
            self._guards_session = True  # So it is reset before the connection is given back.
            self._execute_and_commit(f"SET {GUARD} = off")
        elif guard == "on":
            self._unguard_each_transaction()

    def _check_identity(self, text: str) -> None:
        """Take the result of IDENTIFY. The ack must run in the database that has the queue."""
        identity = Identity.parse(text)
        self._note_identity(identity, self._pid_at_login)
        if identity.database != self._servers.features.database:
            raise WrongDatabase(
                f"the ORM uses the database {identity.database!r}, "
                f"but the queues are in {self._servers.features.database!r}"
            )

    def _begin_late(self) -> None:
        """Set up a part's transaction, unless that is done. The driver sends the BEGIN."""
        if not self._has_begun:
            self._has_begun = True
            self._prepare_for_handler()

    def _before_statement(self, sql: object) -> None:
        if self._ending is not None:
            raise self._ending
        if self._check_origin is not None:
            self._check_origin()
        if self._is_untouched or not self._has_begun:
            self._before_first_statement(sql)
        self._check_fence(sql)

    def _before_first_statement(self, sql: object) -> None:
        """If this statement sets the isolation level, set up a transaction with that level.

        After our own statements, the server takes it only if it changes nothing.
        """
        self._is_untouched = False
        level = isolation_set_by(sql) if isinstance(sql, str) else None
        if level is not None and self._wants_guard():
            had_begun, self._has_begun = self._has_begun, True
            self._is_fenced = False
            if had_begun:
                # The handler may have written past the ORM. A ROLLBACK would lose that silently,
                # whereas the guard refuses this.
                self._execute("COMMIT AND CHAIN")
            self._execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
            self._prepare_for_handler()
        self._begin_late()
        self._is_untouched = False

    def _check_fence(self, sql: object) -> None:
        """Refuse a handler's statement that would end the job's transaction, or follow its end.

        _is_fenced is True if qlog.require_ack is set only
        for the transaction, so that later writes could commit without an ack.
        """
        if not self._is_fenced:
            return
        has_ended = self._status() == TransactionStatus.IDLE

        # after_transaction() returns None unless the text has a COMMIT or ROLLBACK.
        if has_ended or after_transaction(str(sql)) is not None:
            # This makes commit() fail the job, even if the handler catches the error.
            self._has_hit_fence = True
            raise RuntimeError(ENDED_EARLY)

    def is_lost(self, error: BaseException) -> bool:
        """Each ORM and driver has its own errors. So any counts that came before the identity."""
        return isinstance(error, Exception) and self._process is None and not self._is_aborted

    def is_ended_by_server(self) -> bool:
        if not self.is_atomic:
            return False  # The handler may never use this connection, or may close it itself.
        if self.is_ready and hasattr(self._driver, "is_closed"):  # asyncpg hides its socket.
            return bool(self._driver.is_closed()) and not (self._is_closed or self._is_aborted)
        return super().is_ended_by_server()

    # The parts of a job with steps

    async def commit_part(self, statement: str | None) -> None:
        if not self.is_atomic:
            await self.commit()
            return
        await self._run_step(lambda: self._take_over(has_statement=statement is not None))
        if statement is not None:
            await self._commit_part_with(statement)
            return

        # The release fails if the handler has ended the transaction.
        release = [RELEASE_HANDLER] if self._has_begun else []
        self._has_begun = True  # The statements of hooks must not begin one.
        await self._commit_after(release, keeps_guard=True)

    async def roll_back_part(self) -> None:
        self._is_fenced = self._is_untouched = False
        self._has_begun = True  # The ORM's own statements must not begin a transaction.
        await self._run_step(self._roll_back_part)

    async def carry_on(self, is_atomic: bool) -> None:
        """From here on, the guard is set for each transaction, and the connection is fenced."""

        def carry_on() -> None:
            self._unguard_session()
            if self._guards_session:
                raise RuntimeError("the connection broke at the end of a step")
            self.is_atomic = is_atomic
            self._is_committing = self._has_hit_fence = False
            self._watch_statements()
            self._carry_on()
            self._has_begun = not is_atomic
            if not is_atomic:
                self._prepare_for_autocommit()

        self._check_not_aborted()
        await self._run_step(carry_on)

    def watch_origins(self, check: Callable[[], None]) -> None:
        self._check_origin = check
        self._watch_statements()

    def refuse(self, error: BaseException) -> None:
        self._ending = error
        self._watch_statements()

    # The end

    async def commit(self) -> Answer:
        """Commit with the ack, unless the handler has spoiled the transaction."""
        if not self.is_atomic:
            await self._run_step(self._finish_autocommit)
            return ACK
        await self._run_step(self._take_over)
        self._is_last_part = True
        return await self._acknowledge()

    def _note_commit(self) -> None:
        """The job is done before its hooks run, which may fail or outlast its time limit."""
        if self._is_last_part and self.on_done is not None:
            self.on_done(ACK if self._acks_after_commit() else COMMITTED)

    def _take_over(self, has_statement: bool = True) -> None:
        """Get the transaction ready for the runner's statement, if any, and for the commit."""
        if self._status() == TransactionStatus.INERROR:
            raise RuntimeError("the handler caught an SQL error, which aborted its transaction")

        # Let the ORM write what it still holds, or raise if it has given the transaction up.
        self._prepare_commit()

        # The handler may have begun by going past the ORM, as with Django's cursor.copy().
        if has_statement or self._status() == TransactionStatus.INTRANS:
            self._begin_late()

        # _check_fence() has refused a statement that ended the transaction or followed its end, and
        # the handler has caught that error.
        if self._has_hit_fence:
            raise RuntimeError(ENDED_EARLY)
        # The handler has returned, and _check_fence() must not refuse the runner's statements.
        self._is_fenced = self._is_untouched = False

    async def _commit_after(self, statements: list[str], keeps_guard: bool = False) -> None:
        """Run the statements, and then let the ORM commit."""
        # If we have set qlog.require_ack for the session, reset it with this commit. The ORM's
        # after-commit hooks use the same connection, and their writes have no ack.
        if self._guards_session:
            statements = [*statements, _UNGUARD_SESSION]
            if keeps_guard:
                statements.append(f"SET LOCAL {GUARD} = on")
        # One text saves round trips. psycopg and psycopg2 allow that, but asyncpg does not.
        if self._has_libpq and statements:
            statements = ["; ".join(statements)]

        def commit() -> None:
            for statement in statements:
                self._execute(statement)
            self._is_committing = True  # From here on, a COMMIT is ours and not the handler's.
            self._commit()
            self._guards_session = False  # The reset above has committed too.

        await self._run_step(commit)

    def _has_sent_commit(self) -> bool:
        return self._is_committing

    def _libpq_error(self) -> str:
        # Both drivers tell a connection that has broken from one that was closed and freed.
        is_broken = getattr(self._driver, "broken", self._driver.closed == 2)
        return str(self._driver.info.error_message or "").strip() if is_broken else ""

    async def _probe(self) -> BaseException | None:
        def probe() -> None:
            with contextlib.closing(self._dbapi.cursor()) as cursor:
                cursor.execute("SELECT")

        if self._has_libpq and not self._driver.closed:
            try:
                await self._run_step(probe)
            except Exception as error:
                return error
        return None

    async def close(self) -> None:
        """Let the ORM roll back and give up its connection. Raises nothing."""
        # Find out now whether the connection broke during the job. Afterwards we could not tell, as
        # _close() may close a healthy connection too.
        is_broken = self._has_libpq and bool(self._driver.closed)
        self._ending, self._has_begun = None, True  # The ORM's own statements must pass.
        self._check_origin = self.on_done = None
        with contextlib.suppress(BaseException):  # also the cancellation of a task
            await self._run_step(self._close)
        self._unwatch()  # _close() may have failed before it did so.
        if self._socket is not None:
            self._socket.close()
        if is_broken:
            # Its server process may still hold locks, so have the watchdog terminate it.
            self._orphan_process()
