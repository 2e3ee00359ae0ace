"""Stopping runners at SIGTERM and SIGINT, but not in the children that their handlers fork."""

from __future__ import annotations

import os
import signal
import threading
import weakref
from typing import Any, Protocol

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)

# Python handles a signal only when the main thread wakes up, if it has reached another thread or
# has come just before a sleep. So the main thread sleeps for at most so many seconds.
SIGNAL_DELAY = 1


class Stoppable(Protocol):
    def stop(self) -> None: ...


runs: set[object] = set()  # those that are under way in this process
_runners_to_stop: list[weakref.ref[Stoppable]] = []
_forking = threading.local()


def _set_handlers(action: Any) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, action)


def _on_signal(*_: object) -> None:
    """Stop the runners, and let a second signal end the process."""
    _set_handlers(signal.SIG_DFL)
    while _runners_to_stop:
        reference = _runners_to_stop.pop()
        runner = reference()
        if runner is not None:
            runner.stop()


def stop_on_signals(runner: Stoppable) -> None:
    _set_handlers(_on_signal)
    _runners_to_stop.append(weakref.ref(runner))


def _block_before_fork() -> None:
    """A signal that reached the child before it has its default handlers would be lost."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS) if runs else None


def _unblock_after_fork() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _reset_in_child() -> None:
    """Take our handlers from a child. One that is forked before run() keeps them: it may run."""
    if runs:
        runs.clear()
        _runners_to_stop.clear()
        if signal.getsignal(signal.SIGTERM) is _on_signal:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if signal.getsignal(signal.SIGINT) is _on_signal:
            signal.signal(signal.SIGINT, _leave_to_parent)
    _unblock_after_fork()


def _leave_to_parent(*_: object) -> None:
    """A terminal sends SIGINT to the children too, but the first one lets running jobs finish."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_before_fork,
        after_in_parent=_unblock_after_fork,
        after_in_child=_reset_in_child,
    )
