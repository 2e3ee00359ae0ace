"""A runner with one handler for all queues, which gets a connection and a Message."""

from __future__ import annotations

import dataclasses
import math
from typing import Any, Callable, Generic, Iterable, NoReturn, TypeVar

from .base import RunnerBase
from .completion import AsyncConnection, Connection, check_handler
from .durations import as_text
from .job import AsyncJob, Job
from .message import Duration, Message
from .options import check_count, refuse_unknown
from .runner import Runner

Function = TypeVar("Function", bound=Callable[..., object])


def as_message(job: Job[Any] | AsyncJob[Any], db: Connection | AsyncConnection) -> Message:
    return Message(
        job.queue,
        job.message_id,
        job.partition,
        job.attempt,
        job.payload,
        job.payload_bytes,
        job.headers,
        job.dedup_id,
        job.pushed_at.astimezone(db.info.timezone),
        job.lease_id,
    )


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
        wait:        the length of one wait.
        atomic:      True runs the handler in the transaction of the ack. False runs it before the
                     ack, outside any transaction, and pops one message at a time.
        concurrency: the number of handlers that run at once, each with its own connection.
        renew:       False lets a lease end under a slow handler.

        The other arguments are those of Runner.
        """
        refuse_unknown(WorkerBase, unknown)
        check_handler(handler, self._can_await, "AsyncWorker")
        names = [queues] if isinstance(queues, str) else list(queues)
        RunnerBase.__init__(
            self,
            conninfo,
            dict.fromkeys(names, self._job_handler(handler)),
            concurrency=concurrency,
            pool_size=concurrency,
            group=group,
            lease=lease,
            fair=fair,
            retry_delay=retry_delay,
            timeout=timeout,
            shutdown_timeout=shutdown_timeout,
        )
        check_count(
            "batch",
            size := 1
            if not atomic
            else (10 if concurrency == 1 else 1)
            if batch is None
            else int(batch),
        )
        self._runner_settings = dataclasses.replace(
            self._runner_settings,
            queues=names,
            wait=as_text("wait", wait),
            atomic=atomic,
            renew=renew,
            is_worker=True,
            pop_max=size,
            ahead_max=size - 1,
        )

        # A handler that may be left behind cannot run in the thread that has to return from run().
        self._works_in_caller = (
            self._runner_settings.timeout == self._runner_settings.shutdown_timeout == math.inf
        )

    @staticmethod
    def _job_handler(handler: Function) -> Callable[[Any], object]:
        raise NotImplementedError


class Worker(WorkerBase[Callable[[Connection, Message], object]], Runner):
    """Runs one handler in the thread that calls run(), and each further one in a thread of its own."""

    @staticmethod
    def _job_handler(handler: Callable[[Connection, Message], object]) -> Callable[[Any], object]:
        def handle(job: Job[Any]) -> object:
            db = job.db
            return handler(db, as_message(job, db))

        return handle
