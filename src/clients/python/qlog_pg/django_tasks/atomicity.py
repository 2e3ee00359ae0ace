"""The decorators by which one task departs from the option `atomic` of its back end."""

from __future__ import annotations

from typing import Any, TypeVar

from django.tasks.base import Task

T = TypeVar("T")


def _marked(task: T, atomic: bool) -> T:
    """The mark is on the function, which all copies that Task.using() makes have in common."""
    function: Any = getattr(task, "func") if isinstance(task, Task) else task  # noqa: B009
    function.qlog_atomic = atomic
    return task


def atomic_task(task: T) -> T:
    """Run this task in one transaction, which commits with its ack. Use it with @task."""
    return _marked(task, True)


def non_atomic_task(task: T) -> T:
    """Run this task in Django's autocommit mode. Use it with @task."""
    return _marked(task, False)


def is_atomic(task: Task | None, default: bool) -> bool:
    return default if task is None else bool(getattr(task.func, "qlog_atomic", default))
