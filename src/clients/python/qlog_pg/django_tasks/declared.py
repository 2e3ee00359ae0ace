"""Which tasks a process knows."""

from __future__ import annotations

import functools
import sys

from django.core import checks
from django.tasks.base import Task
from django.utils.module_loading import autodiscover_modules

from ..call.log import warn


def declared_task(path: object) -> Task | None:
    """Return the task of that name, if its module is loaded.

    Nothing is imported, as that would run whatever code a payload names.
    """
    module, _, name = str(path).rpartition(".")
    found = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    return found if isinstance(found, Task) else None


def load_tasks() -> None:
    """Import the modules in which a worker finds its tasks, however it was started."""
    autodiscover_modules("tasks")
    _load_what_checks_load()


@functools.cache
def _load_what_checks_load() -> None:
    """manage.py runs the checks, which import the URLconf, its views, template tags and more."""
    try:
        checks.run_checks()
    except Exception as error:
        # A worker may lack what only the views need, and can still run the other tasks.
        warn("tasks outside the modules named tasks may be unknown to this worker", error=error)
