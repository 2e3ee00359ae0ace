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
from typing import Any, Coroutine, NoReturn, Union

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row
from psycopg.sql import Composable

from ..rules.errors import ACK_REQUIRED
from .driver import WatchedAsyncConnection, WatchedConnection, command_tags
from .session import UNKNOWN, SessionChanges, Touch, only_sets, touches_of
from .socket import ServerProcess
from .sql_text import ENDED_EARLY, after_transaction, count_savepoint_rollbacks


class Trace:
    """What one handler has done on its connection, as far as the connection does not tell."""

    def __init__(self) -> None:
        self.committed = False
        self.rolled_back = False
        self.has_run_set = False  # So it may have another role.

        # Behind a pooler, what must be undone in the session.
        self.session: SessionChanges | None = None

        # The transaction is the runner's, so commit() and rollback() are refused.
        self.belongs_to_runner = False

        # The guard ends with the transaction, as behind a pooler. So no statement may follow that.
        self.is_fenced = False

        # An error of the guard or of the fence. It fails the job even if the handler catches it.
        self.refusal: BaseException | None = None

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
    qlog_trace: Trace
    qlog_process: ServerProcess | None = (
        None  # of a direct connection that is set up for all its jobs
    )
    qlog_begun_at: float | None = None  # of a transaction that was begun ahead, for the next job

    def qlog_is_in_transaction(self) -> bool:
        return bool(self.pgconn.transaction_status != TransactionStatus.IDLE)

    def qlog_before_wait(self) -> None:
        """Refuse a statement that would run after the transaction, and so without the guard."""
        trace = self.qlog_trace
        if trace.is_fenced and (trace.has_ended_transaction or not self.qlog_is_in_transaction()):
            trace.refuse_early_end()
        if trace.session is not None:
            # Every cursor passes here. _Execution takes this back for a text that only sets.
            trace.session.has_run_other_sql = True

    def qlog_note_error(self, error: psycopg.Error) -> None:
        if error.sqlstate == ACK_REQUIRED:
            self.qlog_trace.refusal = error

    def _refuse_in_job(self, method: str) -> None:
        if self.qlog_trace.belongs_to_runner:
            raise psycopg.ProgrammingError(
                f"Explicit {method}() forbidden within a handler, whose transaction ends with "
                "the ack. Use db.transaction() for a savepoint."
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
        self._hides_nothing = False  # All that the job has set, with this text, is known by name.

        # Only behind a pooler must we know which settings the handler touches.
        session = self._trace.session
        if session is not None:
            self._touches = touches_of(self._text(), parameters)
            self._hides_nothing = not session.has_run_other_sql and self._only_sets_by_name()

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
        """Return the handler's query. If that ends its transaction, its settings are put back too.

        A later statement would come too late: by then the pooler has given the session to others.
        """
        session = self._trace.session

        # The connection is direct, and will be reset as a whole, or the run undoes no settings.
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
        return f"{self._text()}\n; {restoring}"  # The text may end with a comment.

    def __enter__(self) -> None:
        """Behind the fence, refuse a text that goes on after its COMMIT or ROLLBACK."""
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

            # query() has skipped this if the transaction was aborted, but the text may have
            # recovered.
            if self._touches and self._trace.session is not None:
                self._trace.session.note_changes(self._touches)
            if self._hides_nothing and self._trace.session is not None:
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

        # The SET may have changed the role, which matters to the ack.
        if b"SET" in tags and "local" not in str(self._query).lower():
            self._trace.has_run_set = True

        # A ROLLBACK outside a transaction undoes nothing.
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
        first_query: Any = execution.query_for_old_settings()

        # Behind a pooler, first read the settings that this statement will change, to put them back
        # later. A plain cursor keeps that query out of the trace.
        if first_query is not None:
            with psycopg.Cursor(self.connection, row_factory=tuple_row) as plain:
                plain.execute(first_query).fetchone()  # In a pipeline, only a fetch waits.
                execution.note_old_settings(plain.pgresult)
        with execution:
            return super().execute(execution.query(), params, **options)


class TracedAsyncCursor(psycopg.AsyncCursor[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        connection: Any = self.connection
        return connection.qlog_trace.note_execution(self._execute_traced(*args, **kwargs))

    async def _execute_traced(self, query: Any, params: Any = None, **options: Any) -> Any:
        """Like TracedCursor.execute(): run the handler's statement, and note what it does."""
        execution = _Execution(self, query, params)
        first_query: Any = execution.query_for_old_settings()

        # Behind a pooler, first read the settings that this statement will change, to put them back
        # later. A plain cursor keeps that query out of the trace.
        if first_query is not None:
            async with psycopg.AsyncCursor(self.connection, row_factory=tuple_row) as plain:
                await plain.execute(first_query)
                await plain.fetchone()  # In a pipeline, only a fetch waits.
                execution.note_old_settings(plain.pgresult)
        with execution:
            return await super().execute(execution.query(), params, **options)


def is_stuck(connection: Connection) -> bool:
    """Has a statement begun whose results nobody reads?

    That happens after an error in a loop over stream(), or when a task of asyncio is cancelled.
    """
    if connection.qlog_is_waiting:
        return False  # Another thread or task is still waiting for them.
    is_active = connection.pgconn.transaction_status == TransactionStatus.ACTIVE
    return is_active or connection.qlog_is_locked()


def check_complete(connection: Connection) -> None:
    """Raise an error unless all statements of the handler have run to their end and succeeded."""
    trace = connection.qlog_trace

    # The guard or the fence has refused a statement, and the handler has caught the error.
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
