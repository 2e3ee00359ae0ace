"""A handler's connection. It notes what the handler does, to tell whether its work can commit."""

from __future__ import annotations

import inspect
from typing import Any, Coroutine, NoReturn, Union

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.sql import Composable

from ..rules.errors import ACK_REQUIRED
from .driver import WatchedAsyncConnection, WatchedConnection, command_tags
from .socket import Backend
from .sql_text import ENDED_EARLY, after_transaction, count_savepoint_rollbacks


class Trace:
    """What one handler has done on its connection, as far as the connection does not tell."""

    def __init__(self) -> None:
        self.committed = False
        self.rolled_back = False
        self.changed_session = False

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
    qlog_backend: Backend | None = None  # of a direct connection that is set up for all its jobs
    qlog_begun_at: float | None = None  # of a transaction that was begun ahead, for the next job

    def qlog_is_in_transaction(self) -> bool:
        return bool(self.pgconn.transaction_status != TransactionStatus.IDLE)

    def qlog_before_wait(self) -> None:
        trace = self.qlog_trace
        if trace.is_fenced and (trace.has_ended_transaction or not self.qlog_is_in_transaction()):
            trace.refuse_early_end()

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

    def __init__(self, cursor: Any, query: object) -> None:
        self._cursor = cursor
        self._query = query
        self._connection: Connection = cursor.connection
        self._trace = self._connection.qlog_trace
        self._was_in_transaction = self._connection.qlog_is_in_transaction()

    def _text(self) -> str:
        query = self._query
        if isinstance(query, Composable):
            return query.as_string(self._connection)
        return query.decode(errors="replace") if isinstance(query, bytes) else str(query)

    def __enter__(self) -> None:
        """Refuse a text whose statements go on after a COMMIT or ROLLBACK, without the guard."""
        if self._trace.is_fenced:
            text = self._text()
            if ";" in text and after_transaction(text):
                self._trace.refuse_early_end()

    def __exit__(self, error_class: object, *_: object) -> None:
        if error_class is None:
            self._note_tags(command_tags(self._cursor))
        elif self._was_in_transaction and not self._connection.qlog_is_in_transaction():
            self._trace.rolled_back = True  # A COMMIT that fails is a rollback.

    def _note_tags(self, tags: list[bytes | None]) -> None:
        """Note whether the transaction has ended, even if the text has begun another one."""
        if b"COMMIT" in tags:
            self._trace.committed = True
        if b"SET" in tags and "local" not in str(self._query).lower():
            self._trace.changed_session = True
        if b"ROLLBACK" in tags and self._was_in_transaction and self._has_rolled_back(tags):
            self._trace.rolled_back = True

    def _has_rolled_back(self, tags: list[bytes | None]) -> bool:
        """A ROLLBACK TO a savepoint has the same tag as the rollback of the whole transaction."""
        if tags.count(b"ROLLBACK") > count_savepoint_rollbacks(self._text()):
            return True
        return b"COMMIT" not in tags and not self._connection.qlog_is_in_transaction()


class TracedCursor(psycopg.Cursor[Any]):
    def execute(self, query: Any, *args: Any, **kwargs: Any) -> Any:
        with _Execution(self, query):
            return super().execute(query, *args, **kwargs)


class TracedAsyncCursor(psycopg.AsyncCursor[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        connection: Any = self.connection
        return connection.qlog_trace.note_execution(self._execute_traced(*args, **kwargs))

    async def _execute_traced(self, query: Any, *args: Any, **kwargs: Any) -> Any:
        with _Execution(self, query):
            return await super().execute(query, *args, **kwargs)


def is_stuck(connection: Connection) -> bool:
    """Has a statement begun whose results nobody reads?

    That happens after an error in a loop over stream(), or when a task of asyncio is cancelled.
    """
    if connection.qlog_is_waiting:
        return False
    is_active = connection.pgconn.transaction_status == TransactionStatus.ACTIVE
    return is_active or connection.qlog_is_locked()


def check_complete(connection: Connection) -> None:
    """Raise an error unless all statements of the handler have run to their end and succeeded."""
    trace = connection.qlog_trace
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
