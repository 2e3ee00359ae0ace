"""Delivering messages from a worker's event loop, which Kombu calls the hub, or without one."""

from __future__ import annotations

import contextlib
import math
import os
import socket
import threading
import time
from typing import Any, Callable

from .database import any_readable


class Loop:
    def __init__(self, deliver: Callable[[], bool], is_holding: Callable[[], bool]) -> None:
        """`deliver` hands out the next message without waiting, and tells whether there was one."""
        self._deliver, self._is_holding = deliver, is_holding
        self._sockets: list[int] = []  # of the connections that wait for messages
        self._copies: dict[int, int] = {}  # of those sockets, for the hub
        self._hub: Any = None
        self._is_awake = False
        self._turning = threading.RLock()
        self._active_at = 0.0
        self._timer_at = math.inf
        self._drain_ends_at = math.inf

    def attach(self, hub: Any) -> None:
        self._hub = hub
        self._bell, self._ringer = socket.socketpair()  # The bell is readable while we are awake.
        self._bell.setblocking(False)
        hub.add_reader(self._bell, self._on_bell)

    def detach(self) -> None:
        if self._hub is not None:
            self._hub.remove(self._bell)
            self._hub = None
            self._bell.close()
            self._ringer.close()

    def watch(self, waiting: int) -> None:
        self._sockets.append(waiting)
        if self._hub is not None:
            # libpq closes a broken socket. If a forked child still has it, epoll would go on
            # reporting it, and a closed descriptor cannot be removed from there.
            self._copies[waiting] = os.dup(waiting)
            self._hub.add_reader(self._copies[waiting], self.wake)

    def unwatch(self, waiting: int) -> None:
        self._sockets.remove(waiting)
        if (copy := self._copies.pop(waiting, None)) is not None:
            if self._hub is not None:
                self._hub.remove(copy)
            os.close(copy)

    def wake(self) -> None:
        if self._hub is not None and not self._is_awake:
            self._is_awake = True
            self._ringer.send(b"!")

    def _patience(self) -> float:
        """Return the seconds until the next look.

        A pool of threads or greenlets leaves its acks for the loop, but does not wake it. So we
        look soon after a delivery, and less often as the task goes on.
        """
        if not self._is_holding():
            return 0.5
        return min(0.002 + (time.monotonic() - self._active_at) / 8, 0.5)

    def _on_bell(self) -> None:
        """Workers that a test starts in one process share the hub, so each thread hears this."""
        if self._turning.acquire(timeout=0.01):
            try:
                self._turn()
            finally:
                self._turning.release()

    def _turn(self) -> None:
        """Deliver only once, so that the hub sends each ack before a solo pool's next task."""
        if self._deliver():
            self._active_at = time.monotonic()
            return
        with contextlib.suppress(BlockingIOError):  # Another thread has heard the same ring.
            self._bell.recv(1)
        self._is_awake = False
        seconds = self._patience()
        due = time.monotonic() + seconds
        if due < self._timer_at:
            self._timer_at = due
            self._hub.call_later(seconds, self._on_timer, due)

    def _on_timer(self, due: float) -> None:
        if due == self._timer_at:  # Otherwise an earlier timer has replaced this one.
            self._timer_at = math.inf
            self.wake()

    def drain(self, timeout: float | None) -> None:
        """Wait for a message, and deliver it. With tasks in hand, this times out early."""
        self._drain_ends_at = math.inf if timeout is None else time.monotonic() + timeout
        try:
            self._drain()
        finally:
            self._drain_ends_at = math.inf

    def seconds_left(self) -> float:
        return self._drain_ends_at - time.monotonic()

    def _drain(self) -> None:
        while not self._deliver():
            left = self.seconds_left()
            if left <= 0:
                raise socket.timeout()
            has_news = any_readable(self._sockets, min(left, self._patience()))
            if not has_news and self._is_holding() and left < math.inf:
                raise socket.timeout()  # A worker without a hub sends its acks between two calls.
        self._active_at = time.monotonic()
