"""The runner for ordinary functions, whose slots are threads."""

from __future__ import annotations

import contextlib
import contextvars
import threading
import time
from concurrent.futures import Future, TimeoutError
from typing import Any, Callable, TypeVar

from .base import SIGNAL_DELAY, RunnerBase
from .completion import TracedConnection, TracedCursor, check_result
from .crew import Crew
from .durations import as_seconds
from .job import Batch, Job
from .link import has_green_threads
from .message import Duration
from .orm import close_django_connections, pooled_django_databases
from .rehearsal import Rehearsal, made_up_task
from .server import Parameters, run_blocking
from .task import ACK, Outcome, Task

T = TypeVar("T")

_making_lock = threading.Lock()


def _wait_for(future: Future[None], meanwhile: Callable[[], None] = lambda: None) -> None:
    while True:
        with contextlib.suppress(TimeoutError):
            return future.result(SIGNAL_DELAY)
        meanwhile()


class Threads(Crew):
    job_class, batch_class = Job, Batch

    def add_slot(self) -> None:
        # A handler that hangs must not keep the process from ending.
        threading.Thread(target=self._work_and_leave, name="qlog", daemon=True).start()

    def work(self) -> None:
        slot = threading.current_thread()
        try:
            self._serve(slot)
        except BaseException as error:
            self.lose_slot(slot, error)

    def _serve(self, slot: object) -> None:
        task, outcome, next_task, pooled = (
            None,
            ACK,
            self._dispatcher.next,
            pooled_django_databases(),
        )
        while (found := next_task(slot, task, outcome)) is not None:
            if isinstance(found, Task):
                task = found
                outcome = contextvars.copy_context().run(self._perform_blocking, task)
                if pooled:
                    close_django_connections(pooled)
                self._share_connections()
            else:
                task = None
                _wait_for(found, self._share_connections)

    def _perform_blocking(self, task: Task) -> Outcome:
        return run_blocking(self.perform(task))

    def _share_connections(self) -> None:
        """Django has a connection for each thread. On a full server, the other threads would never get one."""
        if self._orms and self.server.is_full():
            self._leave_thread()

    def _leave_thread(self) -> None:
        for orm in self._orms:
            with contextlib.suppress(Exception):
                orm.leave_thread()

    def _work_and_leave(self) -> None:
        self.work()
        self._leave_thread()

    def close_idle_of_orms(self) -> None:
        for orm in self._orms:
            run_blocking(orm.close_idle())

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def wait(self, future: Future[None]) -> None:
        _wait_for(future)

    async def offload(self, function: Callable[[], T]) -> T:
        return function()

    async def connect(self, parameters: Parameters) -> Any:
        return TracedConnection.connect(cursor_factory=TracedCursor, **parameters)

    async def execute(self, connection: Any, sql: str) -> Any:
        # A Worker's slot may be the main thread, which must go on handling signals.
        return connection.qlog_execute(
            sql, may_block=not self.settings.is_worker and not has_green_threads()
        )

    @staticmethod
    async def call(function: Callable[[Any], object], argument: object) -> object:
        result = function(argument)
        if result is not None:
            while isinstance(result, Future):
                result = result.result()
            check_result(result)
        return result

    def open_blocking(self, task: Task, wanted: str) -> Any:
        with _making_lock:
            task.opening = task.opening or threading.Lock()
        with task.opening:
            return run_blocking(self.open(task, wanted))


class Runner(RunnerBase):
    """Runs the jobs of several queues in threads."""

    _can_await = False
    _works_in_caller = False

    def run(self) -> None:
        """Work until stop() is called. Reconnects after errors, unless they are permanent."""
        self._supervise(None)

    def drain(self, timeout: Duration | None = "30 s") -> None:
        """For tests: work until the queues hold only dead letters. Retries and delayed messages come at once, and schedules are left out."""
        self._supervise(as_seconds("timeout", timeout))

    def run_job(self, db: Any, queue: str, payload: Any, **fields: Any) -> Any:
        """For tests: call a queue's handler in this thread, in a savepoint of db. Return its result, or raise its error.

        db:     a connection of psycopg or Django, a Session or Connection of SQLAlchemy, or None.
        fields: attempt, is_last_attempt, headers, partition and dedup_id of the job, and dumps as in push().
        """
        task = made_up_task(queue, payload, **fields)
        return contextvars.copy_context().run(
            run_blocking, Rehearsal(self._runner_settings, Threads, db).run(task)
        )

    def _supervise(self, drain_timeout: float | None) -> None:
        supervisor = self._start_supervisor(
            Threads, self._runner_settings.concurrency - self._works_in_caller, drain_timeout
        )
        try:
            if self._works_in_caller:
                assert isinstance(supervisor.crew, Threads)
                supervisor.crew.work()
            _wait_for(supervisor.finished)
        except BaseException as error:  # such as KeyboardInterrupt
            supervisor.fail(error)
            supervisor.finished.result()
        if supervisor.error is not None:
            raise supervisor.error
