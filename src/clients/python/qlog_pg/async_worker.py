"""The worker for coroutine functions."""

from __future__ import annotations

import inspect
from typing import Any, Awaitable, Callable

from .async_runner import AsyncRunner
from .completion import AsyncConnection
from .job import AsyncJob
from .message import Message
from .worker import WorkerBase, as_message


class AsyncWorker(WorkerBase[Callable[[AsyncConnection, Message], Awaitable[object]]], AsyncRunner):
    """Like Worker, with tasks instead of threads."""

    @staticmethod
    def _job_handler(
        handler: Callable[[AsyncConnection, Message], Awaitable[object]],
    ) -> Callable[[Any], object]:
        async def handle(job: AsyncJob[Any]) -> object:
            db = await job.db()
            result = handler(db, as_message(job, db))
            if not inspect.isawaitable(result):
                raise TypeError(
                    "the handler returned nothing to await; an ordinary function needs Worker"
                )
            return await result

        return handle
