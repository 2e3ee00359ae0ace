"""Watching and cutting a connection from outside its driver."""

from __future__ import annotations

import contextlib
import secrets
import socket
import sys
import threading
from typing import Callable, NamedTuple

_TCP_CLOSE = 7


class Address(NamedTuple):
    host: str = ""
    hostaddr: str = ""
    port: str = ""


class Backend(NamedTuple):
    """A server process, and an SQL condition on pg_stat_activity that tells it from later users of its pid."""

    pid: int
    condition: str
    is_direct: bool  # No pooler is in between.


class Line:
    """The socket of a connection, which other threads may watch and cut."""

    def __init__(self, fileno: int, address: Address | None = None) -> None:
        # Our own descriptor cannot come to mean another socket, whenever the driver closes its one.
        self._socket = socket.socket(fileno=socket.dup(fileno))
        self._socket.setblocking(False)
        self._lock = threading.Lock()
        self.address = address
        self.token = secrets.token_hex(
            8
        )  # begins our own statements, to find them in pg_stat_activity
        self.is_ours = True  # The statement is the runner's, and not a handler's.
        self.backend: Backend | None = None
        self.knows_backend: Callable[[], bool] = lambda: (
            False
        )  # Behind a pooler, it changes with the transaction.
        self.is_active: Callable[[], bool] | None = (
            None  # for a driver that does not keep `since` itself
        )
        self.since: float | None = None  # from when a reply has been due
        self.deadline = float("inf")
        self.is_cut = False

    def tagged(self, sql: str) -> str:
        return f"/* {self.token} */ {sql}"

    def has_input(self) -> bool:
        with self._lock, contextlib.suppress(OSError):
            self._socket.recv(1, socket.MSG_PEEK)
            return True
        return False

    def has_timed_out(self) -> bool:
        """Has the kernel given up the connection, because its packets got no answer? The driver's error does not tell."""
        if sys.platform == "linux":
            with self._lock, contextlib.suppress(OSError):
                state, _, retransmissions, keepalives = self._socket.getsockopt(
                    socket.IPPROTO_TCP, socket.TCP_INFO, 4
                )
                return state == _TCP_CLOSE and retransmissions + keepalives > 0
        return False

    def cut(self) -> None:
        """Make the driver see the end of its connection, even while it waits."""
        with self._lock, contextlib.suppress(OSError):
            self.is_cut = True
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        with self._lock:
            self._socket.close()
