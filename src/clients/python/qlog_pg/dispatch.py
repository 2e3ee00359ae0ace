"""The decisions of a runner: how much to pop, which job starts next, and what the server is told. Nothing here does I/O.

The fetcher adds leases, the slots take tasks and report their outcomes, and the settler takes the answers. They run in
different threads, and one lock protects everything. A leased message is waiting, running or unanswered: see doc/runner.md.
"""

from __future__ import annotations

import math
import threading
from collections import deque
from concurrent.futures import Future
from time import monotonic
from typing import Callable

from .backoff import FAILURES_MAX, Postponements
from .options import Settings
from .task import (
    ACK,
    ATTEMPT,
    COMMITTED,
    ID,
    LAPSE,
    PARTITION,
    PUT_OFF,
    RELEASE,
    Answer,
    Lease,
    Outcome,
    Row,
    Task,
    promise,
)

HORIZON = 0.03  # Pop ahead what will start within so many seconds.
PATIENCE = 0.2  # Give back what has not started after so many seconds.
MEMORY = 0.25  # The measured rate fades with this time constant.
CLEARING = 5  # After giving a suspect back, wait so many seconds for the running jobs to end.
BYTES_MAX = 8 << 20  # of the messages that have not started


class Dispatcher:
    def __init__(self, settings: Settings) -> None:
        self.stopping = False  # A signal handler may set this, so it needs no lock.
        self.fetcher_waits = False  # in queue_wait, which may be interrupted
        self.locked_acks = (
            0  # These wait for another transaction, and do not count as a backlog of answers.
        )
        self.jobs_commit = False  # The last job has had a transaction.
        self.ahead_max = settings.ahead_max
        self.finished_at = monotonic()  # of the latest task
        self.postponements = Postponements()
        self._caps = {
            queue: handler.concurrency
            for queue, handler in settings.handlers.items()
            if handler.concurrency
        }
        self._suspect: Task | None = None  # It starts when all answers are in.
        self._clearing_until = 0.0
        self._settings = settings
        self._lock = threading.Lock()
        self._room_grew, self._answers_came = (
            threading.Condition(self._lock),
            threading.Condition(self._lock),
        )
        self._wants_room = self._popping = self._closed = False
        self._leases: set[Lease] = set()
        self._waiting: deque[Task] = deque()  # the first task of each chain
        self._running: dict[Task, object] = {}  # with their slots
        self._idle: list[Future[None]] = []
        self._woken_at = 0.0  # of a slot that has not come yet
        self._answers: list[Answer] = []
        self._acking: list[Lease] = []
        self._unstarted = self._unstarted_bytes = self._unanswered = 0

        # Messages finished, and seconds in which a handler ran. Time without work says nothing about the rate.
        self._finished = self._busy = 0.0
        self._busy_since = self._faded_at = monotonic()
        self._ahead = 0
        self._last_size = 1  # of a task

    # For the fetcher

    def await_room(self) -> tuple[int, int, int] | None:
        """Return the most messages, messages of one key, and bytes that a pop should take; None at a stop. add() must follow."""
        with self._lock:
            self.fetcher_waits = False
            while not self.stopping:
                if room := self._room():
                    self._popping = True
                    return (
                        room,
                        1 + self._ahead // max(len(self._running), 1),
                        max(BYTES_MAX - self._unstarted_bytes, 1),
                    )
                self._wants_room = True
                self._room_grew.wait()
            return None

    def _free_slots(self) -> int:
        """Count the idle slots that no waiting task will take. Slots that do not come when woken are in a blocked event loop."""
        if self._woken_at and monotonic() > self._woken_at + 1:
            return -len(self._waiting)
        return len(self._idle) + bool(self._woken_at) - len(self._waiting)

    def _room(self) -> int:
        now = monotonic()
        if self._running:
            self._busy, self._busy_since = self._busy + now - self._busy_since, now
        fade = math.exp((self._faded_at - now) / MEMORY)
        self._finished, self._busy, self._faded_at = self._finished * fade, self._busy * fade, now

        # Never more than have just finished, because a few quick jobs say little about a thousand.
        self._ahead = int(min(self._finished * HORIZON / max(self._busy, HORIZON), self.ahead_max))
        backlog = self._unanswered - self.locked_acks
        if now < self._clearing_until and (self._running or self._unstarted or backlog > 0):
            return 0  # A suspect runs alone.
        self._clearing_until = 0
        if backlog > 2 * self._settings.concurrency + 4 * self._ahead:
            return 0  # Handlers must not outrun their acks.
        free, spare = self._free_slots(), max(self._ahead - self._unstarted, 0)
        if self._settings.is_worker:  # Pops and answers each use the connection of a free slot.
            return free - (backlog > 0) + spare if free > (backlog > 0) else 0
        if free > 0:
            return free + spare
        # Pop ahead in steps that are worth a round trip. A batch comes whole, so all of it must be expected to start soon.
        return (
            spare
            if spare >= max(self._ahead / 2, self._last_size)
            and 2 * self._unstarted_bytes < BYTES_MAX
            else 0
        )

    def add(self, popped: dict[Lease, list[Row]]) -> None:
        """Take the result of a pop, which may be nothing."""
        chains_of = {lease: self._chains(lease, rows) for lease, rows in popped.items()}
        with self._lock:
            self._popping = False
            for lease, chains in chains_of.items():
                self._hold(lease)
                self._waiting.extend(chains)
                if len(chains) == 1 and chains[0].next is None and self._spare_last(lease, None):
                    self._finished = 0  # Such a message would come again at once, so pop only for free slots now.
            self._wake_slot()

    def _hold(self, lease: Lease) -> None:
        lease.stale_at = lease.popped_at + PATIENCE
        lease.ends_at = max(lease.ends_at, lease.stale_at)
        self._leases.add(lease)
        self._count_unstarted(lease, lease.held)

    def add_suspect(self, popped: dict[Lease, list[Row]], suspect: Task) -> None:
        """Like add(), if one of the messages may kill the process. No other message may be here when it does."""
        with self._lock:
            self._popping = False
            while self._waiting:
                self._give_back(self._waiting.pop())
            for lease, rows in popped.items():
                self._hold(lease)
                if others := [row for row in rows if row is not suspect.rows[0]]:
                    self._give_back(Task(lease, others))
            if self._running:
                self._give_back(suspect)  # If it is innocent, it could die with a running job.
                self._clearing_until = monotonic() + CLEARING
            else:
                self._suspect, self._clearing_until = suspect, math.inf
                self._admit_suspect()

    def _admit_suspect(self) -> None:
        if self._suspect is not None and (self.stopping or self._unanswered <= self.locked_acks):
            self._waiting.append(self._suspect)
            self._suspect = None
            self._wake_slot()

    def _places(self) -> dict[str, int]:
        places = dict(self._caps)
        for task in (*self._running, *self._waiting) if places else ():
            if task.lease.queue in places:
                places[task.lease.queue] -= 1
        return places

    def places(self) -> dict[str, int]:
        """For each queue with its own concurrency, return how many more tasks it may have."""
        with self._lock:
            return self._places()

    def await_places(self, known: dict[str, int], timeout: float) -> None:
        with self._lock:
            self._room_grew.wait_for(lambda: self.stopping or self._places() != known, timeout)

    def _chains(self, lease: Lease, rows: list[Row]) -> list[Task]:
        if self._settings.handlers[lease.queue].batch:
            return [Task(lease, rows)]
        chains, orders = [], lease.policy.orders
        last_of: dict[str, Task] = {}
        for row in rows:
            task, key = Task(lease, [row]), row[PARTITION]
            if key in last_of:
                last_of[key].next = task
            else:
                chains.append(task)
            if orders(key):
                last_of[key] = task
        return chains

    def has_free_slot(self) -> bool:
        with self._lock:
            return self._free_slots() > 0

    def may_wait(self) -> bool:
        with self._lock:
            self.fetcher_waits = not self.stopping
            return self.fetcher_waits

    # For the slots

    def next(
        self, slot: object, finished: Task | None, outcome: Outcome
    ) -> Task | Future[None] | None:
        """Take a slot's outcome. Return its next task, or a future to wait for before it asks again, or None if it must end."""
        with self._lock:
            now, running, waiting = monotonic(), self._running, self._waiting
            if finished is None:
                self._woken_at = 0
            elif finished in running:
                self._finish(finished, outcome, now)
            else:
                return None  # The task was abandoned, and another slot has taken this one's place.
            if self.stopping:
                return None
            if self._wants_room and (
                2 * self._unstarted <= self._ahead or len(waiting) <= len(self._idle)
            ):
                self._wants_room = False
                self._room_grew.notify()
            while waiting:
                task = waiting.popleft()
                lease = task.lease
                if now > lease.ends_at:
                    self._give_back(task)
                    continue
                if not running:
                    self._busy_since = now
                running[task] = slot
                self._count_unstarted(lease, -len(task.rows))
                if lease.has_last_attempt:
                    self._spare_last(lease, task)
                if self._idle:
                    self._wake_slot()
                return task
            self._idle.append(idle := promise())
            self._room_grew.notify()
            return idle

    def _wake_slot(self) -> None:
        """Each slot that finds work wakes the next. If jobs are quick, few threads then compete for the interpreter."""
        if self._waiting and self._idle and not self._woken_at:
            self._woken_at = monotonic()
            self._idle.pop().set_result(None)

    def _count_unstarted(self, lease: Lease, change: int) -> None:
        lease.unstarted += change
        self._unstarted += change
        self._unstarted_bytes += change * lease.bytes_each

    def _spare_last(self, lease: Lease, starting: Task | None) -> bool:
        """Give back the only message of a lease that has not started, if it may be on its last attempt and no slot is free for it.

        When a lease ends, the server spares its messages from dying only if several are left.
        """
        if lease.unstarted != 1 or not lease.has_last_attempt:
            return False
        for task in self._running:
            if task.lease is lease and task.next is not None and not task.next.narrowed:
                self._give_back(task.next)
                task.next = None
                break
        else:
            found = [task for task in self._waiting if task.lease is lease and not task.narrowed]
            if not found or self._free_slots() >= 0:
                return False
            self._waiting.remove(found[0])
            self._give_back(found[0])
        if starting is not None:
            starting.follows = True
        return True

    def _finish(self, task: Task, outcome: Outcome, now: float) -> None:
        lease, rows, successor = task.lease, task.rows, task.next
        del self._running[task]
        if not self._running:
            self._busy += now - self._busy_since
        self.jobs_commit = outcome is COMMITTED
        self.finished_at = now
        if outcome is ACK or outcome is COMMITTED:
            lease.failures = 0
        if outcome is ACK:
            if not lease.acks:
                self._acking.append(lease)
                self._answers_came.notify()
            for row in rows:
                lease.acks.append(row[ID])
            lease.unanswered += len(rows)
            self._unanswered += len(rows)
        elif outcome is COMMITTED:
            self._forget(lease, len(rows))
        elif len(rows) > 1 and outcome.kind == "nack" and lease.failures >= FAILURES_MAX:
            lease.put_off += rows  # The cause is probably outside, so halving would find nothing.
            successor = self._without_keys_of(task)
        elif len(rows) > 1 and outcome.kind in ("nack", "reject"):
            return self._narrow(task)
        else:
            lease.failures += outcome.kind == "nack"
            self._answer(lease, rows, outcome)
            successor = self._without_keys_of(task)
        self._finished += len(rows)
        self._last_size = len(rows)
        if successor is None:
            return self._put_off(lease) if lease.put_off else None
        if now > lease.stale_at and not successor.narrowed:
            self._give_back(
                successor
            )  # One key must not keep a slot from the other keys and queues.
        else:
            successor.follows, successor.ready_at = outcome is not COMMITTED, now
            self._waiting.appendleft(successor)

    def _narrow(self, task: Task) -> None:
        """Run the halves of a failed batch one after the other, until the bad message is alone."""
        middle = len(task.rows) // 2
        first, second = Task(task.lease, task.rows[:middle]), Task(task.lease, task.rows[middle:])
        first.next, second.next = second, task.next
        first.narrowed = second.narrowed = True
        first.follows, first.ready_at = task.follows, task.ready_at
        self._count_unstarted(task.lease, len(task.rows))
        self._waiting.appendleft(first)

    def _without_keys_of(self, failed: Task) -> Task | None:
        """Give back the later messages of a task's ordered partitions, and return what remains of its chain."""
        lease, last, task = failed.lease, failed, failed.next
        keys = {row[PARTITION] for row in failed.rows if lease.policy.orders(row[PARTITION])}
        later: list[Row] = []
        while task is not None:
            later += [row for row in task.rows if row[PARTITION] in keys]
            task.rows = [row for row in task.rows if row[PARTITION] not in keys]
            if task.rows:
                last.next = last = task
            task = task.next
        last.next = None
        if later:
            self._give_back(Task(lease, later))
        return failed.next

    def _put_off(self, lease: Lease) -> None:
        """Release the failed parts of a batch together, so that they come back as one."""
        rows, lease.put_off = lease.put_off, []
        self._answer(lease, rows, PUT_OFF)

    def _give_back(self, chain: Task) -> None:
        if chain.lease.put_off:
            self._put_off(chain.lease)
        rows: list[Row] = []
        task: Task | None = chain
        while task is not None:
            rows += task.rows
            task = task.next
        self._count_unstarted(chain.lease, -len(rows))
        self._answer(chain.lease, rows, RELEASE)

    def _answer(self, lease: Lease, rows: list[Row], outcome: Outcome) -> None:
        if outcome is LAPSE:
            return self._forget(lease, len(rows))
        ids = [row[ID] for row in rows]
        if (
            outcome is RELEASE
            and self._answers
            and self._answers[-1].lease is lease
            and self._answers[-1].outcome is RELEASE
        ):
            self._answers[-1].ids += ids
        else:
            self._answers.append(
                Answer(
                    lease,
                    ids,
                    outcome,
                    self.postponements.of_batch(rows) if outcome is PUT_OFF else rows[0][ATTEMPT],
                )
            )
        lease.unanswered += len(rows)
        self._unanswered += len(rows)
        self._answers_came.notify()

    def _forget(self, lease: Lease, count: int) -> None:
        lease.held -= count
        if lease.held == 0:
            self._leases.discard(lease)

    # For the settler and the keeper

    def await_answers(self, timeout: float | None) -> list[Answer] | None:
        """Return all answers that have not been taken yet, or None after close(). Each must come back through answered()."""
        with self._lock:
            if (
                not self._answers_came.wait_for(
                    lambda: self._answers or self._acking or self._closed, timeout
                )
                or self._closed
            ):
                return None if self._closed else []
            answers, self._answers = self._answers, []
            for lease in self._acking:
                answers.append(Answer(lease, lease.acks, ACK))
                lease.acks = []
            self._acking.clear()
            return answers

    def answered(self, answers: list[Answer]) -> None:
        with self._lock:
            for answer in answers:
                answer.lease.unanswered -= len(answer.ids)
                self._unanswered -= len(answer.ids)
                self._forget(answer.lease, len(answer.ids))
            self._admit_suspect()
            self._room_grew.notify()

    def leases(self) -> list[Lease]:
        with self._lock:
            return list(self._leases)

    def running(self) -> dict[Task, object]:
        with self._lock:
            return dict(self._running)

    # For the supervisor

    def abandon(
        self, outcome_of: Callable[[Task, object], Outcome | None]
    ) -> list[tuple[Task, object]]:
        """End the running tasks to which the function gives an outcome, whatever their handlers do. Return them with their slots."""
        with self._lock:
            abandoned = []
            for task, slot in list(self._running.items()):
                if (outcome := outcome_of(task, slot)) is not None:
                    task.abandoned = True
                    self._finish(task, task.outcome or outcome, monotonic())
                    abandoned.append((task, slot))
            self._wake_slot()
            return abandoned

    def tidy(self) -> None:
        """Give back what has waited too long for a slot, or at a stop everything."""
        with self._lock:
            self._admit_suspect()
            now, waiting = monotonic(), list(self._waiting)
            if self.stopping or self._free_slots() < 0:
                self._waiting.clear()
                for task in waiting:
                    if self.stopping or (now > task.lease.stale_at and not task.narrowed):
                        self._give_back(task)
                        self._finished = 0  # The rate was wrong.
                    else:
                        self._waiting.append(task)
            if len(self._waiting) < len(waiting):
                for lease in {task.lease for task in waiting}:
                    self._spare_last(lease, None)
            while self.stopping and self._idle:
                self._idle.pop().set_result(None)
            if self.stopping or self._room():
                self._room_grew.notify()

    def has_waiting(self) -> bool:
        return bool(self._waiting)

    def is_working(self) -> bool:
        return bool(self._running)

    def is_drained(self) -> bool:
        with self._lock:
            return not self._leases and not self._popping

    def close(self) -> None:
        with self._lock:
            self._closed = True
            self._answers_came.notify()
