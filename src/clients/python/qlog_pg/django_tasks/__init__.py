"""A back end for Django's tasks, and an app with its command. See doc/howto/django-tasks.md."""

from .backend import Backend
from .worker import runner

__all__ = ["Backend", "runner"]
