"""The options and the stop of all runners."""

from __future__ import annotations

from typing import Any, Callable, ClassVar, Iterable, Mapping, NoReturn

from .completion import check_handler
from .crew import Crew
from .durations import as_seconds, as_text
from .message import Duration
from .options import Handler, Orm, Settings, check_count, refuse_unknown, time_limit
from .schedule import Schedule
from .signals import stop_on_signals
from .supervisor import Supervisor

# A signal that reaches another thread, or comes just before the main thread sleeps, is handled only when that wakes up.
SIGNAL_DELAY = 1


class RunnerBase:
    _can_await: ClassVar[bool]
    _on_abandoning_end: Callable[[BaseException | None], None] | None = (
        None  # for the command, if handlers may still be running
    )

    def __init__(
        self,
        conninfo: str,
        handlers: Mapping[str, Handler | Callable[[Any], object]],
        *,
        concurrency: int = 10,
        pool_size: int | None = None,
        group: str | None = None,
        lease: Duration | None = None,
        fair: bool = False,
        timeout: Duration | None = None,
        shutdown_timeout: Duration | None = "20 s",
        retry_delay: Duration = "1 s",
        schedules: Iterable[Schedule] = (),
        around: Callable[[Any], Any] | None = None,
        orm: Orm | None = None,
        **unknown: NoReturn,
    ) -> None:
        """Prepare to call a handler for each job of its queue.

        conninfo:         a connection string; "" uses the PG* environment variables.
        handlers:         a function or a Handler for each queue, with the most urgent queue first.
        concurrency:      the number of handlers that run at once.
        pool_size:        the number of handlers that can use job.db at once; by default concurrency, but at most 10.
        group, lease, fair: as in queue_pop; group is its consumer_group.
        timeout:          the time limit of a job.
        shutdown_timeout: how long running jobs may take after stop(). Then they are handed back.
        retry_delay:      the wait before the first retry, for queues without that option. It doubles.
        schedules:        periodic jobs.
        around:           takes a job or a batch, and returns a context manager that encloses its handler and its commit.
        orm:              Django() or SQLAlchemy(engine), for all handlers that have none of their own.
        """
        refuse_unknown(RunnerBase, unknown)
        check_count("concurrency", concurrency)
        check_count(
            "pool_size", pool_size := min(concurrency, 10) if pool_size is None else pool_size
        )
        if not isinstance(handlers, Mapping):
            raise TypeError(
                f"handlers must be a dict with a handler for each queue, not {type(handlers).__name__}"
            )
        by_queue = {
            queue: handler if isinstance(handler, Handler) else Handler(handler)
            for queue, handler in handlers.items()
        }
        for handler in by_queue.values():
            check_handler(handler.function, self._can_await, "AsyncRunner")
            if (handler.concurrency or 0) > concurrency:
                raise ValueError(
                    f"a handler's concurrency of {handler.concurrency} exceeds the runner's of {concurrency}; raise that too"
                )
            if (chosen := handler.orm or orm) is not None and (
                not isinstance(chosen, Orm) or chosen.is_async != self._can_await
            ):
                raise TypeError(
                    "orm must be Django() or SQLAlchemy(engine) for Runner, and SQLAlchemy(async_engine) for AsyncRunner"
                )
        schedules = list(schedules)
        if len({schedule.name for schedule in schedules}) < len(schedules):
            raise ValueError("each schedule needs a name of its own")
        if not by_queue and not schedules:
            raise ValueError("there must be at least one queue")
        self._runner_settings = Settings(
            conninfo,
            list(by_queue),
            by_queue,
            concurrency,
            pool_size,
            group,
            as_text("lease", lease),
            fair,
            time_limit(timeout),
            as_seconds("shutdown_timeout", shutdown_timeout),
            as_text("retry_delay", retry_delay or "0") or "0",
            around,
            orm,
        )
        self._runner_schedules = schedules
        self._supervisors: set[Supervisor] = set()
        self._stopping = False

    def stop(self) -> None:
        """Let run() return after the running jobs. Safe in signal handlers and other threads."""
        self._stopping = True
        for supervisor in list(self._supervisors):
            supervisor.stop()

    def stop_on_signals(self) -> None:
        """Call stop() at SIGTERM or SIGINT, also for several runners. A second signal ends the process at once. Only for the main thread."""
        stop_on_signals(self)

    def is_healthy(self, patience: Duration = "1 min") -> bool:
        """Is run() at work or idle? False if for so long no pop and no job has ended, unless a job is within its time limit. Safe in other threads."""
        seconds = as_seconds("patience", patience)
        return any(supervisor.is_healthy(seconds) for supervisor in list(self._supervisors))

    def _retire(self) -> bool:
        """Like stop(), without its deadline. Return False if run() has not begun."""
        for supervisor in (supervisors := list(self._supervisors)):
            supervisor.retire()
        return bool(supervisors)

    def _end_supervisor(self, supervisor: Supervisor) -> None:
        self._supervisors.discard(supervisor)
        if supervisor.has_abandoned and self._on_abandoning_end is not None:
            self._on_abandoning_end(supervisor.error)

    def _start_supervisor(
        self, crew_class: type[Crew], slots: int, drain_timeout: float | None
    ) -> Supervisor:
        supervisor = Supervisor(self._runner_settings, self._runner_schedules, crew_class)
        self._supervisors.add(supervisor)
        supervisor.finished.add_done_callback(lambda _: self._end_supervisor(supervisor))
        if self._stopping:
            supervisor.stop()
        supervisor.start(drain_timeout)
        try:
            for _ in range(slots):
                supervisor.crew.add_slot()
        except BaseException:
            supervisor.hurry()
            raise
        return supervisor
