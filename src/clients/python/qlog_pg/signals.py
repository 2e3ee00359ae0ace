"""Stopping runners at SIGTERM and SIGINT, but not in the children that their handlers fork."""

from __future__ import annotations

import os
import signal
import threading
import weakref
from typing import Any, Protocol

STOP_SIGNALS = signal.SIGTERM, signal.SIGINT


class Stoppable(Protocol):
    def stop(self) -> None: ...


_signalled: list[weakref.ref[Stoppable]] = []
running: set[object] = set()  # the supervisors of this process
_forking = threading.local()


def _set_handlers(action: Any) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, action)


def _on_signal(*_: object) -> None:
    _set_handlers(signal.SIG_DFL)
    while _signalled:
        if (runner := _signalled.pop()()) is not None:
            runner.stop()


def stop_on_signals(runner: Stoppable) -> None:
    _set_handlers(_on_signal)
    _signalled.append(weakref.ref(runner))


def _before_fork() -> None:
    """A signal that reached the child before it has its default handlers would be lost."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS) if running else None


def _after_fork() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _in_child() -> None:
    """A child that is forked before run() keeps the handlers, because it may be the one that runs."""
    if running:
        running.clear()
        _signalled.clear()
        for number in STOP_SIGNALS:
            if signal.getsignal(number) is _on_signal:
                signal.signal(
                    number, _leave_to_parent if number == signal.SIGINT else signal.SIG_DFL
                )
    _after_fork()


def _leave_to_parent(*_: object) -> None:
    """A terminal sends SIGINT to the children too, but the first one lets running jobs finish."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)
