"""One run of a runner: its threads, the time limits, and the shutdown. The supervisor itself never waits for the server or a handler."""

from __future__ import annotations

import contextlib
import math
import queue
import threading
from time import monotonic
from typing import Callable

from . import signals
from .crew import Crew, Stall
from .dispatch import Dispatcher
from .drainer import Drainer
from .fetcher import Fetcher
from .keeper import Keeper
from .options import Settings
from .reports import warn
from .schedule import Schedule, Scheduler
from .server import Server
from .settler import Settler
from .task import ID, RELEASE, Outcome, Task, promise

TICK = 0.05
GRACE = 5  # seconds after the deadline of a shutdown, in which the rest is handed back


class Supervisor:
    def __init__(
        self, settings: Settings, schedules: list[Schedule], crew_class: type[Crew]
    ) -> None:
        self.finished = promise()
        self.error: BaseException | None = None
        self._settings, self._server, self._dispatcher = (
            settings,
            Server(settings.conninfo),
            Dispatcher(settings),
        )
        self._alarm: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._stopped, self._over = threading.Event(), threading.Event()
        self.has_abandoned = False
        self._deadline = self._drain_deadline = self._stopped_at = math.inf
        self._schedules = schedules
        self._ticked_at = self._make_room_at = monotonic()
        self._stall: Stall | None = None
        self._threads: list[threading.Thread] = []
        self._keeper = Keeper(settings, self._server, self._dispatcher, self._over)
        self._fetcher = Fetcher(
            settings, self._server, self._dispatcher, self._stopped, self._keeper.wake
        )
        self.crew = crew_class(
            settings,
            self._server,
            self._dispatcher,
            self._keeper.wake.set,
            self.fail,
            self._lose_slot,
        )
        if settings.is_worker:
            self._server.lender = self.crew.pool

    def start(self, drain_timeout: float | None) -> None:
        """With a timeout, run without schedules, and only until the queues are empty."""
        signals.running.add(self)
        self._spawn("keeper", self._keeper.run, vital=True)
        self._spawn(
            "settler",
            Settler(
                self._settings, self._server, self._dispatcher, self.crew.recorder, self._over
            ).run,
            vital=True,
        )
        if not self._settings.is_worker:
            self._spawn("recorder", lambda: self.crew.recorder.run(self._over))
        if self._settings.queues:
            self._spawn("fetcher", self._fetcher.run)
        if drain_timeout is not None:
            self._drain_deadline = monotonic() + drain_timeout
            self._spawn("drainer", self._drain)
        elif self._schedules:
            self._spawn("scheduler", Scheduler(self._schedules, self._server, self._stopped).run)
        threading.Thread(target=self._run, name="qlog supervisor", daemon=True).start()

    def _spawn(self, name: str, function: Callable[[], None], vital: bool = False) -> None:
        def run() -> None:
            try:
                function()
            except BaseException as error:
                self.fail(error)
                if vital:  # Without this thread, the running jobs cannot be finished.
                    self.hurry()

        self._threads.append(threading.Thread(target=run, name=f"qlog {name}", daemon=True))
        self._threads[-1].start()

    def _drain(self) -> None:
        while (
            self._settings.queues
            and not self._fetcher.popped_at
            and not self._stopped.wait(TICK / 10)
        ):
            pass  # The first pop finds a missing queue, and may create the consumer group.
        Drainer(
            self._settings, self._server, self._dispatcher, self.crew.recorder, self._stopped
        ).run()
        self.stop()

    def stop(self) -> None:
        """Takes no lock, because a signal handler may interrupt the thread that holds it."""
        self._stopped_at = min(self._stopped_at, monotonic())
        self.retire()

    def retire(self) -> None:
        """Stop, however long the running jobs take."""
        self._dispatcher.stopping = True
        self._alarm.put(None)

    def fail(self, error: BaseException) -> None:
        self.error = self.error or error
        self.stop()

    def hurry(self) -> None:
        """Stop without waiting for handlers."""
        self._deadline = min(self._deadline, monotonic())
        self.stop()
        self._abandon(lambda task, slot: RELEASE)

    def is_healthy(self, patience: float) -> bool:
        now, stall = monotonic(), self._stall
        if stall is not None and stall.seconds > patience:
            return False
        if (
            not self._settings.queues
            or now < max(self._fetcher.popped_at, self._dispatcher.finished_at) + patience
        ):
            return True
        return any(now < task.deadline < math.inf for task in self._dispatcher.running())

    def _lose_slot(self, lost: object, error: BaseException) -> None:
        """Stop, because an exception has ended a slot outside its handler."""
        self.fail(error)
        self._abandon(lambda task, slot: RELEASE if slot is lost else None)

    def _run(self) -> None:
        try:
            while self._tick():
                with contextlib.suppress(queue.Empty):
                    self._alarm.get(
                        timeout=TICK / 10
                        if self._dispatcher.stopping and not self._dispatcher.is_working()
                        else TICK
                    )
        except BaseException as error:
            self.fail(error)
        finally:
            self._close()
            signals.running.discard(self)
            self.finished.set_result(None)

    def _tick(self) -> bool:
        now, dispatcher, stopping = monotonic(), self._dispatcher, self._dispatcher.stopping
        if stopping:
            self._deadline = min(self._deadline, self._stopped_at + self._settings.shutdown_timeout)
            self._stopped.set()
        elif now > self._drain_deadline:
            self.fail(
                TimeoutError(
                    "the queues are still not empty; a job may hang, snooze or push itself again, or a queue may be paused"
                )
            )
            self.hurry()
        for line in list(self._server.lines):
            if now > line.deadline and not line.has_input():
                line.cut()
        self._stall = self.crew.stall(now)
        if self._stall is not None:
            self._allow_for(self._stall, now - self._ticked_at)
        self._ticked_at = now
        self._take_away(
            "by its time limit",
            lambda task, _: self._overdue(task) if now > task.deadline + task.stalled else None,
        )
        self._take_away(
            "because its ORM gives no connection",
            lambda task, _: RELEASE if now > task.connect_deadline + task.stalled else None,
        )
        if now >= self._deadline:
            self._take_away("at the shutdown", lambda task, _: RELEASE)
        if self._server.is_full():
            self._make_room(now)
        self.crew.pool.tidy()
        dispatcher.tidy()
        if not stopping:
            return True
        # A Runner may get no other connection for its last answers, so its wait goes on until _close().
        if (
            self._settings.is_worker
            and dispatcher.fetcher_waits
            and (waiting := self._fetcher.link.line) is not None
        ):
            waiting.cut()
        if dispatcher.is_drained() and (not self._server.orphans or self._keeper.is_failing):
            return False
        return now < self._deadline + GRACE

    def _allow_for(self, stall: Stall, seconds: float) -> None:
        """Stop the clocks of the tasks that do not block the event loop. If one step outlasts their limit, the loop may hang for good."""

        def outcome(task: Task, slot: object) -> Outcome | None:
            if slot is stall.slot:
                return None
            task.stalled += seconds
            if stall.seconds <= self._settings.timeout_of(task.lease.queue):
                return None
            return (
                self._overdue(task) if stall.slot is None else RELEASE
            )  # An unknown cause may be a task that this handler has started.

        self._take_away("because the event loop is blocked", outcome)

    def _make_room(self, now: float) -> None:
        """On a full server, the runner keeps one connection for itself: no more, and no fewer."""
        self._server.own.trim(1)
        if not self._server.is_starved() or now < self._make_room_at:
            return
        self._make_room_at = now + 5 * TICK  # By then, the keeper has tried again.
        self.crew.close_idle_of_orms()
        if not self.crew.pool.close_idle() and any(
            now > lease.half_over_at and not lease.is_lost for lease in self._dispatcher.leases()
        ):
            holders = [
                task
                for task in self._dispatcher.running()
                if task.transaction is not None and task.transaction.is_ready
            ]
            self._take_away(
                "because the runner needs its connection",
                lambda task, _: RELEASE if task in holders[-1:] else None,
            )

    def _take_away(self, why: str, outcome_of: Callable[[Task, object], Outcome | None]) -> None:
        for task in self._abandon(outcome_of):
            warn("message %s is taken away from its handler %s", task.rows[0][ID], why)

    def _overdue(self, task: Task) -> Outcome:
        seconds = self._settings.timeout_of(task.lease.queue)
        return Outcome(
            "nack", f"TimeoutError: the handler exceeded its time limit of {seconds:g} s"
        )

    def _abandon(self, outcome_of: Callable[[Task, object], Outcome | None]) -> list[Task]:
        abandoned = self._dispatcher.abandon(outcome_of)
        for task, slot in abandoned:
            self.has_abandoned = True
            if task.transaction is not None:
                task.transaction.abort()
            task.cancel()
            self.crew.interrupt(slot)
            if not self._dispatcher.stopping:
                self.crew.add_slot()
        return [task for task, _ in abandoned]

    def _close(self) -> None:
        self._dispatcher.stopping = True
        self._stopped.set()
        self._over.set()
        self._keeper.wake.set()
        self._dispatcher.tidy()
        self._dispatcher.close()
        for line in list(self._server.lines):
            if line.since is not None:
                line.cut()
        self.crew.pool.close()
        self._server.own.close()
        end = monotonic() + 1  # A thread that is still connecting will end by itself.
        for thread in self._threads:
            thread.join(max(end - monotonic(), 0))
