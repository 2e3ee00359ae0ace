"""Several processes of qlog-worker.

Each child is a new interpreter, so they share no connection or thread of the application. It
reports its health on a socket, and stops when that ends. So it also stops if the parent is killed.

The parent passes no signal on: a terminal or systemd signals the children too, and a second signal
would end them at once.
"""

from __future__ import annotations

import contextlib
import mmap
import signal
import socket
import subprocess
import sys
import time
from importlib import import_module
from pathlib import Path
from typing import Callable

from ..call.log import warn
from ..time.clock import monotonic
from .signals import STOP_SIGNALS, is_echo

CANNOT_RUN = 78  # A child's exit status after an error that its replacement would have too.
REPORT_EVERY = 0.5  # seconds
RESTART_AFTER = 1  # the least seconds between two starts of a child

_HEALTHY = b"1"
_STUCK = b"0"


def _megabytes() -> float:
    """Return the resident memory of this process, or outside Linux its peak."""
    with contextlib.suppress(OSError):
        resident_pages = int(Path("/proc/self/statm").read_text().split()[1])
        return resident_pages * mmap.PAGESIZE / 2**20
    resource = import_module("resource")
    peak = int(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss)
    return peak / 2**20 if sys.platform == "darwin" else peak / 2**10  # It is in bytes or in kB.


def report_to_parent(
    fileno: int, is_healthy: Callable[[], bool], retire: Callable[[], bool], max_memory: int | None
) -> None:
    """In a child, report its health on the socket `fileno`, until the parent closes that.

    If the process outgrows max_memory megabytes, retire() lets it end after its running jobs.
    """
    parent = socket.socket(fileno=fileno)
    parent.settimeout(REPORT_EVERY)
    with contextlib.suppress(OSError):
        while True:
            with contextlib.suppress(socket.timeout):
                parent.recv(1)
                return  # The parent never sends anything, so it has closed its socket.
            parent.send(_HEALTHY if is_healthy() else _STUCK)

            # retire() returns False if the run has not begun, and the next round then tries again.
            if max_memory is not None and (size := _megabytes()) > max_memory and retire():
                warn("this process has grown to %.0f MB, and ends after its running jobs", size)
                max_memory = None  # Warn only once.


class _Child:
    """One child process, as the parent sees it."""

    def __init__(self, command: list[str], heard_at: float) -> None:
        """Start the command, with the number of the child's socket as a further argument."""
        self.socket, theirs = socket.socketpair()
        self.socket.setblocking(False)
        with theirs:
            fileno = theirs.fileno()
            self.process = subprocess.Popen([*command, str(fileno)], pass_fds=[fileno])
        self.started_at = monotonic()
        self.heard_at = heard_at
        self.is_healthy = True

    def read_reports(self) -> None:
        with contextlib.suppress(OSError):  # There are none.
            reports = self.socket.recv(4096)
            if reports:
                self.heard_at = monotonic()
                self.is_healthy = reports.endswith(_HEALTHY)


class Parent:
    """Starts `count` children, replaces those that end, and stops them at a signal."""

    def __init__(self, command: list[str], count: int) -> None:
        self._command = command
        self._count = count
        self._children: list[_Child] = []
        self._first_signal: int | None = None
        self._signalled_at = 0.0
        self._has_killed = False

    def is_healthy(self, patience: float) -> bool:
        """Has each child reported within so many seconds, and last that it is healthy?"""
        return all(
            child.is_healthy and monotonic() < child.heard_at + REPORT_EVERY + patience
            for child in self._children
        )

    def _on_signal(self, number: int, frame: object) -> None:
        """The first signal lets the children finish their jobs, and a second one kills them."""
        if self._first_signal is None:
            self._first_signal = number
            self._signalled_at = monotonic()
        elif number != self._first_signal or not is_echo(self._signalled_at):
            # The same signal within a moment does not count as a second one: a wrapper has passed
            # on what its whole process group got.
            self._has_killed = True
            for child in self._children:
                child.process.kill()

    def run(self) -> int:
        """Keep the children going until a signal comes or one cannot run. Return the status."""
        for number in STOP_SIGNALS:
            signal.signal(number, self._on_signal)
        self._children = [_Child(self._command, monotonic()) for _ in range(self._count)]
        while self._first_signal is None and not self._has_child_that_cannot_run():
            self._children = [self._tend(child) for child in self._children]
            time.sleep(0.1)
        for child in self._children:
            child.socket.close()  # That tells it to stop.
        for child in self._children:
            child.process.wait()
        return 1 if self._has_child_that_cannot_run() or self._has_killed else 0

    def _has_child_that_cannot_run(self) -> bool:
        return any(child.process.returncode == CANNOT_RUN for child in self._children)

    def _tend(self, child: _Child) -> _Child:
        """Return the child, or its replacement if it has ended."""
        child.read_reports()
        status = child.process.poll()

        # Keep the child if it still runs (None), or has ended with CANNOT_RUN, an error that a
        # replacement would have too. Also keep it for RESTART_AFTER seconds from its start, or a
        # child that crashes at once would be restarted in a tight loop.
        if status in (None, CANNOT_RUN) or monotonic() < child.started_at + RESTART_AFTER:
            return child
        warn("process %s has ended with status %s, and is replaced", child.process.pid, status)
        child.socket.close()

        # heard_at is the time of the last health report. The replacement inherits it, so that a
        # series of children that die before their first report counts as unhealthy.
        return _Child(self._command, child.heard_at)
