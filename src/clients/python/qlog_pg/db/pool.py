"""The connections that handlers get as job.db."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import Future

import psycopg

from ..time.clock import monotonic
from .connection import Connection
from .servers import Servers
from .waiting import promise

# For so many seconds, a transaction that was begun ahead waits for a job.
_SECONDS_TO_KEEP_UNUSED_BEGIN = 0.05


def destroy(connection: Connection) -> None:
    """Close a connection, whatever its handler is still doing."""
    if connection.qlog_is_waiting:
        connection.qlog_socket.cut()  # Another thread or task is inside libpq.
    else:
        connection.pgconn.finish()
    connection.qlog_socket.close()


class Pool:
    """Lets a bounded number of transactions in, in the order of their arrival.

    One that is inside takes an idle connection, or else opens one itself.
    """

    def __init__(self, servers: Servers, size: int) -> None:
        self._servers = servers
        self._size = size

        # The most transactions that may hold a connection at once. shrink() lowers this below
        # `size` while the server refuses new connections.
        self._limit = size
        self._lock = threading.Lock()

        # The transactions that may hold a connection now, and those that wait to, oldest first.
        self._admitted: set[object] = set()
        self.waiting: dict[object, Future[None]] = {}

        # Each has the count of servers.losses from when it became idle.
        self._idle: list[tuple[Connection, int]] = []
        self._is_closed = False

    def enter(self, transaction: object) -> Future[None] | None:
        """Return None if the transaction is let in at once, or else a future for its turn."""
        with self._lock:
            if len(self._admitted) < self._limit:
                self._admitted.add(transaction)
                return None
            return self.waiting.setdefault(transaction, promise())

    def leave(self, transaction: object) -> None:
        """Free a transaction's place, or end its wait. This may be called twice."""
        with self._lock:
            if transaction in self.waiting:
                self.waiting.pop(transaction).set_result(None)
            self._admitted.discard(transaction)
            if self.waiting:
                self._admit_waiting()

    def _admit_waiting(self) -> None:
        while self.waiting and len(self._admitted) < self._limit:
            first = next(iter(self.waiting))
            self._admitted.add(first)
            self.waiting.pop(first).set_result(None)

    def shrink(self) -> None:
        """The server has refused one who is inside. Make it wait for a connection of the others."""
        with self._lock:
            others = len(self._admitted) - 1
            self._limit = max(min(others, self._limit), 1)

    def tidy(self) -> None:
        """Restore the pool's limit once the server has room, and roll back unused transactions.

        A job's COMMIT may begin a transaction for the next job. If no job takes the connection
        soon, that transaction must not stay open. The run's main loop calls this, so the ROLLBACK
        is sent without waiting for its reply.
        """
        with self._lock:
            if not self._servers.refuses_logins():
                self._limit = self._size
                self._admit_waiting()
            for connection, _ in self._idle:
                begun_at = connection.qlog_begun_at
                if begun_at is not None and monotonic() > begun_at + _SECONDS_TO_KEEP_UNUSED_BEGIN:
                    connection.qlog_begun_at = None
                    with contextlib.suppress(psycopg.Error):  # Its next user will find it broken.
                        connection.qlog_send(b"ROLLBACK")

    def take(self) -> Connection | None:
        """Return an idle connection, or None if there is none that can be trusted."""
        with self._lock:
            while self._idle:
                connection, losses_when_put = self._idle.pop()

                # servers.losses counts the connections that the runner has lost. If it has risen
                # since this connection became idle, the same cause has probably broken this
                # connection too.
                if losses_when_put == self._servers.losses:
                    return connection
                destroy(connection)
            return None

    def put(self, connection: Connection) -> None:
        with self._lock:
            # A starved runner needs the place on the server for a connection of its own.
            if self._is_closed or self._servers.is_starved():
                destroy(connection)
            else:
                self._idle.append((connection, self._servers.losses))

    def close_idle(self) -> bool:
        """Close the idle connections, and return whether there were any."""
        with self._lock:
            idle, self._idle = self._idle, []
        for connection, _ in idle:
            destroy(connection)
        return bool(idle)

    def close(self) -> None:
        self._is_closed = True
        self.close_idle()
