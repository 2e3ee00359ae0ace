"""The errors that mean something to a runner, and how any error is described to the server."""

from __future__ import annotations

import os
import traceback
from pathlib import PurePath

from ..time.durations import Duration

LEASE_LOST = "QL001"
ACK_REPEATED = "QL002"
ACK_REQUIRED = "QL003"
LOCK_TIMEOUT = "55P03"
CONFLICTS = ("40001", "40P01")  # a serialization failure, and a deadlock
_PERMANENT_CLASSES = ("22", "42", "54")  # bad argument, missing queue or privilege, fixed limit

WAY_OUT = "a handler that commits by itself needs the option atomic=False, or job.step()"

_REASON_BYTES = 1024  # what the server keeps
_CAUSES_MAX = 3
_PACKAGE = os.path.dirname(os.path.dirname(__file__)) + os.sep


class Reject(Exception):
    """Raise this in a handler to make the message a dead letter without retries."""

    __module__ = "qlog_pg.message"  # Logs and the results of Django's tasks show the public path.


class Snooze(Exception):
    """Raise this in a handler to put the message off without using up an attempt."""

    __module__ = "qlog_pg.message"

    def __init__(self, delay: Duration) -> None:
        """The delay is a timedelta, or a string such as "5 min"."""
        super().__init__(delay)
        self.delay = delay


class Blameless(RuntimeError):
    """The job has not failed, but cannot be finished here. Giving it back costs no attempt."""


class WrongDatabase(ValueError):
    """An ORM is connected to another database than the runner."""


def sqlstate(error: BaseException) -> str:
    """Return the SQLSTATE of a driver's error, also one that an ORM has wrapped, or else ""."""
    is_wrapper = type(error).__module__.startswith(("django.db", "sqlalchemy"))
    if is_wrapper and error.__cause__ is not None:
        return sqlstate(error.__cause__)
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return state if isinstance(state, str) else ""


def is_conflict(error: BaseException) -> bool:
    return sqlstate(error) in CONFLICTS


def is_permanent(error: BaseException) -> bool:
    """Would the same statement fail again, however long the runner waits?"""
    return sqlstate(error).startswith(_PERMANENT_CLASSES)


def _cut(text: str, size: int) -> str:
    """Return at most so many bytes of a text, without what the server could not store."""
    return text.replace("\0", "").encode(errors="replace")[:size].decode(errors="ignore")


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "(its text cannot be printed)"


def brief_reason(error: BaseException) -> str:
    """Return the text of an error, or else its class."""
    return _cut(_message(error) or f"{type(error).__name__}()", _REASON_BYTES)


def _headline(error: BaseException, size: int) -> str:
    """Return the class and the text of an error, in at most so many bytes."""
    name = type(error).__qualname__
    if type(error).__module__ != "builtins":
        name = f"{type(error).__module__}.{name}"
    message = _message(error).strip()
    return _cut(f"{name}: {message}" if message else name, size)


def _causes(error: BaseException) -> list[BaseException]:
    """Return the first few errors that have led to this one, as a traceback would show them."""
    causes: list[BaseException] = []
    while len(causes) < _CAUSES_MAX:
        # "raise ... from None" hides the context.
        context = None if error.__suppress_context__ else error.__context__
        cause = error.__cause__ or context
        if cause is None:
            break
        causes.append(cause)
        error = cause
    return causes


def _stack(error: BaseException) -> list[str]:
    """Return a line for each frame outside this package, from the inside out."""
    lines = []
    for frame, line_number in traceback.walk_tb(error.__traceback__):
        code = frame.f_code
        if not code.co_filename.startswith(_PACKAGE):
            short_path = "/".join(PurePath(code.co_filename).parts[-2:])
            lines.append(f"  at {code.co_name} ({short_path}:{line_number})")
    lines.reverse()
    if len(lines) > 8:
        # Keep four frames at each end: where the error was raised, and the handler.
        lines[4:-4] = ["  ..."]
    return lines


def full_reason(error: BaseException) -> str:
    """Return the class and text of an error, its causes, and its stack.

    This is the reason of a nack. The server keeps _REASON_BYTES of it. Of those, the error's own
    line gets up to 400 bytes, and its causes up to 300, 150 and 100.
    """
    lines = [_headline(error, 400)]

    if sqlstate(error) == ACK_REQUIRED:
        lines.append(WAY_OUT)

    # Each deeper cause gets fewer bytes, to leave room for the stack.
    for depth, cause in enumerate(_causes(error), start=1):
        lines.append("caused by " + _headline(cause, 300 // depth))
    return _cut("\n".join(lines + _stack(error)), _REASON_BYTES)
