"""Several processes of qlog-worker. Each is a new interpreter, so they share no connection or thread of the application.

A child reports its health on a socket, and stops when that ends. So it also stops if the parent is killed.
The parent passes no signal on: a terminal or systemd signals the children too, and a second signal would end them at once.
"""

from __future__ import annotations

import contextlib
import mmap
import signal
import socket
import subprocess
import sys
import threading
import time
from importlib import import_module
from pathlib import Path
from time import monotonic

from .base import RunnerBase
from .reports import warn
from .signals import STOP_SIGNALS

CANNOT_RUN = 78  # A child's exit status after an error that its replacement would have too.
REPORT_EVERY = 0.5
RESTART_AFTER = 1  # the least seconds between two starts of a child


def _megabytes() -> float:
    """Return the resident memory of this process, or outside Linux its peak."""
    with contextlib.suppress(OSError):
        return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE / 2**20
    resource = import_module("resource")
    return int(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss) / (
        2**20 if sys.platform == "darwin" else 2**10
    )


def report_to_parent(
    fileno: int, runner: RunnerBase, patience: str, max_memory: int | None
) -> None:
    def report(limit: int | None) -> None:
        with contextlib.suppress(OSError):
            while True:
                with contextlib.suppress(socket.timeout):
                    if not parent.recv(1):
                        break
                parent.send(b"1" if runner.is_healthy(patience) else b"0")
                if limit is not None and (size := _megabytes()) > limit and runner._retire():
                    warn("this process has grown to %.0f MB, and ends after its running jobs", size)
                    limit = None
        runner.stop()

    parent = socket.socket(fileno=fileno)
    parent.set_inheritable(False)
    parent.settimeout(REPORT_EVERY)
    threading.Thread(target=report, args=[max_memory], name="qlog report", daemon=True).start()


class _Child:
    def __init__(self, command: list[str], heard_at: float) -> None:
        self.socket, theirs = socket.socketpair()
        self.socket.setblocking(False)
        with theirs:
            self.process = subprocess.Popen(
                [*command, str(theirs.fileno())], pass_fds=[theirs.fileno()]
            )
        self.started_at, self.heard_at, self.is_healthy = monotonic(), heard_at, True

    def listen(self) -> None:
        with contextlib.suppress(OSError):
            if reports := self.socket.recv(4096):
                self.heard_at, self.is_healthy = monotonic(), reports.endswith(b"1")


class Parent:
    def __init__(self, command: list[str], count: int) -> None:
        """Each child gets the number of its socket as a further argument."""
        self._command, self._count = command, count
        self._children: list[_Child] = []
        self._signals = 0

    def is_healthy(self, patience: float) -> bool:
        return all(
            child.is_healthy and monotonic() < child.heard_at + REPORT_EVERY + patience
            for child in self._children
        )

    def _on_signal(self, *_: object) -> None:
        self._signals += 1
        for child in self._children if self._signals > 1 else ():
            child.process.kill()

    def run(self) -> int:
        """Keep the children going until a signal comes, or one cannot run. Return the exit status."""
        for number in STOP_SIGNALS:
            signal.signal(number, self._on_signal)
        self._children = [_Child(self._command, monotonic()) for _ in range(self._count)]
        while not self._signals and not any(
            child.process.returncode == CANNOT_RUN for child in self._children
        ):
            self._children = [self._tend(child) for child in self._children]
            time.sleep(0.1)
        for child in self._children:
            child.socket.close()
        statuses = [child.process.wait() for child in self._children]
        return int(CANNOT_RUN in statuses or self._signals > 1)

    def _tend(self, child: _Child) -> _Child:
        """Return the child, or its replacement."""
        child.listen()
        if (status := child.process.poll()) in (
            None,
            CANNOT_RUN,
        ) or monotonic() < child.started_at + RESTART_AFTER:
            return child
        warn("process %s has ended with status %s, and is replaced", child.process.pid, status)
        child.socket.close()
        return _Child(
            self._command, child.heard_at
        )  # Children that die before their first report must not look healthy.
