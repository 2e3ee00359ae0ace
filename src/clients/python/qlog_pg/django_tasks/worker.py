"""The runner that works off the tasks of a back end.

Words used here:
- outcome: what the extension qlog_jobs stores of a finished job, such as its result.
- guard: the setting qlog.require_ack. While it is on, a transaction that writes needs an ack to
  commit.
"""

from __future__ import annotations

import contextlib
import os
import socket
import traceback
from dataclasses import dataclass, replace
from datetime import datetime, timezone
from typing import Any, Iterator, Sequence

import psycopg
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, reset_queries
from django.tasks import task_backends
from django.tasks.base import TaskContext, TaskError, TaskResult, TaskResultStatus
from django.tasks.signals import task_finished, task_started
from django.utils.json import normalize_json
from django.utils.module_loading import autodiscover_modules

from ..job import Job
from ..orm.django import Django, writing_without_ack
from ..rules.errors import Blameless, Reject, Snooze, is_conflict
from ..rules.settings import Handler
from ..runner import Runner
from .backend import Backend, as_local, bare_status, declared_task, set_field


@dataclass(frozen=True)
class Context(TaskContext):  # type: ignore[misc]
    """Django's context, with the job for its progress() and cancelled."""

    job: Job[Any]


def _checked(payload: Any) -> Any:
    """Return a payload if it names a task and has its arguments. An error rejects the message."""
    is_well_formed = (
        isinstance(payload, dict)
        and isinstance(payload.get("args", []), list)
        and isinstance(payload.get("kwargs", {}), dict)
    )
    if not is_well_formed:
        raise TypeError("expected an object with task, args and kwargs")
    if declared_task(payload.get("task")) is None:
        raise LookupError(
            f"{payload.get('task')!r} is not a declared task; "
            "the worker loads the module tasks of each installed app"
        )
    return payload


def _is_final(job: Job[Any], error: BaseException) -> bool:
    """Will this error make the job a dead letter?"""
    costs_attempt = not isinstance(error, (Snooze, Blameless)) and not is_conflict(error)
    return isinstance(error, Reject) or (job.is_last_attempt and costs_attempt)


class _TaskHandler:
    """The handler and the hook that run Django's tasks as jobs."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._worker = f"{socket.gethostname()}:{os.getpid()}"
        self._results: dict[Job[Any], TaskResult] = {}  # of the running jobs

    @contextlib.contextmanager
    def around(self, job: Job[Any]) -> Iterator[None]:
        """Send the signals outside the transaction, so that task_finished follows the commit."""
        # With DEBUG, Django logs all queries, and clears that log only for a request.
        reset_queries()
        result = self._results[job] = self._running_result(job)
        try:
            # The signal's receivers may write, and have no ack.
            with writing_without_ack(connections[self._backend.database]):
                task_started.send(type(self._backend), task_result=result)
            yield
        except BaseException as error:
            if _is_final(job, error):  # A task that will be tried again has not finished.
                path = f"{type(error).__module__}.{type(error).__qualname__}"
                text = traceback.format_exc()
                result.errors.append(TaskError(exception_class_path=path, traceback=text))
                self._finish(result, TaskResultStatus.FAILED)
            raise
        else:
            self._finish(result, TaskResultStatus.SUCCESSFUL)
        finally:
            del self._results[job]

    def _running_result(self, job: Job[Any]) -> TaskResult:
        task = declared_task(job.payload["task"])
        payload = {**job.payload, "worker": self._worker}
        status = bare_status("running", job.attempt, started_at=datetime.now(timezone.utc))
        return self._backend.result_of(task, job.queue, job.message_id, payload, status)

    def _finish(self, result: TaskResult, status: TaskResultStatus) -> None:
        set_field(result, "status", status)
        set_field(result, "finished_at", as_local(datetime.now(timezone.utc)))
        with writing_without_ack(connections[self._backend.database]):
            task_finished.send_robust(type(self._backend), task_result=result)

    def handle(self, job: Job[Any]) -> dict[str, Any]:
        """Call the task, and return its outcome.

        An async task runs in a loop of its own. Django brings its ORM calls back to this thread,
        and so into the job's transaction.
        """
        # around() has stored this TaskResult before the handler was called.
        result = self._results[job]
        context = [Context(task_result=result, job=job)] if result.task.takes_context else []
        value = result.task.call(*context, *result.args, **result.kwargs)
        try:
            value = normalize_json(value)
        except (TypeError, ValueError, RecursionError) as error:
            raise Reject(f"the result is not JSON: {error}") from error  # No retry would mend that.
        set_field(result, "_return_value", value)

        # The ack deletes the message, so the outcome must repeat the payload for get_result().
        return {**job.payload, "return_value": value, "worker": self._worker}


def _conninfo(connection: Any) -> str:
    """Return a connection string for the database of one of Django's connections."""
    of_libpq = {option.keyword.decode() for option in psycopg.pq.Conninfo.get_defaults()}
    given = connection.get_connection_params()
    parameters = {name: value for name, value in given.items() if name in of_libpq}
    return psycopg.conninfo.make_conninfo(**parameters)


def _backend_for(alias: str, queues: Sequence[str]) -> Backend:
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


def _create_missing(backend: Backend, queues: Sequence[str]) -> None:
    for queue in set(queues) - set(backend.existing_queues()):
        backend.rows(
            "SELECT qlog.queue_create(%(queue)s::text, if_not_exists => true)", queue=queue
        )


def runner(alias: str = "default", queues: Sequence[str] = (), **options: Any) -> Runner:
    """Return a runner for some or all queues of a back end, and create those that are missing.

    The options replace those in its OPTIONS.
    """
    backend = _backend_for(alias, queues)
    queues = queues or backend.queues_in_order
    options = {**backend.options, **options}

    # These two options are the back end's, and Runner would refuse them.
    options.pop("database", None)
    keep = options.pop("keep", None)

    # `around` and `orm` are passed to Runner below. `group` is refused because the back end reads
    # results only for the default consumer group.
    reserved = options.keys() & {"around", "orm", "group"}
    if reserved:
        raise ImproperlyConfigured(f"the option {min(reserved)} does not work with tasks")

    autodiscover_modules("tasks")
    connection = connections[backend.database]

    # Creating a queue commits without an ack, which qlog.require_ack might refuse.
    with writing_without_ack(connection):
        _create_missing(backend, queues)

    # Inside a block that is still open, a close would break its transaction.
    if not connection.in_atomic_block:
        connection.close()  # The handlers run in other threads, and may need all of Django's pool.

    tasks = _TaskHandler(backend)

    # `keep` is how long results are stored, and True means a day.
    handler = Handler(tasks.handle, payload=_checked, outcomes=keep or True)
    worker = Runner(
        _conninfo(connection),
        dict.fromkeys(queues, handler),
        orm=Django(backend.database),
        around=tasks.around,
        **options,
    )

    # The runner's own connections must take the same role as Django's.
    role = connection.settings_dict["OPTIONS"].get("assume_role") or None
    worker._runner_settings = replace(worker._runner_settings, role=role)
    return worker
