"""A back end for Django's tasks, and an app with its commands. See doc/howto/django.md."""

from .atomicity import atomic_task, non_atomic_task
from .backend import Backend
from .worker import runner

__all__ = ["Backend", "atomic_task", "non_atomic_task", "runner"]
