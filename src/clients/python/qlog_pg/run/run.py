"""One run of a runner: its threads, its regular tick, and its stop."""

from __future__ import annotations

import contextlib
import math
import queue
import threading
from functools import partial
from typing import Callable, Sequence

from ..call import time_limits
from ..call.call import Call
from ..call.handling import JobClasses, Slots, Stall
from ..call.log import warn, warn_about
from ..call.shared_backlog import Verdict
from ..call.state import RunState
from ..db.extension import Extension
from ..db.waiting import promise
from ..rules.answers import RELEASE, Answer
from ..time.clock import monotonic
from . import signals
from .answering import Answerer
from .cancels import signal_lost_connections
from .deaths import Deaths
from .draining import Drainer
from .popping import Popper
from .renewing import Renewer
from .scheduling import Scheduled, Scheduler

TICK = 0.05  # seconds
GRACE = 5  # seconds after the deadline of a stop, in which the last answers are sent

_NOT_DRAINED = (
    "the queues are still not empty; "
    "a job may hang, snooze or push itself again, or a queue may be paused"
)


class Run:
    """A run *works* until it is stopped. It is then *stopping*: it pops no more, gives back what
    waits, and lets calls finish until its deadline. Once the server has all answers, it is *over*.

    Its own thread never waits for the server or for a handler, so time limits always hold.
    """

    def __init__(self, state: RunState, slots_class: type[Slots], classes: JobClasses) -> None:
        # This future is resolved when the run is over and has closed its connections.
        self.finished = promise()
        self.error: BaseException | None = None  # the first that has stopped the run
        self.has_abandoned = False  # Handlers may be running on.
        self.slots = slots_class(state, classes, self)

        self._state = state
        self._settings = state.settings
        self._servers = state.servers
        self._backlog = state.backlog
        self._renewer = Renewer(state)
        self._popper = Popper(state)
        self._deaths = Deaths(state, self.slots, classes.job)
        self._threads: list[threading.Thread] = []
        if state.mode.borrows_connections:
            # A Worker sends its own statements on connections from the handlers' pool.
            self._servers.lender = self.slots.pool

        self._alarm: queue.SimpleQueue[None] = queue.SimpleQueue()  # brings the next tick forward
        self._ticked_at = monotonic()

        # Before this time, _make_room() closes no further connection of a handler.
        self._make_room_at = monotonic()
        self._stall: Stall | None = None
        self._stopped_at = math.inf
        self._deadline = math.inf  # of the calls that are running at a stop
        self._drain_deadline = math.inf

    # The start

    def start(self, schedules: Sequence[Scheduled], drain_timeout: float | None) -> None:
        """Start all threads but the slots. With a timeout, stop once the queues are empty."""
        recorder = self.slots.recorder

        # While a run is listed there, a forked child drops our signal handlers.
        signals.runs.add(self)
        self._spawn("renewer", self._renewer.run, is_vital=True)
        self._spawn("answerer", Answerer(self._state, recorder, self._deaths).run, is_vital=True)
        if self._settings.on_death is not None:
            self._spawn("deaths", self._deaths.run)
        if self._state.mode.records_outcomes:
            self._spawn("recorder", recorder.run)
        if self._settings.queues:  # A runner may have only schedules.
            self._spawn("popper", self._popper.run)
        if drain_timeout is not None:
            self._drain_deadline = monotonic() + drain_timeout
            self._spawn("drainer", self._drain)
        elif schedules:  # drain() leaves them out.
            self._spawn("scheduler", partial(self._schedule, Scheduler(self._state, schedules)))
        threading.Thread(target=self._tick_until_over, name="qlog run", daemon=True).start()

    def _spawn(self, name: str, function: Callable[[], None], is_vital: bool = False) -> None:
        """Start a thread that calls `function`. An error in that thread stops the run.

        is_vital marks the threads that renew leases and send answers. Without them the running
        calls cannot finish, so the stop then abandons those calls at once.
        """

        def run() -> None:
            try:
                function()
            except BaseException as error:
                self.fail(error)
                if is_vital:
                    self.hurry()

        thread = threading.Thread(target=run, name=f"qlog {name}", daemon=True)
        self._threads.append(thread)
        thread.start()

    def _schedule(self, scheduler: Scheduler) -> None:
        """The thread of the schedules. A push would create a missing queue without its options."""
        while not self._state.has_declared_queues:
            if self._state.stopped.wait(TICK):
                return
        scheduler.run()

    def _drain(self) -> None:
        """The thread of drain(): wait until the queues are empty, and then stop the run."""
        # Wait for the first pop. It raises the error for a missing queue, and may create the
        # consumer group, without which the queues would look empty. popped_at is 0 until then.
        while self._settings.queues and not self._popper.popped_at:
            if self._state.stopped.wait(TICK / 10):
                break
        Drainer(self._state, self.slots.recorder).run()
        self.stop()

    # For any thread

    def stop(self) -> None:
        """Stop within shutdown_timeout. This takes no lock, so a signal handler may call it."""
        self._stopped_at = min(self._stopped_at, monotonic())
        self.retire()

    def retire(self) -> None:
        """Stop, however long the running calls take."""
        self._backlog.is_stopping = True
        self._alarm.put(None)

    def hurry(self) -> None:
        """Stop without waiting for handlers."""
        self._deadline = min(self._deadline, monotonic())
        self.stop()
        self._abandon(lambda call: RELEASE)

    def fail(self, error: BaseException) -> None:
        """Stop, and let run() raise the error."""
        features = self._state.servers.features
        Extension(features.prefix, features.is_router).explain(error)
        self.error = self.error or error
        self.stop()

    def lose_slot(self, slot: object, error: BaseException) -> None:
        """Stop, because an exception has ended a slot outside its handler."""
        self.fail(error)
        self._abandon(lambda call: RELEASE if call.slot is slot else None)

    def is_healthy(self, patience: float) -> bool:
        """Return whether the run makes progress, for a health probe.

        It does if a pop or a call has ended within the last `patience` seconds, or if a running
        call has a time limit and is still within it.
        """
        stall = self._stall

        # A blocked event loop runs no job, although the threads still pop.
        if stall is not None and stall.seconds > patience:
            return False
        if not self._settings.queues:  # A runner that has only schedules never pops.
            return True
        now = monotonic()
        if now < max(self._popper.popped_at, self._backlog.last_call_ended_at) + patience:
            return True

        # A call without a time limit may hang for ever, so it is no sign of health.
        return any(now < call.deadline < math.inf for call in self._backlog.calls())

    # The run's own thread

    def _tick_until_over(self) -> None:
        """Call _tick() every TICK seconds, or sooner when woken. At the end, close the run."""
        try:
            while self._tick():
                # Only the last answers are missing, so look more often, for a quick exit.
                is_nearly_over = self._backlog.is_stopping and not self._backlog.has_calls()
                with contextlib.suppress(queue.Empty):
                    # This is a sleep that a stop can end early, by putting an item into _alarm.
                    self._alarm.get(timeout=TICK / 10 if is_nearly_over else TICK)
        except BaseException as error:
            self.fail(error)
        finally:
            self._close()
            signals.runs.discard(self)
            self.finished.set_result(None)

    def _tick(self) -> bool:
        """Do all that depends on the time. Return False once the run is over."""
        now = monotonic()
        is_stopping = self._backlog.is_stopping
        if is_stopping:
            self._set_deadline_of_stop()
        elif now > self._drain_deadline:
            self.fail(TimeoutError(_NOT_DRAINED))
            self.hurry()
        self._enforce_time_limits(now)
        self._watch_connections(now)

        # Give back the messages that have waited too long for a slot, or at a stop all of them.
        self._backlog.tidy()
        return not is_stopping or self._go_on_stopping(now)

    def _set_deadline_of_stop(self) -> None:
        """After retire(), _stopped_at stays infinite, so that the calls may take any time."""
        self._deadline = min(self._deadline, self._stopped_at + self._settings.shutdown_timeout)
        self._state.stopped.set()

    def _go_on_stopping(self, now: float) -> bool:
        """Return whether the stop must still wait: for the last answers, and then for on_death."""
        self._end_borrowed_wait()
        if not self._has_nothing_left():
            return now < self._deadline + GRACE  # The server may be unreachable.
        return bool(self._deaths.untold) and now < self._deadline

    def _watch_connections(self, now: float) -> None:
        self._cut_overdue_statements(now)
        if self._state.mode.finds_cancels:
            signal_lost_connections(self._backlog.calls())
        if self._servers.is_full():
            self._make_room(now)

        # Roll back the transactions that were begun ahead for a job that has not come.
        self.slots.pool.tidy()

    def _cut_overdue_statements(self, now: float) -> None:
        for watched in list(self._servers.sockets):
            if now > watched.deadline and not watched.has_input():
                watched.cut()

    def _enforce_time_limits(self, now: float) -> None:
        """Abandon each call that has run out of time, by any of the four limits below."""
        settings = self._settings

        # A stall is a time in which the event loop of asyncio is blocked. Threads have none.
        stall = self._stall = self.slots.stall(now)
        if stall is not None:
            # The time since the last tick counts only against the call that blocks the loop.
            time_limits.stop_clocks(self._backlog.calls(), stall, now - self._ticked_at)
            stalled = partial(time_limits.if_stalled_for_good, settings, stall)
            self._take_away(stalled, "because the event loop is blocked")
        self._ticked_at = now
        overdue = partial(time_limits.if_overdue, settings, self._state.mode, now)
        self._take_away(overdue, "by its time limit")
        unconnected = partial(time_limits.if_without_connection, now)
        self._take_away(unconnected, "because its ORM gives no connection")
        if now >= self._deadline:  # A stop has waited for shutdown_timeout.
            self._take_away(lambda call: RELEASE, "at the shutdown")

    def _make_room(self, now: float) -> None:
        """While the server refuses connections, keep exactly one for the runner's own statements.

        Spare ones are closed, so that handlers can connect. If the runner has none (it is starved),
        it cannot renew leases. Then a handler's connection is closed: an idle one if possible, and
        else that of a running call.
        """
        self._servers.own_pool.trim(1)
        if not self._servers.is_starved() or now < self._make_room_at:
            return

        # Give the renewer time to take the freed connection, before another is closed.
        self._make_room_at = now + 5 * TICK
        self.slots.close_idle_of_orms()
        if self.slots.pool.close_idle():
            return  # That has freed a connection, so no call has to suffer.
        leases = self._backlog.leases()
        holders = [call for call in self._backlog.calls() if call.has_transaction()]

        # Abandoning a call wastes its work. So wait until a renewal is urgent: a lease has used up
        # half of its time, and is not lost yet.
        if holders and any(now > lease.half_over_at and not lease.is_lost for lease in leases):
            self._take_away(
                # The last holder has started last, and so loses the least work.
                lambda call: RELEASE if call is holders[-1] else None,
                "because the runner needs its connection",
            )

    def _end_borrowed_wait(self) -> None:
        """At a stop, cut the popper's queue_wait if it runs on a connection of the handlers' pool.

        Only the class Worker borrows such connections. A queue_wait on the runner's own connection
        is left to end by itself. Cutting would destroy that connection, and the server might refuse
        a new connection for the last answers.
        """
        if self._state.mode.borrows_connections and self._backlog.is_waiting_for_messages:
            watched = self._popper.statements.socket
            if watched is not None:
                watched.cut()

    def _has_nothing_left(self) -> bool:
        """Are all messages answered, and all orphans ended, as far as the server can be reached?"""
        return self._backlog.is_empty() and (not self._servers.orphans or self._renewer.is_failing)

    def _take_away(self, verdict: Verdict, why: str) -> None:
        """Like _abandon(), with a warning for each call."""
        for call in self._abandon(verdict):
            warn_about(call, "message %s is taken away from its handler %s", call.first_id, why)

    def _abandon(self, verdict: Verdict) -> list[Call]:
        """Answer for calls without waiting for their handlers, and return those calls.

        `verdict` is given each running call, and returns its answer, or None to let it run on. An
        abandoned call loses its transaction, and its handler is told to end.
        """
        answers: dict[Call, Answer] = {}

        def judge(call: Call) -> Answer | None:
            answer = verdict(call)
            if answer is not None:
                answers[call] = call.answer or answer
                if call.answer is None and answer.kind == "nack":  # Only a time limit gives a nack.
                    error = time_limits.error_of(self._settings, call)
                    call.note_error(error, for_death_hook=self._settings.on_death is not None)
            return answer

        abandoned = self._backlog.abandon(judge)
        for call in abandoned:
            self.has_abandoned = True
            transaction = call.transaction  # The end of a step may remove it at any moment.
            if transaction is not None:
                transaction.abort()
            if call.processing is not None:
                call.processing.end(answers[call], call.error)
            call.cancel()

            # Under asyncio, this cancels the handler's task.
            self.slots.interrupt(call.slot)

            # The handler may never return, so a new slot takes the place of its old one.
            if not self._backlog.is_stopping:
                self.slots.add_slot()
        return abandoned

    def _close(self) -> None:
        """End all threads, and close all connections."""
        # Each thread waits on one of the following. Wake them all, so that they see the end.
        self._backlog.is_stopping = True
        self._state.stopped.set()
        self._state.over.set()
        self._state.wake_renewer.set()

        # At a stop, tidy() wakes the idle slots and the popper. close() wakes the answerer.
        self._backlog.tidy()
        self._backlog.close()
        self._deaths.close()
        if self._deaths.untold:
            self.has_abandoned = True
            warn("the stop does not wait for on_death of %s jobs", len(self._deaths.untold))
        for watched in list(self._servers.sockets):
            if watched.waiting_since is not None:  # Free the thread that waits for this reply.
                watched.cut()
        self.slots.pool.close()
        self._servers.own_pool.close()

        # Wait a second at most. A thread that is still connecting has no socket to cut, and ends by
        # itself later.
        deadline = monotonic() + 1
        for thread in self._threads:
            thread.join(max(deadline - monotonic(), 0))
