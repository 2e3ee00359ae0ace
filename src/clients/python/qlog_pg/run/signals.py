"""Stopping runners at SIGTERM and SIGINT, but not in the children that their handlers fork."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import threading
import weakref
from functools import partial
from typing import Protocol

from ..time.clock import monotonic

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)

# Python handles a signal only when the main thread wakes up, if it has reached another thread or
# has come just before a sleep. So the main thread sleeps for at most so many seconds.
SIGNAL_DELAY = 1

ECHO = 1  # seconds


class Stoppable(Protocol):
    def stop(self) -> None: ...


runs: set[object] = set()  # those that are under way in this process
_runners_to_stop: list[weakref.ref[Stoppable]] = []
_forking = threading.local()
_has_wakeup_fd = False  # stop_even_if_blocked() has set it.


def is_echo(first_at: float) -> bool:
    """Has a signal come so soon after the first of its kind that both have the same cause?

    A terminal or systemd signals a whole group, and a wrapper in it passes its signal on as well.
    """
    return monotonic() < first_at + ECHO


def _end(number: int, frame: object) -> None:
    """End the process at once. The kernel ignores the default action in a container's process 1."""
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
    os._exit(128 + number)


def end_at_sigterm() -> None:
    """Let SIGTERM end process 1 like any other, until a runner or the application handles it."""
    is_main = threading.current_thread() is threading.main_thread()
    if os.getpid() == 1 and is_main and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        signal.signal(signal.SIGTERM, _end)


def _end_unless_echo(first_at: float, number: int, frame: object) -> None:
    if not is_echo(first_at):
        _end(number, frame)


def _on_signal(number: int, frame: object) -> None:
    """Stop the runners, and let a second signal end the process."""
    # A terminal or systemd signals a whole process group, and a wrapper in that group passes the
    # signal on as well. So a repeat within ECHO seconds does not end the process.
    signal.signal(number, partial(_end_unless_echo, monotonic()))
    for other in STOP_SIGNALS:
        if other != number:
            signal.signal(other, _end if os.getpid() == 1 else signal.SIG_DFL)
    while _runners_to_stop:
        reference = _runners_to_stop.pop()
        runner = reference()
        if runner is not None:  # The reference is weak, so the runner may be gone.
            runner.stop()


def stop_on_signals(runner: Stoppable) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, _on_signal)
    _runners_to_stop.append(weakref.ref(runner))


def stop_even_if_blocked(runner: Stoppable) -> None:
    """After stop_on_signals(), let a thread stop the runner if the main thread cannot.

    Python calls a signal's handler only in the main thread, where a job may block the event loop.
    But it writes the signal's number to the wakeup fd at once. A process has only one of those, so
    this is for the command alone. Call it in the running loop, because uvloop sets a wakeup fd as
    it starts. Whoever has set one before gets the signals passed on.
    """
    global _has_wakeup_fd
    reader, writer = socket.socketpair()
    writer.setblocking(False)
    previous = signal.set_wakeup_fd(writer.fileno())
    others = [] if previous == -1 else [os.dup(previous)]  # Its owner may close the original.
    writer.detach()  # It stays open as long as the process lives.
    _has_wakeup_fd = True

    def watch() -> None:
        first: tuple[int, float] | None = None  # its number and time
        while received := reader.recv(1):
            for other in others:
                with contextlib.suppress(OSError):  # It is full, or nobody reads it any more.
                    os.write(other, received)
            number = received[0]

            # With another handler, the signal is the application's, or has been handled already.
            if signal.getsignal(number) is not _on_signal:
                continue
            if first is None:
                first = number, monotonic()
                runner.stop()
            elif number != first[0] or not is_echo(first[1]):
                os._exit(128 + number)

    threading.Thread(target=watch, name="qlog signals", daemon=True).start()


def _block_before_fork() -> None:
    """A signal that reached the child before it has its default handlers would be lost."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS) if runs else None


def _unblock_after_fork() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _reset_in_child() -> None:
    """After a fork, remove our signal handlers from the child, which has none of our threads.

    A child that is forked before run() keeps them, as it may call run() itself.
    """
    if runs:
        runs.clear()
        _runners_to_stop.clear()
        if _has_wakeup_fd:  # The parent reads it, and would take the child's signals for its own.
            signal.set_wakeup_fd(-1)
        for number in STOP_SIGNALS:
            handler = signal.getsignal(number)
            if handler is _on_signal and number == signal.SIGINT:
                # Ctrl-C reaches the child too, but must let the job that forked it finish.
                signal.signal(number, _leave_to_parent)
            elif handler is _on_signal or getattr(handler, "func", None) is _end_unless_echo:
                # This is one of our two handlers. Those of the application stay.
                signal.signal(number, signal.SIG_DFL)

    # The stop signals were blocked during the fork, so that none reached our handlers here.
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
