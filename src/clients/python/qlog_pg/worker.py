"""The worker for ordinary functions. async_worker.py has the same steps."""

from __future__ import annotations

import contextlib
import itertools
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Callable

import psycopg
from psycopg.rows import dict_row

from .base import ACK, CHECK_OPTIONS, CONNECT, POP, RELEASE_REST, TOO_MANY_WAITERS, WAIT, Row, Statement, WorkerBase, decode
from .completion import Connection, TracedCursor, begin_trace, check_connection, check_result, has_committed
from .extension import FIND, Extension
from .message import Message


class Worker(WorkerBase[Callable[[Connection, Message], object]]):
    """Runs one handler in the thread that calls run(), and each further one in a thread of its own."""

    _can_await = False

    def run(self) -> None:
        """Work until stop() is called. Reconnects after errors, unless they are permanent."""
        self._turn_to_wait = threading.Lock()
        with ThreadPoolExecutor(self._concurrency, "qlog") as threads:
            others = [threads.submit(self._serve) for _ in range(self._concurrency - 1)]
            self._serve()
        for other in others:
            other.result()

    def _new_connection(self) -> contextlib.closing[Connection]:
        return contextlib.closing(psycopg.connect(self._conninfo, cursor_factory=TracedCursor, **CONNECT))

    def _serve(self) -> None:
        try:
            while not self._stopping:
                try:
                    with self._new_connection() as connection:
                        connection.execute(*self._statement(CHECK_OPTIONS))
                        self._extension = Extension(*connection.execute(FIND).fetchone() or ())
                        while not self._stopping:
                            self._step(connection)
                            self._failures = 0
                except psycopg.Error as error:
                    for seconds in self._backoff(error):
                        time.sleep(seconds)
        except BaseException:
            self._stopping |= self._concurrency > 1  # The other handlers must end before run() can raise this.
            raise

    def _step(self, connection: Connection) -> None:
        rows = connection.cursor(row_factory=dict_row).execute(*self._statement(POP)).fetchall()
        if not rows:
            self._wait(connection)
            return
        with self._keeping_lease(rows[0]):
            for row in rows:
                if self._stopping or connection.closed:
                    self._send_answer(connection, self._statement(RELEASE_REST, row))
                    break
                try:
                    self._handle(connection, row)
                except Exception as error:
                    self._send_answer(connection, self._answer_to(row, error))

    def _wait(self, connection: Connection) -> None:
        # One connection waits at a time, so that an idle worker does not fill a pooler.
        with self._turn_to_wait:
            try:
                if not self._stopping:
                    connection.execute(*self._statement(WAIT))
            except psycopg.Error as error:
                if error.sqlstate != TOO_MANY_WAITERS:
                    raise
                time.sleep(1)

    def _handle(self, connection: Connection, row: Row) -> None:
        if not self._atomic:
            self._run_handler(connection, row)
            self._send_answer(connection, self._statement(ACK, row))
            return
        savepoint = self._uses_savepoint
        with connection.transaction():
            connection.execute(self._opening(row, savepoint))
            self._run_handler(connection, row)
            cursor = connection.cursor(row_factory=dict_row).execute(self._closing_ack(row, savepoint, has_committed(connection)))
            cursor.nextset()
            cursor.nextset()
            [ack] = cursor.fetchall()
            if ack["acked"] == 0:
                # The handler may have settled the message itself. Other connections then still find it in the lease.
                with self._new_connection() as other, other.transaction():
                    other.execute(self._trial_ack(row))
        if ack["acked"] is None:
            self._send_answer(connection, self._statement(ACK, row))

    def _run_handler(self, connection: Connection, row: Row) -> None:
        begin_trace(connection)
        try:
            result = self._handler(connection, decode(row))
            while isinstance(result, Future):
                result = result.result()
        except psycopg.Rollback as error:  # The transaction block would swallow it.
            raise RuntimeError("the handler rolled its transaction back") from error
        check_result(result)
        check_connection(connection, self._atomic)

    def _send_answer(self, connection: Connection, statement: Statement) -> None:
        """If the connection is lost, use new ones. The message would otherwise wait for the end of its lease, and run again."""
        for tries in itertools.count(1):
            try:
                with contextlib.nullcontext(connection) if tries == 1 and not connection.closed else self._new_connection() as sender:
                    sender.rollback()  # whatever the handler has left open
                    sender.execute(*statement)
                return
            except psycopg.Error as error:
                for seconds in self._resend_pauses(error, tries):
                    time.sleep(seconds)
