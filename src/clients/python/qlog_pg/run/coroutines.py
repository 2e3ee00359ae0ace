"""Slots that are tasks of asyncio, for coroutine functions.

Pops, answers and renewals go on in threads, even while the event loop is blocked.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import threading
from concurrent.futures import Future
from types import CoroutineType
from typing import Any, Callable, Coroutine, TypeVar

from ..call.call import Call
from ..call.handling import Slots, Stall, check_has_run
from ..call.watching import has_sentry, own_sentry_scope
from ..db.connection import TracedAsyncConnection, TracedAsyncCursor
from ..db.servers import Parameters
from ..rules.answers import Answer
from ..time import clock

T = TypeVar("T")


class Coroutines(Slots):
    is_async = True

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.tasks: set[asyncio.Task[None]] = set()  # one for each slot that is not idle
        self._state.backlog.use_tasks(self.add_slot)
        self._loop = asyncio.get_running_loop()
        self._thread_of_loop = threading.get_ident()
        self._initial_context = contextvars.copy_context()

        # stall() finds a blocked event loop by sending it a callback, the ping. _blocker is the
        # task that the loop was running while the ping was pending, and _blocked_at since when.
        self._is_ping_pending = False
        self._blocker: object = None
        self._blocked_at = 0.0

    def _call_in_loop(self, function: Callable[[], object]) -> None:
        # Waking the loop takes system calls, which its own thread can spare.
        is_in_loop = threading.get_ident() == self._thread_of_loop
        call_soon = self._loop.call_soon if is_in_loop else self._loop.call_soon_threadsafe
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            call_soon(function, context=self._initial_context)

    def add_slot(self) -> None:
        self._call_in_loop(self._start_task)

    def _start_task(self, finished: Call | None = None) -> None:
        self.tasks.add(self._loop.create_task(self._work(finished)))

    def interrupt(self, slot: Any) -> None:
        self._call_in_loop(slot.cancel)

    async def _work(self, finished: Call | None) -> None:
        """Hand in the slot's finished call, and run the next one.

        The slot then goes on as a new task, so that no context variable reaches the next job.
        """
        slot: Any = asyncio.current_task()
        try:
            found = self._state.backlog.next_call(slot, finished)
            if isinstance(found, Call):  # Otherwise the slot is idle, or the run is stopping.
                if has_sentry():
                    with own_sentry_scope():
                        await self.perform(found)
                else:
                    await self.perform(found)

                # The run has replaced the slot of an abandoned call, so this one just ends.
                if not found.is_abandoned:
                    self._initial_context.copy().run(self._start_task, found)
        except BaseException as error:
            self._lose_slot(slot, error)
        finally:
            self.tasks.discard(slot)

    def stall(self, now: float) -> Stall | None:
        """Return who blocks the event loop and for how long, or None if it is not blocked.

        The run's thread calls this regularly. It sends the loop a ping, a callback that only clears
        a flag. If the flag is still set at the next call, the loop is blocked.
        """
        if not self._is_ping_pending:
            self._is_ping_pending = True
            self._blocked_at = now
            self._call_in_loop(self._answer_ping)
            return None

        # The loop has not run the ping yet. If it has moved on to another task, the count starts
        # anew, so that no task is blamed for the time of an earlier task.
        blocker = asyncio.current_task(self._loop)
        if blocker is not self._blocker:
            self._blocker = blocker
            self._blocked_at = now

        # The stall names no slot if the blocker is a callback or a task that is not ours.
        return Stall(blocker if blocker in self.tasks else None, now - self._blocked_at)

    def _answer_ping(self) -> None:
        self._is_ping_pending = False

    def close_idle_of_orms(self) -> None:
        for orm in self.orms:
            asyncio.run_coroutine_threadsafe(orm.close_idle(), self._loop)

    def call_hook(self, function: Callable[[], object]) -> None:
        asyncio.run_coroutine_threadsafe(self.call_function(function), self._loop).result()

    def spawn(self, coroutine: Coroutine[Any, Any, None]) -> Future[None]:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop)

    async def sleep(self, seconds: float) -> None:
        await clock.sleep(seconds)

    async def wait(self, future: Future[None]) -> None:
        """Unlike wrap_future(), this needs no system call if the loop's own thread resolves it."""
        event = asyncio.Event()
        future.add_done_callback(lambda _: self._call_in_loop(event.set))
        await event.wait()

    async def offload(self, function: Callable[[], T]) -> T:
        return await asyncio.to_thread(function)

    async def connect(self, parameters: Parameters) -> Any:
        return await TracedAsyncConnection.connect(cursor_factory=TracedAsyncCursor, **parameters)

    @staticmethod
    async def call_function(function: Callable[..., object], *job: object) -> object:
        """Await a handler, and whatever it returns that is still at work. Return its result."""
        result = function(*job)
        if isinstance(result, CoroutineType):  # The usual case needs no further check.
            result = await result
        elif job and not inspect.isawaitable(result):  # A step or hook may be an ordinary function.
            raise TypeError(
                "the handler returned nothing to await; an ordinary function needs Runner"
            )

        # The handler may return a coroutine, a task or an executor's future. The job is done only
        # when that has finished too.
        while result is not None and (inspect.isawaitable(result) or isinstance(result, Future)):
            result = await (asyncio.wrap_future(result) if isinstance(result, Future) else result)

        # The handler may have started tasks that send statements, without awaiting them. Give them
        # a turn, so that their statements come before the ack.
        await asyncio.sleep(0)
        if result is not None:  # None is the usual result, and needs no check.
            # This raises an error for a result whose work has not run, such as a generator.
            check_has_run(result)
        return result

    async def open(self, call: Call, attribute: str) -> Any:
        call.opening = call.opening or asyncio.Lock()
        async with call.opening:
            return await self._opener.handle_for(call, attribute)

    async def _answer_failure(self, call: Call, error: BaseException) -> Answer:
        """Let other tasks run once, and then return the answer to a failed call.

        Jobs that fail without awaiting anything would otherwise keep the event loop to themselves.
        Also, the error may come from a cancel of all tasks of the loop. AsyncRunner.run() then gets
        its own cancel during this turn, and releases the job, which saves it an attempt.
        """
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
        return await super()._answer_failure(call, error)
