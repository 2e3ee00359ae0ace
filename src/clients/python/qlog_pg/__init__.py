"""Producers and workers for qlog. See doc/howto/python.md."""

import logging
from importlib import import_module
from typing import TYPE_CHECKING

from .message import Message, Reject, Snooze
from .producer import push, push_async, push_batch, push_batch_async
from .testing import assert_pushed, assert_pushed_async

__all__ = ["AsyncWorker", "Message", "Reject", "Snooze", "Worker",
           "assert_pushed", "assert_pushed_async", "push", "push_async", "push_batch", "push_batch_async"]

log = logging.getLogger("qlog")

# Only the workers need psycopg 3, so they are imported at their first use.
if TYPE_CHECKING:
    from .async_worker import AsyncWorker
    from .worker import Worker
else:
    def __getattr__(name: str) -> object:
        module = {"AsyncWorker": ".async_worker", "Worker": ".worker"}.get(name)
        if module is None:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(module, __name__), name)
