"""The runner that works off the tasks of a back end."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Any, Sequence

import psycopg
from django.core.exceptions import ImproperlyConfigured
from django.tasks import task_backends

from ..call.state import Drain
from ..orm.django import Django, writing_without_ack
from ..rules.settings import Handler
from ..runner import Runner
from ..steering import ensure_queue
from .backend import Backend
from .declared import load_tasks
from .handler import TaskHandler, checked_payload
from .options import Options
from .queues import has_uncommitted_tasks


class TaskRunner(Runner):
    """Making one checks all options, and does not connect."""

    def __init__(
        self, backend: Backend, queues: Sequence[str], options: Options, conninfo: str
    ) -> None:
        self._backend = backend
        tasks = self._tasks = self._runner_mode = TaskHandler(backend, options)
        handler = Handler(
            tasks.handle,
            payload=checked_payload,
            outcomes=options.keep,
            atomic=tasks.is_atomic,
            step_retries=options.step_retries,
            keep_steps=options.keep_steps,
            reset_attempts=options.reset_attempts,
        )
        super().__init__(
            conninfo,
            dict.fromkeys(queues, handler),
            orm=Django(backend.database, reset_settings=options.reset_settings),
            around=tasks.around,
            schedules=options.schedules_for(queues),
            **options.of_runner,
        )

    def run_until_empty(self) -> None:
        """Work until no task is due, running or to be retried. This skips no wait."""
        self._run_to_end(Drain(math.inf, awaits_retries=True))

    def drain(self, *arguments: Any, skip_waits: bool = False, **options: Any) -> None:
        if has_uncommitted_tasks(self._backend, self._runner_settings.queues):
            raise RuntimeError(
                "drain() cannot run tasks whose transaction is still open, as in a TestCase; "
                "use a TransactionTestCase"
            )
        self._tasks.expects_deploys = not skip_waits
        try:
            super().drain(*arguments, skip_waits=skip_waits, **options)
        finally:
            self._tasks.expects_deploys = True

    def _run_to_end(self, *arguments: Any, **options: Any) -> None:
        try:
            super()._run_to_end(*arguments, **options)
        finally:
            self._tasks.await_reports()


def _conninfo(connection: Any) -> str:
    """Return a connection string for the database of one of Django's connections."""
    of_libpq = {option.keyword.decode() for option in psycopg.pq.Conninfo.get_defaults()}
    given = connection.get_connection_params()
    parameters = {name: value for name, value in given.items() if name in of_libpq}
    return psycopg.conninfo.make_conninfo(**parameters)


def backend_for(alias: str, queues: Sequence[str]) -> Backend:
    """Return the back end of that name, which must be ours and have these queues."""
    backend = task_backends[alias]
    if not isinstance(backend, Backend):
        raise ImproperlyConfigured(
            f"the BACKEND of TASKS[{alias!r}] must be qlog_pg.django_tasks.Backend"
        )
    unknown = ", ".join(sorted(set(queues) - backend.queues))
    if unknown:
        raise ImproperlyConfigured(f"the QUEUES of TASKS[{alias!r}] lack {unknown}")
    return backend


def runner(alias: str = "default", queues: Sequence[str] = (), **options: Any) -> TaskRunner:
    """Return a runner for some or all queues of a back end, and create those that are missing.

    The options replace those in its OPTIONS.
    """
    backend = backend_for(alias, queues)
    queues = queues or backend.queues_in_order
    checked = Options({**backend.options, **options}, backend.queues_in_order)
    connection = backend.connection
    load_tasks()
    worker = TaskRunner(backend, queues, checked, _conninfo(connection))

    # The runner's own connections must take the same role as Django's.
    role = connection.settings_dict["OPTIONS"].get("assume_role") or None
    worker._runner_settings = replace(worker._runner_settings, role=role)

    # Creating a queue commits without an ack, which qlog.require_ack might refuse.
    with backend.explaining_errors(), writing_without_ack(connection):
        for queue in queues:
            ensure_queue(connection, queue, **checked.of_queues[queue])

    # Inside a block that is still open, a close would break its transaction.
    if not connection.in_atomic_block:
        connection.close()  # The handlers run in other threads, and may need all of Django's pool.
    return worker
