"""Runners with one handler for all queues, which gets a connection and a Message."""

from __future__ import annotations

import dataclasses
import inspect
import math
from typing import Any, Awaitable, Callable, Generic, Iterable, NoReturn, TypeVar

import psycopg

from ..async_runner import AsyncRunner
from ..job import AsyncJob, Job
from ..message import Message
from ..rules.settings import Handler, check_count, check_function, refuse_unknown, time_limit
from ..runner import Runner, RunnerBase
from ..time.durations import Duration, as_text
from .mode import WorkerMode

Function = TypeVar("Function", bound=Callable[..., object])
BlockingFunction = Callable[[psycopg.Connection[Any], Message], object]
AsyncFunction = Callable[[psycopg.AsyncConnection[Any], Message], Awaitable[object]]


def _as_message(job: Job[Any] | AsyncJob[Any], db: psycopg.BaseConnection[Any]) -> Message:
    """Copy a job into the Message that a Worker's handler gets.

    pushed_at is converted to the time zone of the connection `db`, in which psycopg returns any
    other timestamptz to that handler.
    """
    fields = {name: getattr(job, name) for name in Message.__annotations__}
    fields["pushed_at"] = fields["pushed_at"].astimezone(db.info.timezone)
    return Message(**fields)


def _pop_size(batch: int | None, atomic: bool, concurrency: int) -> int:
    """Return the most messages in one pop."""
    if not atomic:
        return 1  # The documented rule for atomic=False is one message at a time.
    # The messages of one pop share a lease. By default, a single handler gets ten at a time, to
    # save round trips. With several handlers, each message gets a lease of its own.
    if batch is None:
        return 10 if concurrency == 1 else 1
    size = int(batch)
    check_count("batch", size)
    return size


class WorkerBase(RunnerBase, Generic[Function]):
    def __init__(
        self,
        conninfo: str,
        queues: str | Iterable[str],
        handler: Function,
        *,
        batch: int | None = None,
        group: str | None = None,
        lease: Duration | None = None,
        fair: bool = False,
        wait: Duration = "2 s",
        atomic: bool = True,
        concurrency: int = 1,
        retry_delay: Duration = "1 s",
        renew: bool = True,
        timeout: Duration | None = None,
        shutdown_timeout: Duration | None = None,
        **unknown: NoReturn,
    ) -> None:
        """Prepare to call handler(connection, message) for each message of the queues.

        queues:      a name, or a list of names with the most urgent first.
        batch:       the most messages in one pop.
        wait:        how long one pop waits on the server for a message.
        atomic:      True runs the handler in the transaction of the ack. False runs it before the
                     ack, outside any transaction, and pops one message at a time.
        concurrency: the number of handlers that run at once, each with its own connection.
        renew:       False does not renew leases, so a slow handler's message is delivered again.

        The other arguments are those of Runner.
        """
        refuse_unknown(WorkerBase, unknown)
        check_function(handler, self._slots_class.is_async, "AsyncWorker")
        names = [queues] if isinstance(queues, str) else list(queues)

        # A payload that Python cannot read is a failure like any other.
        of_jobs = Handler(self._job_handler(handler), atomic=bool(atomic), retry_invalid=True)
        RunnerBase.__init__(
            self,
            conninfo,
            dict.fromkeys(names, of_jobs),
            concurrency=concurrency,
            pool_size=concurrency,
            group=group,
            lease=lease,
            fair=fair,
            retry_delay=retry_delay,
            timeout=timeout,
            shutdown_timeout=shutdown_timeout,
        )

        # The dict of handlers above has dropped repeated names. Put the full list back, as a
        # repeated name gives its queue more weight in a fair pop.
        settings = self._runner_settings = dataclasses.replace(self._runner_settings, queues=names)
        self._runner_mode = WorkerMode(
            batch=_pop_size(batch, atomic, concurrency), wait=as_text("wait", wait), renew=renew
        )

        # The thread that calls run() runs a handler itself only if neither time limit is set. When
        # a limit passes, run() must go on without waiting for the handler to return.
        self._works_in_caller = time_limit(timeout) == settings.shutdown_timeout == math.inf

    @staticmethod
    def _job_handler(handler: Function) -> Callable[[Any], object]:
        """Wrap the application's handler in one that takes a job."""
        raise NotImplementedError


class Worker(WorkerBase[BlockingFunction], Runner):
    """Runs one handler in the thread that calls run(), and each further one in its own thread."""

    @staticmethod
    def _job_handler(handler: BlockingFunction) -> Callable[[Any], object]:
        def handle(job: Job[Any]) -> object:
            db = job.db
            return handler(db, _as_message(job, db))

        return handle


class AsyncWorker(WorkerBase[AsyncFunction], AsyncRunner):
    """Like Worker, with tasks instead of threads."""

    @staticmethod
    def _job_handler(handler: AsyncFunction) -> Callable[[Any], object]:
        """Wrap handler(connection, message) in a coroutine function that takes a job."""

        async def handle(job: AsyncJob[Any]) -> object:
            db = await job.db()
            result = handler(db, _as_message(job, db))

            # A handler that is no coroutine function cannot have awaited its statements, so they
            # have not run. The error keeps its message from being acknowledged.
            if not inspect.isawaitable(result):
                raise TypeError(
                    "the handler returned nothing to await; an ordinary function needs Worker"
                )
            return await result

        return handle
