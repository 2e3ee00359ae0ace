"""The text that the server keeps of a failed attempt, and Django's view of it.

A failed job has no outcome, only the reason of its nack. So a worker appends a last line to that:
    task shop.tasks.send raised builtins.KeyError; started 2030-01-31T12:00:00+00:00 on host:4711
The server's own reasons, such as "lease expired", lack that line.
"""

from __future__ import annotations

import builtins
import pkgutil
import re
from datetime import datetime
from typing import NamedTuple

from django.tasks.base import TaskError

from ..rules.errors import Reject

_REASON_BYTES = 1024  # what the server keeps
_LAST_LINE = re.compile(
    r"\ntask \S+ raised (\S+); started (\d{4}-\d\d-\d\dT[\d:.]+\+00:00) on (\S+)\Z"
)
_CLASS_AT_START = re.compile(r"[\w.<>]+(?=:|\n|$)")


class NotJson(Reject):
    """A task has returned what cannot be stored. Django's users expect the class of the cause."""


class Error(TaskError):  # type: ignore[misc]
    """Unlike Django's class, this one also finds a nested class, such as Item.DoesNotExist."""

    @property
    def exception_class(self) -> type[BaseException]:
        try:
            found = pkgutil.resolve_name(self.exception_class_path)
        except (AttributeError, ValueError):
            found = None
        if not (isinstance(found, type) and issubclass(found, BaseException)):
            found = super().exception_class  # This raises the error that Django documents.
        return found  # type: ignore[no-any-return]


class Failure(NamedTuple):
    error: Error
    started_at: datetime | None = None
    worker: str = ""


def class_path(error: BaseException) -> str:
    kind = type(error.__cause__ if isinstance(error, NotJson) else error)
    return f"{kind.__module__}.{kind.__qualname__}"


def write_failure(
    reason: str, task: str, error: BaseException, started_at: datetime, worker: str
) -> str:
    """Return the reason with its last line, for which the rest is cut if need be."""
    line = f"\ntask {task} raised {class_path(error)}; started {started_at.isoformat()} on {worker}"
    room = max(_REASON_BYTES - len(line.encode()), 0)
    return reason.encode()[:room].decode(errors="ignore") + line


def read_failure(reason: str) -> Failure:
    line = _LAST_LINE.search(reason)
    path = _class_at_start(reason) if line is None else line[1]

    # Reasons that are stored may name our errors by a module that is gone.
    path = re.sub(r"^qlog_pg\.message\.", "qlog_pg.", path)
    error = Error(exception_class_path=path, traceback=reason)
    if line is None:
        return Failure(error)
    return Failure(error, datetime.fromisoformat(line[2]), line[3])


def _class_at_start(reason: str) -> str:
    """Django needs a class for each error. A reason that names none gets RuntimeError."""
    found = _CLASS_AT_START.match(reason)
    if found and "." in found[0]:
        return found[0]
    if found and isinstance(getattr(builtins, found[0], None), type):
        return f"builtins.{found[0]}"
    return "builtins.RuntimeError"
