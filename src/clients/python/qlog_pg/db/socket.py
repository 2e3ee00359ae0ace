"""Watching and cutting a connection from outside its driver."""

from __future__ import annotations

import contextlib
import math
import secrets
import select
import socket
import sys
import threading
from typing import Callable, NamedTuple

_TCP_CLOSE = 7  # a state in Linux's TCP_INFO
_TCP_USER_TIMEOUT = 18  # Linux's number, which older type stubs lack


def limit_unconfirmed(fileno: int, milliseconds: int) -> None:
    """Let Linux end a TCP connection whose bytes stay unconfirmed for so long, or never with 0."""
    if sys.platform == "linux":
        # A Unix socket refuses the option, and needs none.
        with contextlib.suppress(OSError), socket.socket(fileno=socket.dup(fileno)) as duplicate:
            duplicate.setsockopt(socket.IPPROTO_TCP, _TCP_USER_TIMEOUT, milliseconds)


class Address(NamedTuple):
    """These three parameters of libpq, for one server."""

    host: str = ""
    hostaddr: str = ""
    port: str = ""


class ServerProcess(NamedTuple):
    """A process of the server."""

    pid: int
    condition: str  # on pg_stat_activity, which tells it from later users of its pid
    is_direct: bool  # No pooler is in between.


class WatchedSocket:
    """The socket of a connection, which other threads may watch and cut."""

    def __init__(self, fileno: int, address: Address | None = None) -> None:
        """Watch the driver's socket `fileno`. `address` is None for an ORM's connection."""
        # Once the driver closes its descriptor, the number may be reused for another socket, which
        # cut() would then shut down. A duplicate stays ours until close().
        self._socket = socket.socket(fileno=socket.dup(fileno))

        # has_input() must not wait.
        self._socket.setblocking(False)
        self._lock = threading.Lock()
        self.address = address
        self.is_cut = False

        # The runner's own statements begin with this token, to be found in pg_stat_activity.
        self.token = secrets.token_hex(8)
        self.runs_own_statement = True

        # The watchdog finds a handler's statements by the pid of this server process, as long as
        # knows_process() is True. Behind a pooler, that ends with the job's transaction.
        self.process: ServerProcess | None = None
        self.knows_process: Callable[[], bool] = lambda: False

        self.waiting_since: float | None = None  # for a reply
        self.deadline = math.inf  # of that reply

        # An ORM's driver does not set waiting_since. For its socket, this function tells whether a
        # statement is running, and is called from time to time.
        self.is_active: Callable[[], bool] | None = None

    def tagged(self, sql: str) -> str:
        """Put the token in front of one of the runner's statements."""
        return f"/* {self.token} */ {sql}"

    def note_process(self, process: ServerProcess | None) -> None:
        """Say where a handler's statements run. None says that the runner's own follow."""
        self.process = process
        self.runs_own_statement = process is None

    def has_input(self) -> bool:
        """Has anything come that the driver has not read yet, be it the end of the connection?"""
        try:
            with self._lock:
                self._socket.recv(1, socket.MSG_PEEK)
        except OSError as error:  # A reset, or the end of the keepalives, comes as an error.
            return not isinstance(error, BlockingIOError)
        return True

    def is_closed_by_peer(self) -> bool:
        """Has the other end closed the connection, even if its last message is still unread?"""
        if not hasattr(select, "poll"):
            return False
        with self._lock, contextlib.suppress(OSError, ValueError):
            poller = select.poll()

            # Only Linux has POLLRDHUP. Others report POLLHUP as soon as one direction is closed.
            poller.register(self._socket, select.POLLHUP | getattr(select, "POLLRDHUP", 0))
            return bool(poller.poll(0)) and not self.is_cut
        return False

    def unread_error(self) -> dict[str, str]:
        """Return the fields of an error that the driver has not read yet, by their letters.

        On a Unix socket, libpq never reads the server's last error, because its own write fails
        first. Under TLS, the result is empty.
        """
        unread = b""
        with self._lock, contextlib.suppress(OSError):
            unread = self._socket.recv(65536, socket.MSG_PEEK)

        # A message begins with a letter and its length. Notices (N) and notifications (A) may
        # precede the error, and a pooler may add an error of its own.
        while unread[:1] in (b"N", b"A", b"E"):
            end = 1 + int.from_bytes(unread[1:5], "big")
            if unread.startswith(b"E"):
                fields = unread[5:end].decode(errors="replace").split("\0")
                return {field[0]: field[1:] for field in fields if field}
            unread = unread[end:]
        return {}

    def has_timed_out(self) -> bool:
        """Has the kernel closed the connection because its packets got no answer?

        The driver's error does not tell. We can ask only Linux, so elsewhere the answer is False.
        """
        if sys.platform == "linux":
            with self._lock, contextlib.suppress(OSError):
                # The first 4 bytes of Linux's struct tcp_info are tcpi_state, tcpi_ca_state,
                # tcpi_retransmits and tcpi_probes.
                info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
                state, _, retransmissions, keepalives = info

                # The kernel has closed the socket while resent packets or probes were unanswered.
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
