"""Describing errors, in the log and in the reason of a nack. Nothing here raises one."""

from __future__ import annotations

import contextlib
import logging
import os
import traceback
from pathlib import PurePath

log = logging.getLogger("qlog")

_REASON_BYTES = 1024  # what the server keeps
_PACKAGE = os.path.dirname(__file__)


def warn(message: str, *arguments: object, error: BaseException | None = None) -> None:
    with contextlib.suppress(Exception):  # A handler or filter of the application may fail.
        log.warning(message, *arguments, exc_info=error)


def report_death(message_id: str, queue: str, attempt: int, reason: str | None) -> None:
    with contextlib.suppress(Exception):
        log.error(
            'message %s is dead: queue "%s", attempt %s: %s', message_id, queue, attempt, reason
        )


def _cut(text: str, size: int) -> str:
    return text.replace("\0", "").encode(errors="replace")[:size].decode(errors="ignore")


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "(its text cannot be printed)"


def brief_reason(error: BaseException) -> str:
    return _cut(_message(error) or f"{type(error).__name__}()", _REASON_BYTES)


def _headline(error: BaseException, size: int) -> str:
    kind, message = type(error), _message(error).strip()
    name = (
        kind.__qualname__
        if kind.__module__ == "builtins"
        else f"{kind.__module__}.{kind.__qualname__}"
    )
    return _cut(f"{name}: {message}" if message else name, size)


def full_reason(error: BaseException) -> str:
    """The class and text of an error, its causes, and its stack from the inside out."""
    lines, cause = [_headline(error, 400)], error
    while (
        len(lines) < 4
        and (
            earlier := cause.__cause__
            or (None if cause.__suppress_context__ else cause.__context__)
        )
        is not None
    ):
        lines.append("caused by " + _headline(cause := earlier, 300 // len(lines)))
    frames = [
        f"  at {frame.f_code.co_name} ({'/'.join(PurePath(frame.f_code.co_filename).parts[-2:])}:{line})"
        for frame, line in traceback.walk_tb(error.__traceback__)
        if os.path.dirname(frame.f_code.co_filename) != _PACKAGE
    ][::-1]
    if len(frames) > 8:
        frames[4:-4] = ["  ..."]  # The handler is at the outer end.
    return _cut("\n".join(lines + frames), _REASON_BYTES)


def sqlstate(error: BaseException) -> str:
    """Return the SQLSTATE of an error of a driver, also one that an ORM has wrapped, or else an empty string."""
    if (
        type(error).__module__.startswith(("django.db", "sqlalchemy"))
        and error.__cause__ is not None
    ):
        return sqlstate(error.__cause__)
    state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
    return state if isinstance(state, str) else ""
