"""The runner that works off the tasks of a back end."""

from __future__ import annotations

import contextlib
import os
import socket
import traceback
from dataclasses import dataclass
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
from ..message import Reject, Snooze
from ..options import Handler
from ..orm import Django
from ..outcomes import Status
from ..reports import sqlstate
from ..runner import Runner
from ..transaction import Blameless
from .backend import Backend, as_local, declared_task


@dataclass(frozen=True)
class Context(TaskContext):  # type: ignore[misc]
    """Django's context, with the job for its progress() and cancelled."""

    job: Job[Any]


def _check(call: Any) -> Any:
    if (
        not isinstance(call, dict)
        or not isinstance(call.get("args", []), list)
        or not isinstance(call.get("kwargs", {}), dict)
    ):
        raise TypeError("expected an object with task, args and kwargs")
    if declared_task(call.get("task")) is None:
        raise LookupError(
            f"{call.get('task')!r} is not a declared task; the worker loads the module tasks of each installed app"
        )
    return call


class _Tasks:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._worker = f"{socket.gethostname()}:{os.getpid()}"
        self._results: dict[Job[Any], TaskResult] = {}  # of the running jobs

    @contextlib.contextmanager
    def around(self, job: Job[Any]) -> Iterator[None]:
        """Send the signals outside the task's transaction, so that task_finished tells of a commit that has happened."""
        reset_queries()
        status = Status(
            "running", None, None, None, job.attempt, None, datetime.now(timezone.utc), None
        )
        call = {**job.payload, "worker": self._worker}
        result = self._results[job] = self._backend.result_of(
            declared_task(call["task"]), job.queue, job.message_id, call, status
        )
        try:
            task_started.send(type(self._backend), task_result=result)
            yield
        except BaseException as error:
            costs_no_attempt = isinstance(error, (Snooze, Blameless)) or sqlstate(error) in (
                "40001",
                "40P01",
            )
            if isinstance(error, Reject) or (job.is_last_attempt and not costs_no_attempt):
                result.errors.append(
                    TaskError(
                        exception_class_path=f"{type(error).__module__}.{type(error).__qualname__}",
                        traceback=traceback.format_exc(),
                    )
                )
                self._finish(result, TaskResultStatus.FAILED)
            raise
        else:
            self._finish(result, TaskResultStatus.SUCCESSFUL)
        finally:
            del self._results[job]

    def _finish(self, result: TaskResult, status: TaskResultStatus) -> None:
        object.__setattr__(result, "status", status)
        object.__setattr__(result, "finished_at", as_local(datetime.now(timezone.utc)))
        task_finished.send_robust(type(self._backend), task_result=result)

    def call(self, job: Job[Any]) -> dict[str, Any]:
        """An async task runs in a loop of its own, and Django brings its ORM calls back to this thread and its transaction."""
        result = self._results[job]
        context = [Context(task_result=result, job=job)] if result.task.takes_context else []
        value = result.task.call(*context, *result.args, **result.kwargs)
        try:
            value = normalize_json(value)
        except (TypeError, ValueError, RecursionError) as error:
            raise Reject(f"the result is not JSON: {error}") from error
        object.__setattr__(result, "_return_value", value)
        return {**job.payload, "return_value": value, "worker": self._worker}


def _conninfo(database: str) -> str:
    connection = connections[database]
    known = {option.keyword.decode() for option in psycopg.pq.Conninfo.get_defaults()}
    parameters = {
        name: value for name, value in connection.get_connection_params().items() if name in known
    }
    if role := connection.settings_dict["OPTIONS"].get("assume_role"):
        parameters["options"] = (
            parameters.get("options", "")
            + " -c role="
            + role.replace("\\", "\\\\").replace(" ", "\\ ")
        )
    return psycopg.conninfo.make_conninfo(**parameters)


def runner(alias: str = "default", queues: Sequence[str] = (), **options: Any) -> Runner:
    """Return a runner for some or all queues of a back end, and create those that are missing. The options replace its OPTIONS."""
    backend = task_backends[alias]
    if not isinstance(backend, Backend):
        raise ImproperlyConfigured(
            f"the BACKEND of TASKS[{alias!r}] must be qlog_pg.django_tasks.Backend"
        )
    if unknown := set(queues) - backend.queues:
        raise ImproperlyConfigured(
            f"the QUEUES of TASKS[{alias!r}] lack {', '.join(sorted(unknown))}"
        )
    options = {
        name: value for name, value in {**backend.options, **options}.items() if name != "database"
    }
    if taken := options.keys() & {"around", "orm", "group"}:
        raise ImproperlyConfigured(f"the option {min(taken)} does not work with tasks")
    autodiscover_modules("tasks")
    queues = queues or backend.queues_in_order
    for queue in set(queues) - set(backend.existing_queues()):
        backend.rows(
            "SELECT qlog.queue_create(%(queue)s::text, if_not_exists => true)", queue=queue
        )
    if not connections[backend.database].in_atomic_block:
        connections[
            backend.database
        ].close()  # The handlers run in other threads, and may need all of Django's pool.
    tasks = _Tasks(backend)
    handler = Handler(tasks.call, payload=_check, outcomes=options.pop("keep", None) or True)
    return Runner(
        _conninfo(backend.database),
        dict.fromkeys(queues, handler),
        orm=Django(backend.database),
        around=tasks.around,
        **options,
    )
