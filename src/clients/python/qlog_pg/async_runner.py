"""The runner for coroutine functions."""

from __future__ import annotations

import asyncio
import json
from typing import Any, Callable

from .call.handling import JobClasses
from .call.state import Drain
from .job import AsyncBatch, AsyncJob
from .rehearsal.rehearsal import made_up_row
from .rules.queues import T, TypedQueue, name_and_dumps
from .run.coroutines import Coroutines
from .run.signals import SIGNAL_DELAY
from .runner import Events, RunnerBase, checked_drain
from .time.durations import Duration


class AsyncRunner(RunnerBase):
    """Like Runner, with tasks instead of threads."""

    _slots_class = Coroutines
    _job_classes = JobClasses(AsyncJob, AsyncBatch)

    async def run(self) -> None:
        """Work until stop() is called. Reconnects after errors, unless they are permanent.

        If it is cancelled, it hands all jobs back.
        """
        await self._run_to_end(None)

    async def drain(
        self,
        timeout: Duration | None = "30 s",
        *,
        skip_waits: bool = False,
        events: Events | None = None,
        replay: bool = False,
    ) -> None:
        """See Runner.drain."""
        await self._run_to_end(checked_drain(timeout, skip_waits, events, replay))

    async def run_job(
        self,
        db: Any,
        queue: str | TypedQueue[T],
        payload: T,
        *,
        attempt: int = 1,
        is_last_attempt: bool = False,
        headers: Any = None,
        partition: str = "",
        dedup_id: str | None = None,
        priority: int | None = None,
        dumps: Callable[[Any], str] = json.dumps,
        events: Events | None = None,
        replay: bool = False,
    ) -> Any:
        """See Runner.run_job. Here db is asynchronous."""
        queue, dumps = name_and_dumps(queue, dumps)
        row = made_up_row(payload, dumps, partition, attempt, headers, dedup_id, priority)

        # In a task of its own, the handler has its own context variables.
        return await asyncio.create_task(
            self._rehearsal(db, events, replay).run(queue, row, is_last_attempt)
        )

    async def _run_to_end(self, drain: Drain | None) -> None:
        """Start a run, wait for its end, and raise the error that has stopped it, if any."""
        run = self._start_run(drain)
        assert isinstance(run.slots, Coroutines)
        finished = asyncio.wrap_future(run.finished)
        try:
            while not finished.done():
                # Python handles some signals only when the main thread wakes up, hence the timeout.
                await asyncio.wait([finished], timeout=SIGNAL_DELAY)
        except BaseException:  # such as CancelledError
            run.hurry()  # Hand all jobs back at once, and wait until the server knows.
            await asyncio.wrap_future(run.finished)
            raise
        finally:
            if run.finished.done() and run.slots.tasks:  # Cancelled handlers may clean up.
                await asyncio.wait(run.slots.tasks, timeout=1)
        if run.error is not None:
            raise run.error
