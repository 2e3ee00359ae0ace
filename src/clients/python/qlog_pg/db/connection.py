"""A handler's connection. It notes what the handler does, to tell whether its work can commit.

Words used here:
- trace: our notes of what one handler has done on its connection.
- guard: the setting qlog.require_ack. While it is on, a transaction that writes needs an ack to
  commit.
- fence: our refusal of a handler's statements once its transaction, and with it the guard, has
  ended.
- direct: connected without a pooler, so that the server's session is ours alone.
- touch: a SET, RESET or set_config() of one setting in a handler's SQL.
"""

from __future__ import annotations

import inspect
from contextvars import ContextVar
from typing import Any, Callable, Coroutine, NamedTuple, NoReturn, Union

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row
from psycopg.sql import Composable

from ..rules.errors import ACK_REQUIRED
from .driver import WatchedAsyncConnection, WatchedConnection, command_tags
from .session import UNKNOWN, SessionChanges, Touch, only_sets, touches_of
from .socket import ServerProcess
from .sql_text import ENDED_EARLY, after_transaction, count_savepoint_rollbacks, isolation_set_by


class SteppingJob(NamedTuple):
    identity: object
    check_origin: Callable[[], None]


# Once a handler uses steps, this identifies its job. A step gives its connection back, and the
# handler must not reach it afterwards, when another job may have it.
stepping_job: ContextVar[SteppingJob | None] = ContextVar("qlog_stepping_job", default=None)


class LazyBegin(NamedTuple):
    """A BEGIN that waits for the handler's first statement."""

    sql: str
    take_result: Callable[[Any], None]


class Trace:
    """What one handler has done on its connection, as far as the connection does not tell."""

    lazy_begin: LazyBegin | None = None
    ending: BaseException | None = None  # Each statement of the handler raises this.
    check_origin: Callable[[], None] | None = None  # With steps, this precedes each statement.

    # Until the handler's first statement, this can give its transaction another isolation level.
    begin_at_level: Callable[[str], None] | None = None

    def __init__(self, job: object) -> None:
        self.job = job  # as in stepping_job, or None once the connection is back in the pool

        # The handler itself has run a COMMIT, or a ROLLBACK of the whole transaction.
        self.committed = False
        self.rolled_back = False

        # The handler has run a SET without LOCAL, which may have changed its role.
        self.has_run_set = False

        # Behind a pooler, what must be undone in the session.
        self.session: SessionChanges | None = None

        # The transaction is the runner's, so commit() and rollback() are refused.
        self.belongs_to_runner = False

        # If True, we refuse the handler's statements once its transaction has ended (the fence).
        # Behind a pooler the guard, qlog.require_ack, ends with the transaction, so later writes
        # could commit without an ack.
        self.is_fenced = False

        # An error of the guard or of the fence. It fails the job even if the handler catches it.
        self.refusal: BaseException | None = None

        # The coroutines that execute() has returned, kept to find any that is never awaited.
        self._executions: list[Coroutine[Any, Any, Any]] = []

    @property
    def has_ended_transaction(self) -> bool:
        return self.committed or self.rolled_back

    def refuse_early_end(self) -> NoReturn:
        self.refusal = self.refusal or psycopg.ProgrammingError(ENDED_EARLY)
        raise self.refusal

    def note_execution(self, execution: Coroutine[Any, Any, Any]) -> Any:
        """Remember what an asynchronous execute() has returned, and return it."""
        self._executions = [*self.unawaited_executions(), execution]
        return execution

    def unawaited_executions(self) -> list[Coroutine[Any, Any, Any]]:
        return [
            execution
            for execution in self._executions
            if inspect.getcoroutinestate(execution) == inspect.CORO_CREATED
        ]


class _Traced:
    """What both kinds of connection share."""

    pgconn: Any
    qlog_first: Any
    qlog_trace: Trace
    qlog_process: ServerProcess | None = (
        None  # of a direct connection that is set up for all its jobs
    )
    qlog_begun_at: float | None = None  # of a transaction that was begun ahead, for the next job

    def qlog_is_in_transaction(self) -> bool:
        return bool(self.pgconn.transaction_status != TransactionStatus.IDLE)

    def qlog_before_wait(self, exchange: Any) -> Any:
        """Check and note an exchange with the server. wait() calls this first."""
        trace = self.qlog_trace
        job = stepping_job.get()
        if job is not None and job.identity is not trace.job:
            job.check_origin()
            raise psycopg.ProgrammingError(
                "this connection belonged to a step that has ended; ask for job.db again"
            )
        if trace.ending is not None:
            raise trace.ending
        if trace.check_origin is not None:
            trace.check_origin()
        trace.begin_at_level = None

        # In a fenced job, the guard (qlog.require_ack) ends with the job's transaction. A later
        # statement could commit writes without an ack, so it is refused.
        if trace.lazy_begin is not None:
            exchange = self.qlog_first(*trace.lazy_begin, exchange)
        elif trace.is_fenced and (trace.has_ended_transaction or not self.qlog_is_in_transaction()):
            trace.refuse_early_end()
        if trace.session is not None:
            # Any statement may change settings unseen, by calling a function. If the text turns out
            # to do nothing but set named settings, _Execution.__exit__() clears this flag.
            trace.session.has_run_other_sql = True
        return exchange

    def qlog_note_error(self, error: psycopg.Error) -> None:
        if error.sqlstate == ACK_REQUIRED:
            self.qlog_trace.refusal = error

    def _refuse_in_job(self, method: str) -> None:
        if self.qlog_trace.belongs_to_runner:
            raise psycopg.ProgrammingError(
                f"Explicit {method}() forbidden within a handler, whose transaction ends with "
                "the ack. Use db.transaction() for a savepoint, or the option atomic=False."
            )


class TracedConnection(_Traced, WatchedConnection):
    def commit(self) -> None:
        self._refuse_in_job("commit")
        super().commit()

    def rollback(self) -> None:
        self._refuse_in_job("rollback")
        super().rollback()


class TracedAsyncConnection(_Traced, WatchedAsyncConnection):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        return self.qlog_trace.note_execution(super().execute(*args, **kwargs))

    def cursor(self, *args: Any, **kwargs: Any) -> Any:
        # The connection of a step that has failed is closed, so its tasks never get to wait().
        job = stepping_job.get()
        if job is not None and self.closed:
            job.check_origin()
        return super().cursor(*args, **kwargs)

    async def commit(self) -> None:
        self._refuse_in_job("commit")
        await super().commit()

    async def rollback(self) -> None:
        self._refuse_in_job("rollback")
        await super().rollback()


Connection = Union[TracedConnection, TracedAsyncConnection]


class _Execution:
    """Encloses one execute() of a handler: checks its text before, and notes its effects after."""

    def __init__(self, cursor: Any, query: object, parameters: object) -> None:
        self._cursor = cursor
        self._query = query
        self._has_parameters = parameters is not None
        self._connection: Connection = cursor.connection
        self._trace = self._connection.qlog_trace
        self._was_in_transaction = self._connection.qlog_is_in_transaction()
        self._touches: list[Touch] = []

        if self._trace.begin_at_level is not None:
            level = isolation_set_by(query if isinstance(query, str) else self._text())
            if level is not None:
                self._trace.begin_at_level(level)

        # True if all SQL of the job so far, this text included, only sets settings that it names.
        # The other settings then still have their values from before the job.
        self._job_has_only_set_named_settings = False

        # Behind a pooler, other clients get the session after us. So we find the settings that this
        # text sets or resets (its touches), to put them back. Otherwise `session` is None.
        session = self._trace.session
        if session is not None:
            self._touches = touches_of(self._text(), parameters)
            self._job_has_only_set_named_settings = (
                not session.has_run_other_sql and self._only_sets_by_name()
            )

    def _only_sets_by_name(self) -> bool:
        has_names = all(each.name != UNKNOWN for each in self._touches)
        return has_names and only_sets(self._text())

    def _text(self) -> str:
        query = self._query
        if isinstance(query, Composable):
            return query.as_string(self._connection)
        return query.decode(errors="replace") if isinstance(query, bytes) else str(query)

    def query_for_old_settings(self) -> str | None:
        """Return a query to run first, if the text touches settings of a pooler's session."""
        if not self._touches or self._trace.session is None:
            return None
        if self._connection.pgconn.transaction_status == TransactionStatus.INERROR:
            return None  # No query could run.
        return self._trace.session.query_before(self._touches)

    def note_old_settings(self, result: Any) -> None:
        """Take libpq's result of that query."""
        assert self._trace.session is not None
        text = bytes(result.get_value(0, 0)).decode(self._connection.info.encoding, "replace")
        self._trace.session.note_old_values(text)

    def query(self) -> Any:
        """Return the SQL to send for the handler's query.

        Behind a pooler, a query that ends the transaction gets statements appended, which put back
        the settings that the job has changed. Sent separately they would come too late, as the
        pooler would have given the session to another client.
        """
        session = self._trace.session

        # Changes are not tracked on a connection without a pooler, which is reset as a whole after
        # the job, nor in a Worker, whose settings last from job to job.
        if session is None:
            return self._query

        # In an aborted transaction, a SET changes nothing.
        if self._connection.pgconn.transaction_status != TransactionStatus.INERROR:
            session.note_changes(self._touches)  # Even a text that fails may change a setting.

        # Nothing needs putting back, or the text has no COMMIT or ROLLBACK.
        if not session.has_changes() or after_transaction(self._text()) is None:
            return self._query
        restoring = "; ".join(session.restoring())
        if self._has_parameters:
            # psycopg would take a single % for a parameter.
            restoring = restoring.replace("%", "%%")
        # The newline keeps a -- comment at the end of the query from swallowing our statements.
        return f"{self._text()}\n; {restoring}"

    def __enter__(self) -> None:
        """In a fenced job, refuse a text that has statements after its COMMIT or ROLLBACK.

        A job is fenced if its guard (qlog.require_ack) ends with its transaction. Those statements
        could then commit writes without an ack.
        """
        if self._trace.is_fenced:
            text = self._text()

            # One statement alone cannot both end the transaction and go on. Looking for ";" saves
            # the parsing.
            if ";" in text and after_transaction(text):
                self._trace.refuse_early_end()  # What follows the end would run without the guard.

    def __exit__(self, error_class: object, *_: object) -> None:
        """Note in the trace what the statement has done to the transaction and the settings."""
        if error_class is None:
            self._note_tags(command_tags(self._cursor))

            # query() notes no changed settings in an aborted transaction. But a text such as
            # "ROLLBACK TO s; SET ..." succeeds there, so note them now. Noting twice is harmless.
            if self._touches and self._trace.session is not None:
                self._trace.session.note_changes(self._touches)
            # qlog_before_wait() sets has_run_other_sql for every statement. Take that back, since
            # the job has done nothing but set named settings.
            if self._job_has_only_set_named_settings and self._trace.session is not None:
                self._trace.session.has_run_other_sql = False
        elif self._was_in_transaction and not self._connection.qlog_is_in_transaction():
            self._trace.rolled_back = True  # A COMMIT that fails is a rollback.

    def _note_tags(self, tags: list[bytes | None]) -> None:
        """Note what the command tags show: a commit, a rollback, or a SET.

        The connection's status would not tell, if the text has ended one transaction and begun
        another.
        """
        if b"COMMIT" in tags:
            self._trace.committed = True

        # A SET ROLE may leave a role that is not allowed to ack. has_run_set makes the ack switch
        # roles at once. The test for "local" may be rough: after a missed change of role, a refused
        # ack is only repeated with the switch.
        if b"SET" in tags and "local" not in str(self._query).lower():
            self._trace.has_run_set = True

        # A ROLLBACK outside a transaction undoes nothing. A ROLLBACK TO a savepoint has the same
        # tag, so _has_rolled_back() checks that the whole transaction was meant.
        if b"ROLLBACK" in tags and self._was_in_transaction and self._has_rolled_back(tags):
            self._trace.rolled_back = True

    def _has_rolled_back(self, tags: list[bytes | None]) -> bool:
        """A ROLLBACK TO a savepoint has the same tag as the rollback of the whole transaction."""
        if tags.count(b"ROLLBACK") > count_savepoint_rollbacks(self._text()):
            return True
        return b"COMMIT" not in tags and not self._connection.qlog_is_in_transaction()


class TracedCursor(psycopg.Cursor[Any]):
    def execute(self, query: Any, params: Any = None, **options: Any) -> Any:
        """Run the handler's statement, and note in the trace what it does."""
        execution = _Execution(self, query, params)
        old_settings_query: Any = execution.query_for_old_settings()

        # Behind a pooler, first read the settings that this statement will change, to put them back
        # later. psycopg's own cursor class is used, as ours would trace that query as the
        # handler's.
        if old_settings_query is not None:
            with psycopg.Cursor(self.connection, row_factory=tuple_row) as plain:
                # The row is read from pgresult. But in pipeline mode, only a fetch waits for it.
                plain.execute(old_settings_query).fetchone()
                execution.note_old_settings(plain.pgresult)
        # Entering may refuse the statement. Leaving notes its effects in the connection's Trace.
        with execution:
            return super().execute(execution.query(), params, **options)


class TracedAsyncCursor(psycopg.AsyncCursor[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        connection: Any = self.connection
        return connection.qlog_trace.note_execution(self._execute_traced(*args, **kwargs))

    async def _execute_traced(self, query: Any, params: Any = None, **options: Any) -> Any:
        """Like TracedCursor.execute(): run the handler's statement, and note what it does."""
        execution = _Execution(self, query, params)
        old_settings_query: Any = execution.query_for_old_settings()

        # Behind a pooler, first read the settings that this statement will change, to put them back
        # later. psycopg's own cursor class is used, as ours would trace that query as the
        # handler's.
        if old_settings_query is not None:
            async with psycopg.AsyncCursor(self.connection, row_factory=tuple_row) as plain:
                await plain.execute(old_settings_query)

                # The row is read from pgresult. But in pipeline mode, only a fetch waits for it.
                await plain.fetchone()
                execution.note_old_settings(plain.pgresult)
        # Entering may refuse the statement. Leaving notes its effects in the connection's Trace.
        with execution:
            return await super().execute(execution.query(), params, **options)


def is_stuck(connection: Connection) -> bool:
    """Has a statement begun whose results nobody reads?

    That happens after an error in a loop over stream(), or when a task of asyncio is cancelled.
    """
    if connection.qlog_is_waiting:
        return False  # Another thread or task is still waiting for them.
    # ACTIVE means that libpq has results outstanding. A stream() that was left half read also keeps
    # psycopg's lock on the connection.
    is_active = connection.pgconn.transaction_status == TransactionStatus.ACTIVE
    return is_active or connection.qlog_is_locked()


def check_complete(connection: Connection) -> None:
    """Raise an error unless all statements of the handler have run to their end and succeeded."""
    trace = connection.qlog_trace

    # The handler has tried to commit without the ack, or to go on after its transaction. The server
    # or we refused that, and the job fails although the handler has caught the error.
    if trace.refusal is not None:
        raise trace.refusal
    if trace.unawaited_executions():
        raise RuntimeError("the handler did not await execute()")
    if is_stuck(connection):
        raise RuntimeError("the handler left a statement unfinished")
    if connection.pgconn.transaction_status == TransactionStatus.INERROR:
        raise RuntimeError(
            "the handler caught an SQL error, which aborted its transaction: "
            + connection.info.error_message
        )
