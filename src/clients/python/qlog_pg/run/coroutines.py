"""Slots that are tasks of asyncio, for coroutine functions.

Pops, answers and renewals go on in threads, even while the event loop is blocked.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import sys
import threading
from concurrent.futures import Future
from types import CoroutineType
from typing import Any, Callable, Coroutine, NoReturn, TypeVar

from ..call import watching
from ..call.call import Call, Phase
from ..call.handling import Slots, Stall, check_has_run
from ..call.watching import has_sentry, own_sentry_scope
from ..db.connection import TracedAsyncConnection, TracedAsyncCursor
from ..db.servers import Parameters
from ..rules.answers import ACK, Answer
from ..rules.settings import Handler, Settings
from ..time import clock

T = TypeVar("T")


def _is_plain(handler: Handler, settings: Settings) -> bool:
    """Is the handler the only one to see its job, with nothing to be done around it?"""
    has_extras = settings.around or handler.orm or handler.batch or callable(handler.atomic)
    can_count = hasattr(sys, "getrefcount")  # Only CPython has it.
    return can_count and not has_extras and handler.outcomes is None


def _check_awaitable(result: object) -> None:
    if not inspect.isawaitable(result):
        raise TypeError("the handler returned nothing to await; an ordinary function needs Runner")


async def _finish(result: object) -> object:
    """Wait for what a function has returned or has left at work, and return its final result."""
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


async def _raise(error: BaseException) -> NoReturn:
    raise error


class Coroutines(Slots):
    is_async = True

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.tasks: set[asyncio.Task[None]] = set()  # one for each slot that is not idle
        self._state.backlog.use_tasks(self._add_slots)
        self._loop = asyncio.get_running_loop()
        self._thread_of_loop = threading.get_ident()
        self._initial_context = contextvars.copy_context()
        settings = self._state.settings
        self._plain = {each for each in settings.handlers.values() if _is_plain(each, settings)}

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
        self._add_slots(1)

    def _add_slots(self, count: int) -> None:
        def start_tasks() -> None:
            for _ in range(count):
                self._start_task()

        self._call_in_loop(start_tasks)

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
                is_plain = found.handler in self._plain and watching.watcher is watching.NOBODY
                performance = self._perform_plain(found) if is_plain else self.perform(found)
                if has_sentry():
                    with own_sentry_scope():
                        await performance
                else:
                    await performance

                # The run has replaced the slot of an abandoned call, so this one just ends.
                if not found.is_abandoned and not self._state.backlog.rest_after(found):
                    self._initial_context.copy().run(self._start_task, found)
        except BaseException as error:
            self._lose_slot(slot, error)
        finally:
            self.tasks.discard(slot)

    async def _perform_plain(self, call: Call) -> None:
        """Like perform(), but cheaper if the handler only reads its job and returns nothing.

        Such a call needs no commit and no last turn of the event loop.
        """
        slot: Any = call.slot
        call.start_clock()
        call.is_atomic = bool(call.handler.atomic)
        try:
            job = self._classes.argument_for(self, call)
            references = sys.getrefcount(job)
            result = call.handler.function(job)
            if isinstance(result, CoroutineType):
                result = await result
            else:
                _check_awaitable(result)
        except BaseException as error:
            return await self._conclude(call, _raise(error))

        # A task that has kept the job could still ask for its transaction.
        is_kept = sys.getrefcount(job) != references
        is_used = call.opening or call.steps or call.signal
        if result is not None or is_kept or is_used or call.lease.members or slot.cancelling():
            return await self._conclude(call, _finish(result))
        call.phase = Phase.ENDED
        call.answer = ACK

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
        if job:  # A step or hook may be an ordinary function.
            _check_awaitable(result)
        return await _finish(result)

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
