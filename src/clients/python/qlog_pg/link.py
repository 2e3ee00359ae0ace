"""Running the runner's own statements."""

from __future__ import annotations

import json
import sys
from time import monotonic
from typing import Any

import psycopg
from psycopg.errors import error_from_result

from .extension import FIND, FIND_JOBS, Extension
from .line import Line
from .options import BATCH_MAX
from .reports import sqlstate
from .server import Parameters, Server, Silence, run_blocking

TURN = 0.5  # On a full server, wait so many seconds for another thread's connection before trying to open one.
_LOST = (
    "08",
    "57P",
    "25006",
    "3F000",
)  # The connection has failed, its server is stopping or a standby, or the extension has moved.
_SURVEY = f"""SELECT json_build_array((SELECT json_build_array(prefix, is_router) FROM ({FIND} LIMIT 1) AS found (prefix, is_router)),
                                      NOT EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname IN ('qlog', 'qlog_router') AND extversion = '1.0'),
                                      current_database(), (SELECT setting FROM pg_catalog.pg_settings WHERE name = 'qlog.max_leases_per_cursor'),
                                      EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'qlog.require_ack'), ({FIND_JOBS}))"""


def has_green_threads() -> bool:
    return "gevent.monkey" in sys.modules or "eventlet" in sys.modules


class Link:
    """One thread's way to the server. Each statement takes one of the runner's own connections; in a Worker, it is kept until rest().

    It bypasses the driver's adapters, and gets every result as JSON. So no DateStyle or loader of the application matters.
    """

    def __init__(self, server: Server, patience: float = float("inf")) -> None:
        """A statement is given up after so many seconds. Without a limit, the keeper tells a slow one from a lost one."""
        self._server, self._patience = server, patience
        self._connection: Any = None
        self._is_own = self._is_borrowed = False
        self.line: Line | None = None
        self.is_open = False  # If the last statement has failed, its connection was not the cause.

    def open(self) -> None:
        """Make sure that the server has been reached, and that what is known of it is up to date."""
        if self._server.lender is not None or not self._server.own.has_one():
            self._acquire()
            self._share()

    def _acquire(self) -> None:
        if self.line is not None and not self.line.is_cut:
            return
        self.close()
        server = self._server
        while (
            connection := server.own.take(TURN if server.is_full() else 0)
            if server.lender is None
            else server.lender.take()
        ) is None:
            try:
                return self._connect()
            except psycopg.OperationalError:
                if server.lender is not None or not server.is_full() or not server.own.count:
                    raise
        self._use(connection, is_own=server.lender is None, is_borrowed=server.lender is not None)

    def _connect(self) -> None:
        async def driver(parameters: Parameters) -> Any:
            parameters["client_encoding"] = "UTF8"
            return psycopg.connect(**parameters)

        server = self._server
        connection, address = run_blocking(server.connect(server.addresses(), driver))
        connection.qlog_line = Line(connection.fileno(), address)
        self._use(connection)
        try:
            (
                extension,
                server.has_per_partition,
                server.database,
                leases_max,
                server.has_guard,
                server.jobs_prefix,
            ) = json.loads(self._execute(_SURVEY, 0))
        except BaseException:
            self.close()
            raise
        server.extension, server.batch_max = (
            Extension(*extension or ()),
            min(int(leases_max or BATCH_MAX), BATCH_MAX),
        )
        if server.lender is None:
            self._is_own = True
            server.own.note_opened()

    def _use(self, connection: Any, is_own: bool = False, is_borrowed: bool = False) -> None:
        line = connection.qlog_line
        self._connection, self._is_own, self._is_borrowed, self.is_open = (
            connection,
            is_own,
            is_borrowed,
            True,
        )
        self.line, line.is_ours, line.backend = line, True, None
        self._server.lines.add(line)

    def _detach(self) -> Any:
        connection, self._connection, self.line = self._connection, None, None
        self._server.lines.discard(connection.qlog_line)
        return connection

    def _share(self) -> None:
        if self._connection is not None and self._is_own:
            self._server.own.put(self._detach())

    def text(self, sql: str, sleeps: float = 0) -> str:
        """Run a statement, which may sleep for so many seconds, and return its only value. It must leave no transaction open."""
        self._acquire()
        try:
            return self._execute(sql, sleeps)
        except psycopg.Error:
            if (
                self._connection is not None
                and self._connection.pgconn.transaction_status
                == psycopg.pq.TransactionStatus.INERROR
            ):
                self._execute("ROLLBACK", 0)
            raise
        finally:
            self._share()

    def value(self, sql: str) -> Any:
        return json.loads(self.text(sql))

    def _encode(self, sql: str) -> bytes:
        """Results come in UTF-8, as the messages are stored, even on a borrowed connection with another encoding."""
        assert self.line is not None
        if self._connection.pgconn.parameter_status(b"client_encoding") == b"UTF8":
            return self.line.tagged(sql).encode(errors="replace")
        sql = (
            f"SET LOCAL client_encoding = 'UTF8'; {sql}"
            if sql.lstrip().startswith("SELECT")
            else sql
        )
        encoding = self._connection.info.encoding
        return self.line.tagged(sql).encode(
            "utf-8" if encoding == "ascii" else encoding, errors="replace"
        )

    def _send(self, statement: bytes) -> Any:
        """One call into libpq competes least with the handlers for the interpreter, but it would block all green threads."""
        if has_green_threads() and isinstance(self._connection, psycopg.Connection):
            cursor = psycopg.Cursor(self._connection).execute(statement)
            while cursor.nextset():
                pass
            return cursor.pgresult
        result = self._connection.pgconn.exec_(statement)
        if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
            raise error_from_result(result, encoding="utf-8")
        return result

    def _execute(self, sql: str, sleeps: float) -> str:
        line = self.line
        assert line is not None
        line.since = monotonic() + sleeps
        line.deadline = line.since + self._patience
        try:
            result = self._send(self._encode(sql))
        except psycopg.Error as error:
            if line.is_cut or self._connection.closed or sqlstate(error).startswith(_LOST):
                self._server.losses += 1
                self.close()
                if line.is_cut or not self._server.is_full():
                    self._server.own.trim(0)  # The idle ones are probably lost too.
            if line.is_cut:
                raise Silence("no reply came from the server") from error
            raise
        finally:
            line.since, line.deadline = None, float("inf")
        value: bytes = (result.get_value(0, 0) if result.ntuples else None) or b"null"
        return value.decode()

    def rest(self) -> None:
        """Say that no statement follows at once. If there is a lender, the connection is given up."""
        lender, line = self._server.lender, self.line
        if lender is None or line is None:
            return
        if not self._is_borrowed or line.is_cut:
            return self.close()
        self.is_open = False
        lender.put(self._detach(), was_lent=True)

    def close(self) -> None:
        self.is_open = False
        if self._connection is None:
            return
        connection = self._detach()
        if self._is_own:
            self._server.own.drop(connection)
        else:
            connection.pgconn.finish()
            connection.qlog_line.close()
