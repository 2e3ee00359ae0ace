"""Telling whether a handler has run to its end, and its work can be acknowledged."""

from __future__ import annotations

import inspect
import re
from time import monotonic
from typing import Any, Coroutine

import psycopg
from psycopg import generators
from psycopg.errors import error_from_result
from psycopg.pq import ExecStatus, TransactionStatus
from psycopg.sql import Composable

from .line import Backend, Line
from .statements import ENDED_EARLY, after_transaction

Connection = psycopg.Connection[Any]
AsyncConnection = psycopg.AsyncConnection[Any]

ACK_REQUIRED = "QL003"
_COMMENT = re.compile(r"/\*.*?\*/|--[^\n]*", re.DOTALL)
_TO_SAVEPOINT = re.compile(r"\brollback\s+(?:(?:work|transaction)\s+)?to\b", re.IGNORECASE)


def _text(query: object, connection: Connection | AsyncConnection) -> str:
    query = query.as_string(connection) if isinstance(query, Composable) else query
    return query.decode(errors="replace") if isinstance(query, bytes) else str(query)


def _count_savepoint_rollbacks(query: object, connection: Connection | AsyncConnection) -> int:
    """These have the same tag as the rollback of a transaction. What looks like a comment may be part of a string."""
    text = _text(query, connection)
    return max(len(_TO_SAVEPOINT.findall(form)) for form in (text, _COMMENT.sub(" ", text)))


def _is_open(connection: Connection | AsyncConnection) -> bool:
    return bool(connection.pgconn.transaction_status != TransactionStatus.IDLE)


class Trace:
    """What a handler has done on its connection, as far as the connection itself does not tell."""

    def __init__(self) -> None:
        self.committed = False
        self.rolled_back = False
        self.changed_session = False
        self.is_guarded = (
            False  # The transaction is the runner's, so commit() and rollback() are refused.
        )
        self.is_fenced = (
            False  # The server's guard ends with the transaction, so no statement may follow that.
        )
        self.refusal: BaseException | None = (
            None  # of a guard. It fails the job even if the handler catches it.
        )
        self.calls: set[Coroutine[Any, Any, Any]] = set()

    def check_query(self, connection: Connection | AsyncConnection, query: object) -> None:
        if self.is_fenced and ";" in (text := _text(query, connection)) and after_transaction(text):
            self.refusal = psycopg.ProgrammingError(ENDED_EARLY)
            raise self.refusal

    def note_failure(self, connection: Connection | AsyncConnection, was_open: bool) -> None:
        """A COMMIT that fails is a rollback."""
        self.rolled_back |= was_open and not _is_open(connection)

    def note_results(
        self, cursor: psycopg.Cursor[Any] | psycopg.AsyncCursor[Any], query: object, was_open: bool
    ) -> None:
        """Note whether an execute() has ended the transaction, even if it has begun another one."""
        # Of several statements, psycopg shows the last only to one who gives up the rows of the first.
        tags = [
            result.command_status
            for result in getattr(cursor, "_results", [cursor.pgresult])
            if result
        ]
        self.committed |= b"COMMIT" in tags
        self.changed_session |= b"SET" in tags and "local" not in str(query).lower()
        if was_open and b"ROLLBACK" in tags:
            self.rolled_back |= tags.count(b"ROLLBACK") > _count_savepoint_rollbacks(
                query, cursor.connection
            ) or (not _is_open(cursor.connection) and b"COMMIT" not in tags)

    def note_call(self, call: Coroutine[Any, Any, Any]) -> Any:
        self.calls = {
            other
            for other in self.calls
            if inspect.getcoroutinestate(other) == inspect.CORO_CREATED
        } | {call}
        return call


def trace_of(connection: Connection | AsyncConnection) -> Trace:
    trace: Trace = vars(connection).get("_qlog_trace") or begin_trace(connection)
    return trace


def begin_trace(connection: Connection | AsyncConnection) -> Trace:
    trace = vars(connection)["_qlog_trace"] = Trace()
    return trace


class TracedCursor(psycopg.Cursor[Any]):
    def execute(self, query: Any, *args: Any, **kwargs: Any) -> Any:
        trace, was_open = trace_of(self.connection), _is_open(self.connection)
        trace.check_query(self.connection, query)
        try:
            super().execute(query, *args, **kwargs)
        except BaseException:
            trace.note_failure(self.connection, was_open)
            raise
        trace.note_results(self, query, was_open)
        return self


class TracedAsyncCursor(psycopg.AsyncCursor[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        return trace_of(self.connection).note_call(self._execute_traced(*args, **kwargs))

    async def _execute_traced(self, query: Any, *args: Any, **kwargs: Any) -> Any:
        trace, was_open = trace_of(self.connection), _is_open(self.connection)
        trace.check_query(self.connection, query)
        try:
            await super().execute(query, *args, **kwargs)
        except BaseException:
            trace.note_failure(self.connection, was_open)
            raise
        trace.note_results(self, query, was_open)
        return self


class _Watched:
    """Tells the keeper since when a connection has been waiting for a reply. Every statement passes wait(), whatever its cursor."""

    pgconn: Any
    qlog_line: Line | None = None
    qlog_waits = False
    qlog_backend: Backend | None = None  # of a Runner's direct connection, once it is set up
    qlog_begun_at: float | None = None  # of a transaction that was begun for the next job
    qlog_owes_reply = False  # to the ROLLBACK of such a transaction

    def _note_wait(self, waits: bool) -> None:
        self.qlog_waits = waits
        if self.qlog_line is not None:
            self.qlog_line.since = monotonic() if waits else None


def _check_fence(connection: Connection | AsyncConnection) -> None:
    trace = trace_of(connection)
    if trace.is_fenced and (trace.committed or trace.rolled_back or not _is_open(connection)):
        trace.refusal = trace.refusal or psycopg.ProgrammingError(ENDED_EARLY)
        raise trace.refusal


def _note_error(connection: Connection | AsyncConnection, error: psycopg.Error) -> None:
    if error.sqlstate == ACK_REQUIRED:
        trace_of(connection).refusal = error


def _encode(connection: Connection | AsyncConnection, sql: str) -> bytes:
    return sql.encode() if sql.isascii() else sql.encode(connection.info.encoding)


def _checked(connection: Connection | AsyncConnection, result: Any) -> Any:
    if result.status == ExecStatus.FATAL_ERROR:
        raise error_from_result(
            result, encoding="utf-8" if connection.closed else connection.info.encoding
        )
    return result


def _exchange(connection: TracedConnection | TracedAsyncConnection, sql: str) -> Any:
    """A generator for wait(), which runs statements without the cost of a cursor."""
    pgconn = connection.pgconn
    if connection.qlog_owes_reply:
        connection.qlog_owes_reply = False
        yield from generators.execute(pgconn)
    pgconn.send_query(_encode(connection, sql))
    return _checked(connection, (yield from generators.execute(pgconn))[-1])


def _refuse_if_guarded(connection: Connection | AsyncConnection, method: str) -> None:
    if trace_of(connection).is_guarded:
        raise psycopg.ProgrammingError(
            f"Explicit {method}() forbidden within a handler, whose transaction ends with the ack. "
            "Use db.transaction() for a savepoint."
        )


class TracedConnection(_Watched, psycopg.Connection[Any]):
    def wait(self, *args: Any, **kwargs: Any) -> Any:
        _check_fence(self)
        self._note_wait(True)
        try:
            return super().wait(*args, **kwargs)
        except psycopg.Error as error:
            _note_error(self, error)
            raise
        finally:
            self._note_wait(False)

    def qlog_execute(self, sql: str, may_block: bool) -> Any:
        """Run the runner's statements, and return the last result. One call into libpq competes least with other threads for the interpreter."""
        with self.lock:
            trace_of(self).is_fenced = False
            if not may_block or self.qlog_owes_reply:
                return self.wait(_exchange(self, sql))
            self._note_wait(True)
            try:
                return _checked(self, self.pgconn.exec_(_encode(self, sql)))
            finally:
                self._note_wait(False)

    def commit(self) -> None:
        _refuse_if_guarded(self, "commit")
        super().commit()

    def rollback(self) -> None:
        _refuse_if_guarded(self, "rollback")
        super().rollback()


class TracedAsyncConnection(_Watched, psycopg.AsyncConnection[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        return trace_of(self).note_call(super().execute(*args, **kwargs))

    async def wait(self, *args: Any, **kwargs: Any) -> Any:
        _check_fence(self)
        self._note_wait(True)
        try:
            return await super().wait(*args, **kwargs)
        except psycopg.Error as error:
            _note_error(self, error)
            raise
        finally:
            self._note_wait(False)

    async def qlog_execute(self, sql: str) -> Any:
        async with self.lock:
            trace_of(self).is_fenced = False
            return await self.wait(_exchange(self, sql))

    async def commit(self) -> None:
        _refuse_if_guarded(self, "commit")
        await super().commit()

    async def rollback(self) -> None:
        _refuse_if_guarded(self, "rollback")
        await super().rollback()


def is_stuck(connection: TracedConnection | TracedAsyncConnection, status: int) -> bool:
    """Has a statement begun whose results nobody reads, as after an error in a loop over stream(), or a cancelled task?"""
    return not connection.qlog_waits and (
        status == TransactionStatus.ACTIVE or connection.lock.locked()
    )


def check_handler(handler: object, can_await: bool, async_class: str) -> None:
    """Refuse a handler of which a call would run nothing."""
    if not callable(handler):
        raise TypeError(f"the handler must be a function, not {type(handler).__name__}")
    for function in handler, type(handler).__call__:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("the handler is a generator function, so a call would not run it")
        if inspect.iscoroutinefunction(function) and not can_await:
            raise TypeError(f"the handler is a coroutine function, which needs {async_class}")


def check_result(result: object) -> None:
    """Raise an error if the handler has returned its work instead of doing it."""
    for item in result if isinstance(result, (list, tuple)) else [result]:
        if (
            inspect.isawaitable(item)
            or inspect.isgenerator(item)
            or inspect.isasyncgen(item)
            or isinstance(item, map)
        ):
            raise TypeError(f"the handler returned work that has not run: {item!r}")


def check_connection(
    connection: TracedConnection | TracedAsyncConnection, status: int, atomic: bool
) -> None:
    """Raise an error if the handler's statements would not commit with the ack, or before it."""
    trace = trace_of(connection)
    if trace.refusal is not None:
        raise trace.refusal
    if any(inspect.getcoroutinestate(call) == inspect.CORO_CREATED for call in trace.calls):
        raise RuntimeError("the handler did not await execute()")
    if is_stuck(connection, status):
        raise RuntimeError("the handler left a statement unfinished")
    if status == TransactionStatus.INERROR:
        raise RuntimeError(
            f"the handler caught an SQL error, which aborted its transaction: {connection.info.error_message}"
        )
    if atomic and trace.rolled_back:
        raise RuntimeError("the handler rolled its transaction back")
    if not atomic and status == TransactionStatus.INTRANS:
        raise RuntimeError("the handler left a transaction open")
