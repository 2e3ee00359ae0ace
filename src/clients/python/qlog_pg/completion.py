"""Telling whether a handler has run to its end, and its work can be acknowledged."""

from __future__ import annotations

import contextlib
import inspect
from typing import Any, Coroutine, Iterator

import psycopg
from psycopg.pq import TransactionStatus

Connection = psycopg.Connection[Any]
AsyncConnection = psycopg.AsyncConnection[Any]


class Trace:
    """What a handler has done on its connection, as far as the connection itself does not tell."""

    def __init__(self) -> None:
        self.rolled_back = False
        self.calls: set[Coroutine[Any, Any, Any]] = set()

    @contextlib.contextmanager
    def watching(self, cursor: psycopg.Cursor[Any] | psycopg.AsyncCursor[Any]) -> Iterator[None]:
        """Note whether an execute() ends the transaction with a ROLLBACK, or with a COMMIT that fails."""
        pgconn = cursor.connection.pgconn
        was_open = pgconn.transaction_status != TransactionStatus.IDLE
        undone = True
        try:
            yield
            # Of several statements, psycopg shows the last only to one who gives up the rows of the first.
            undone = any(result and result.command_status == b"ROLLBACK" for result in getattr(cursor, "_results", [cursor.pgresult])[-1:])
        finally:
            # A rollback to a savepoint has the same status, but leaves the transaction open.
            self.rolled_back |= undone and was_open and pgconn.transaction_status == TransactionStatus.IDLE

    def note_call(self, call: Coroutine[Any, Any, Any]) -> Any:
        self.calls = {other for other in self.calls if inspect.getcoroutinestate(other) == inspect.CORO_CREATED} | {call}
        return call


def trace_of(connection: Connection | AsyncConnection) -> Trace:
    trace: Trace = vars(connection).get("_qlog_trace") or begin_trace(connection)
    return trace


def begin_trace(connection: Connection | AsyncConnection) -> Trace:
    trace = vars(connection)["_qlog_trace"] = Trace()
    return trace


class TracedCursor(psycopg.Cursor[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        with trace_of(self.connection).watching(self):
            return super().execute(*args, **kwargs)


class TracedAsyncCursor(psycopg.AsyncCursor[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        return trace_of(self.connection).note_call(self._execute_traced(*args, **kwargs))

    async def _execute_traced(self, *args: Any, **kwargs: Any) -> Any:
        with trace_of(self.connection).watching(self):
            return await super().execute(*args, **kwargs)


class TracedAsyncConnection(psycopg.AsyncConnection[Any]):
    def execute(self, *args: Any, **kwargs: Any) -> Any:
        return trace_of(self).note_call(super().execute(*args, **kwargs))


def check_handler(handler: object, can_await: bool) -> None:
    """Refuse a handler of which a call would run nothing."""
    if not callable(handler):
        raise TypeError(f"the handler must be a function, not {type(handler).__name__}")
    for function in handler, type(handler).__call__:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("the handler is a generator function, so a call would not run it")
        if inspect.iscoroutinefunction(function) and not can_await:
            raise TypeError("the handler is a coroutine function, which needs AsyncWorker")


def check_result(result: object) -> None:
    """Raise an error if the handler has returned its work instead of doing it."""
    for item in result if isinstance(result, (list, tuple)) else [result]:
        if inspect.isawaitable(item) or inspect.isgenerator(item) or inspect.isasyncgen(item) or isinstance(item, map):
            raise TypeError(f"the handler returned work that has not run: {item!r}")


def check_connection(connection: Connection | AsyncConnection, atomic: bool) -> None:
    """Raise an error if the handler's statements would not commit with the ack, or before it."""
    status, trace = connection.info.transaction_status, trace_of(connection)
    if any(inspect.getcoroutinestate(call) == inspect.CORO_CREATED for call in trace.calls):
        raise RuntimeError("the handler did not await execute()")
    if status == TransactionStatus.INERROR:
        raise RuntimeError(f"the handler caught an SQL error, which aborted its transaction: {connection.info.error_message}")
    if atomic and trace.rolled_back:
        raise RuntimeError("the handler rolled its transaction back")
    if not atomic and status == TransactionStatus.INTRANS:
        raise RuntimeError("the handler left a transaction open")
