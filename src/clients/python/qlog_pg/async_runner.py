"""The runner for coroutine functions, whose slots are tasks. Pops, acks and renewals go on in threads, even while the event loop is blocked."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
from concurrent.futures import Future
from typing import Any, Callable, TypeVar

from .base import SIGNAL_DELAY, RunnerBase
from .completion import TracedAsyncConnection, TracedAsyncCursor, check_result
from .crew import Crew, Stall
from .durations import as_seconds
from .job import AsyncBatch, AsyncJob
from .message import Duration
from .rehearsal import Rehearsal, made_up_task
from .server import Parameters
from .task import ACK, Outcome, Task

T = TypeVar("T")


class Tasks(Crew):
    job_class, batch_class = AsyncJob, AsyncBatch
    failures_leave_work = (
        True  # asyncio.gather() raises the first error, and does not cancel the other tasks.
    )

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.slots: set[asyncio.Task[None]] = set()
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.copy_context()
        self._is_asked = False  # The loop has not yet answered the supervisor's last question.
        self._blocker: object = None
        self._blocked_at = 0.0

    def _in_loop(self, function: Callable[[], object]) -> None:
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            self._loop.call_soon_threadsafe(function, context=self._context)

    def add_slot(self) -> None:
        self._in_loop(self._start_slot)

    def _start_slot(self, finished: Task | None = None, outcome: Outcome = ACK) -> None:
        self.slots.add(self._loop.create_task(self._work(finished, outcome)))

    def interrupt(self, slot: Any) -> None:
        self._in_loop(slot.cancel)

    async def _work(self, finished: Task | None, outcome: Outcome) -> None:
        """Run one job. The slot then goes on as a new task of asyncio, so that no context variable reaches the next job."""
        slot: Any = asyncio.current_task()
        try:
            while isinstance(found := self._dispatcher.next(slot, finished, outcome), Future):
                finished = None
                await self.wait(found)
            if found is not None:
                found.outcome = await self.perform(found)
                if not found.abandoned:
                    self._context.copy().run(self._start_slot, found, found.outcome)
        except BaseException as error:
            self.lose_slot(slot, error)
        finally:
            self.slots.discard(slot)

    def stall(self, now: float) -> Stall | None:
        if not self._is_asked:
            self._is_asked, self._blocked_at = True, now
            self._in_loop(lambda: setattr(self, "_is_asked", False))
            return None
        if (blocker := asyncio.current_task(self._loop)) is not self._blocker:
            self._blocker, self._blocked_at = blocker, now
        return Stall(blocker if blocker in self.slots else None, now - self._blocked_at)

    def close_idle_of_orms(self) -> None:
        for orm in self._orms:
            asyncio.run_coroutine_threadsafe(orm.close_idle(), self._loop)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def wait(self, future: Future[None]) -> None:
        await asyncio.wrap_future(future)

    async def offload(self, function: Callable[[], T]) -> T:
        return await asyncio.to_thread(function)

    async def connect(self, parameters: Parameters) -> Any:
        return await TracedAsyncConnection.connect(cursor_factory=TracedAsyncCursor, **parameters)

    async def execute(self, connection: Any, sql: str) -> Any:
        return await connection.qlog_execute(sql)

    @staticmethod
    async def call(function: Callable[[Any], object], argument: object) -> object:
        result = function(argument)
        if not inspect.isawaitable(result):
            raise TypeError(
                "the handler returned nothing to await; an ordinary function needs Runner"
            )
        while result is not None and (inspect.isawaitable(result) or isinstance(result, Future)):
            result = await (asyncio.wrap_future(result) if isinstance(result, Future) else result)
        await asyncio.sleep(
            0
        )  # Other tasks get their turn, and statements that were made into tasks take their place before the ack.
        if result is not None:
            check_result(result)
        return result

    @staticmethod
    async def enter(stack: contextlib.AsyncExitStack, manager: Any) -> None:
        if hasattr(manager, "__aenter__"):
            await stack.enter_async_context(manager)
        else:
            stack.enter_context(manager)

    async def open_awaiting(self, task: Task, wanted: str) -> Any:
        task.opening = task.opening or asyncio.Lock()
        async with task.opening:
            return await self.open(task, wanted)

    async def failed(self, task: Task, error: BaseException) -> Outcome:
        # If all tasks of the loop are being cancelled, run() learns it meanwhile. Jobs that fail at once also must not keep the loop.
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
        return await super().failed(task, error)


class AsyncRunner(RunnerBase):
    """Like Runner, with tasks instead of threads."""

    _can_await = True

    async def run(self) -> None:
        """Work until stop() is called. Reconnects after errors, unless they are permanent. If cancelled, hands all jobs back."""
        await self._supervise(None)

    async def drain(self, timeout: Duration | None = "30 s") -> None:
        """See Runner.drain."""
        await self._supervise(as_seconds("timeout", timeout))

    async def run_job(self, db: Any, queue: str, payload: Any, **fields: Any) -> Any:
        """See Runner.run_job. Here db is asynchronous."""
        task = made_up_task(queue, payload, **fields)
        return await asyncio.create_task(Rehearsal(self._runner_settings, Tasks, db).run(task))

    async def _supervise(self, drain_timeout: float | None) -> None:
        supervisor = self._start_supervisor(Tasks, self._runner_settings.concurrency, drain_timeout)
        assert isinstance(supervisor.crew, Tasks)
        finished = asyncio.wrap_future(supervisor.finished)
        try:
            while not finished.done():
                await asyncio.wait([finished], timeout=SIGNAL_DELAY)
        except BaseException:
            supervisor.hurry()
            await asyncio.wrap_future(supervisor.finished)
            raise
        finally:
            if supervisor.finished.done() and supervisor.crew.slots:
                await asyncio.wait(
                    supervisor.crew.slots, timeout=1
                )  # Cancelled handlers may clean up.
        if supervisor.error is not None:
            raise supervisor.error
