"""Running the runner's own statements: pops, answers, renewals and the like.

Words used here:
- own statement: one that the runner sends for itself, such as a pop, not one of a handler.
- lender: the handlers' pool, from which a Worker borrows, as it has no connections of its own.
- full: the server has just refused a connection because it has too many.
- cut: to shut a socket down from another thread, so that whoever waits on it gets an error.
- token: a random comment in front of our statements, by which pg_stat_activity shows them.
"""

from __future__ import annotations

import json
import math
from typing import Any

import psycopg
from psycopg.pq import TransactionStatus

from ..rules.errors import sqlstate
from ..time.clock import monotonic
from .driver import checked, has_green_threads
from .servers import SURVEY, Parameters, ServerFeatures, Servers
from .socket import WatchedSocket
from .sql_text import literal
from .waiting import run_blocking

# On a full server, wait so many seconds for another thread's connection before opening one.
TURN = 0.5

# The connection has failed, its server is stopping or is a standby, or the extension has moved.
_NEEDS_NEW_CONNECTION = ("08", "57P", "25006", "3F000")


class Silence(psycopg.OperationalError):
    """The runner has given up a connection on which no reply came."""


async def _connect_in_utf8(parameters: Parameters) -> Any:
    utf8: Parameters = {**parameters, "client_encoding": "UTF8"}
    return psycopg.connect(**utf8)


class OwnStatements:
    """One thread's way to the server.

    Each statement takes a connection from the runner's own pool, and puts it back. If the server
    has a lender instead, the connection is kept until rest(). It is then given back if it was
    borrowed, and closed if the lender had none.

    Results come as text or JSON, past the driver's adapters. So no DateStyle or loader matters.
    """

    def __init__(self, servers: Servers, patience: float = math.inf) -> None:
        """A statement is given up after `patience` seconds, or when Watchdog finds it lost."""
        self.socket: WatchedSocket | None = None  # of the connection in hand
        self.is_open = False  # If the last statement has failed, its connection was not the cause.
        self._servers = servers
        self._patience = patience
        self._connection: Any = None
        self._is_counted = False  # in the runner's own pool
        self._is_borrowed = False

    def open(self) -> None:
        """Make sure that the server has been reached, so that servers.features is up to date."""
        if self._servers.lender is not None or not self._servers.own_pool.has_one():
            self._acquire()
            self._share()

    def text(self, sql: str, sleeps: float = 0) -> str:
        """Run a statement, which may sleep for so many seconds, and return its only value.

        If it succeeds, it must leave no transaction open.
        """
        self._acquire()
        try:
            return self._execute(sql, sleeps)
        except psycopg.Error:
            if self._is_in_failed_transaction():
                # A text with a BEGIN has failed. The next user needs a clean connection.
                self._execute("ROLLBACK")
            raise
        finally:
            self._share()

    def value(self, sql: str) -> Any:
        """Run a statement whose only value is JSON, and decode that. Without one, return None."""
        return json.loads(self.text(sql))

    def value_and_roll_back(self, sql: str) -> Any:
        """Like value(), for a statement that is only a trial. It waits a second for a lock."""
        self._acquire()
        try:
            return json.loads(self._execute(f"BEGIN; SET LOCAL lock_timeout = '1 s'; {sql}"))
        finally:
            if self._connection is not None:  # It is None if the connection was lost.
                self.text("ROLLBACK")

    def rest(self) -> None:
        """Say that no statement follows at once, so that a lender can have its connection back."""
        lender = self._servers.lender

        # The runner's own pool has its connection back already, or none is in hand.
        if lender is None or self.socket is None:
            return
        if self._is_borrowed and not self.socket.is_cut:
            self.is_open = False
            lender.take_back(self._detach())
        else:
            self.close()  # It is broken, or we opened it because the lender had none.

    def close(self) -> None:
        """Close the connection in hand, if there is one."""
        self.is_open = False
        if self._connection is None:
            return
        connection = self._detach()
        if self._is_counted:
            self._servers.own_pool.drop(connection)
        else:
            connection.pgconn.finish()
            connection.qlog_socket.close()

    # Getting a connection

    def _acquire(self) -> None:
        """Have a connection in hand."""
        if self.socket is not None and not self.socket.is_cut:
            return
        self.close()
        if self._servers.lender is None:
            self._acquire_own()
        else:
            self._borrow(self._servers.lender.take())

    def _acquire_own(self) -> None:
        """Take an idle connection of the runner's own pool, or else open one."""
        servers = self._servers
        while True:
            # A full server would refuse a new one, so then wait a while for another thread's.
            connection = servers.own_pool.take(TURN if servers.is_full() else 0)
            if connection is not None:
                return self._attach(connection, is_counted=True)
            try:
                self._connect()
            except psycopg.OperationalError:
                if servers.is_full() and servers.own_pool.count > 0:
                    continue  # Take turns with the thread that has one.
                raise
            self._is_counted = True
            return servers.own_pool.note_opened()

    def _borrow(self, connection: Any) -> None:
        if connection is None:
            self._connect()
        else:
            self._attach(connection, is_borrowed=True)

    def _connect(self) -> None:
        """Open a connection, take the runner's role, and ask what the server offers."""
        servers = self._servers
        connection, address = run_blocking(servers.connect(servers.addresses(), _connect_in_utf8))
        connection.qlog_socket = WatchedSocket(connection.fileno(), address)
        self._attach(connection)
        try:
            if servers.role is not None:  # A pooler would refuse it as an option of the login.
                self._execute(f"SELECT set_config('role', {literal(servers.role)}, false)")
            survey = self._execute(SURVEY)
            servers.features = ServerFeatures.of_survey(survey, connection.pgconn.backend_pid)
        except BaseException:
            self.close()  # A connection without its role must not be used.
            raise

    def _attach(self, connection: Any, is_counted: bool = False, is_borrowed: bool = False) -> None:
        """Take a connection in hand, and let the watchdog see its socket.

        is_counted says that it belongs to the runner's own pool, and is_borrowed to the lender.
        """
        self._connection = connection
        self._is_counted = is_counted
        self._is_borrowed = is_borrowed
        self.is_open = True
        self.socket = connection.qlog_socket
        connection.qlog_socket.note_process(None)
        self._servers.sockets.add(connection.qlog_socket)

    def _detach(self) -> Any:
        """Return the connection in hand, which is then no longer watched."""
        connection = self._connection
        self._connection = self.socket = None
        self._servers.sockets.discard(connection.qlog_socket)
        return connection

    def _share(self) -> None:
        """Put a connection of the runner's own pool back, for the other threads."""
        if self._connection is not None and self._is_counted:
            self._servers.own_pool.put(self._detach())

    # Running a statement

    def _is_in_failed_transaction(self) -> bool:
        if self._connection is None:
            return False
        return bool(self._connection.pgconn.transaction_status == TransactionStatus.INERROR)

    def _execute(self, sql: str, sleeps: float = 0) -> str:
        """Run SQL on the connection in hand, and return its first value as text, or "null"."""
        watched = self.socket
        assert watched is not None

        # Other threads watch these two times, and cut the socket if no reply comes. The statement's
        # own sleep does not count as waiting.
        watched.waiting_since = monotonic() + sleeps
        watched.deadline = watched.waiting_since + self._patience
        try:
            result = self._send(self._encoded(sql, watched))
        except psycopg.Error as error:
            self._close_if_lost(error, watched)
            if watched.is_cut:  # The driver's error would only say that the connection is closed.
                raise Silence("no reply came from the server") from error
            raise
        finally:
            watched.waiting_since = None
            watched.deadline = math.inf
        value: bytes | None = result.get_value(0, 0) if result.ntuples else None
        return value.decode() if value else "null"

    def _encoded(self, sql: str, watched: WatchedSocket) -> bytes:
        """Return the statement as bytes, with its token in front.

        A borrowed connection may have another encoding than UTF-8. The statement is then sent in
        that encoding, but its result must still come in UTF-8.
        """
        encoding = "utf-8"
        if self._connection.pgconn.parameter_status(b"client_encoding") != b"UTF8":
            if sql.lstrip().startswith("SELECT"):  # Only our SELECTs return text that needs it.
                sql = f"SET LOCAL client_encoding = 'UTF8'; {sql}"
            if self._connection.info.encoding != "ascii":  # SQL_ASCII takes any bytes.
                encoding = self._connection.info.encoding
        return watched.tagged(sql).encode(encoding, errors="replace")

    def _send(self, statement: bytes) -> Any:
        """Return libpq's last result. One call into libpq competes least with the handlers."""
        # Under gevent or eventlet, that call would block all threads. psycopg's cursor yields to
        # them.
        if has_green_threads() and isinstance(self._connection, psycopg.Connection):
            cursor = psycopg.Cursor(self._connection).execute(statement)
            while cursor.nextset():
                pass
            return cursor.pgresult
        return checked(self._connection.pgconn.exec_(statement), "utf-8")

    def _close_if_lost(self, error: psycopg.Error, watched: WatchedSocket) -> None:
        """Close the connection if the error shows that it is broken or leads to the wrong place."""
        is_gone = watched.is_cut or self._connection.closed
        if not is_gone and not sqlstate(error).startswith(_NEEDS_NEW_CONNECTION):
            return
        self._servers.losses += 1  # The handlers' pool then distrusts its idle connections.
        self.close()

        # The idle ones are probably lost too, so close them. On a full server they stay, as it
        # might give no new one, unless this one has even gone silent.
        if watched.is_cut or not self._servers.is_full():
            self._servers.own_pool.trim(0)
