"""Enqueueing Django's tasks, and reading their results.

A payload has the keys task, args, kwargs, enqueued_at and run_after. An outcome repeats them, and
adds return_value, worker and priority.
"""

from __future__ import annotations

import contextlib
import json
from dataclasses import replace
from datetime import datetime
from typing import Any, Iterator
from uuid import UUID

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, connections
from django.tasks import task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import Task, TaskResult, TaskResultStatus
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import autodiscover_modules

from ..call.recording import RESULT_MAX
from ..db.extension import CREATE_JOBS, CREATE_QLOG
from ..orm.caller import blocking, fetch_async
from ..outcomes import Status, job_status
from ..producer import push
from ..rules.errors import sqlstate
from ..rules.priority import is_priority, split_priority
from .declared import declared_task
from .failure import read_failure

_fetch = blocking(fetch_async)

_STATES = {
    "running": TaskResultStatus.RUNNING,
    "dead": TaskResultStatus.FAILED,
    "done": TaskResultStatus.SUCCESSFUL,
}
_QUEUES = "SELECT queue FROM qlog.qlog_queues WHERE queue = ANY (%(queues)s)"
_THE_MESSAGE = (
    "queue = %(queue)s AND coalesce(consumer_group, '') = '' AND message_id = %(id)s::uuid"
)

# A message does not name its lease, but shows the end of it. That is NULL until the pop commits.
# Each scan converts the end from a monotonic clock, so the two may differ by microseconds.
_PAYLOAD_AND_TIMES = f"""
    SELECT payload::text, headers::text, pushed_at,
        CASE state WHEN 'leased' THEN
            (SELECT leased_at FROM qlog.qlog_leases AS lease
             WHERE lease.queue = message.queue
                 AND (leased_until IS NULL) = (message.visible_at IS NULL)
             ORDER BY abs(extract(epoch FROM leased_until - message.visible_at)) LIMIT 1) END,
        CASE state WHEN 'dead' THEN
            (SELECT max(died_at) FROM qlog.qlog_dead_letters WHERE {_THE_MESSAGE}) END
    FROM qlog.qlog_messages AS message WHERE {_THE_MESSAGE}"""
_PRESENT_ID = "SELECT _qlog_jobs.present_id(%(id)s::uuid)::text"
_LOOKS_FOR_LEASE = 3
_LOOKS_MAX = 10
_ARGUMENTS_MAX = RESULT_MAX // 2  # bytes

HOW_TO_INSTALL = (
    f"If the database has no qlog yet, run as a superuser: {CREATE_QLOG}. "
    f"For qlog_jobs, run: {CREATE_JOBS}. "
    "A test database gets both from its TEMPLATE."
)
_NO_EXTENSION = f"The database may lack the extension qlog. {HOW_TO_INSTALL}"
_NOTES = {
    "42883": _NO_EXTENSION,  # no such function
    "42P01": _NO_EXTENSION,  # no such table
    "42704": "A worker creates the queues when it starts. Has one run on this database?",
    "42501": "manage.py check --database {database} names the permissions that the role lacks.",
}


def bare_status(state: Any, attempt: int, started_at: datetime | None = None) -> Status:
    """Return the status of a job that has no result or error yet."""
    return Status(
        state=state,
        result=None,
        error=None,
        progress=None,
        attempt=attempt,
        visible_at=None,
        started_at=started_at,
        finished_at=None,
    )


def set_field(result: TaskResult, name: str, value: object) -> None:
    """TaskResult is a frozen dataclass, which Django's own back ends change in the same way."""
    object.__setattr__(result, name, value)


def _as_text(time: datetime | None) -> str | None:
    if time is None:
        return None
    return str((timezone.make_aware(time) if timezone.is_naive(time) else time).isoformat())


def as_local(time: datetime | str | None) -> datetime | None:
    """Return a time as the project has them: without a zone if USE_TZ is off."""
    time = datetime.fromisoformat(time) if isinstance(time, str) else time
    return time if time is None or settings.USE_TZ else timezone.make_naive(time)


def _encoded(payload: dict[str, Any]) -> str:
    """Return a task's payload as JSON, or raise ValueError if it is too large.

    The stored outcome of a task holds its payload as well as its return value. So the payload may
    take only half of the size limit of an outcome.
    """
    text = json.dumps(payload, allow_nan=False, ensure_ascii=False)
    if len(text.encode()) > _ARGUMENTS_MAX:
        raise ValueError(
            "the arguments of a task are stored with its result, "
            f"and may have at most {_ARGUMENTS_MAX} bytes"
        )
    return text


class Backend(BaseTaskBackend):  # type: ignore[misc]
    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.database: str = self.options.get("database", "default")
        if isinstance(self.options.get("schedules"), Iterator):
            # The checks read it before the worker does.
            self.options["schedules"] = list(self.options["schedules"])

        # Django keeps self.queues as a set, but a worker serves the first queue first.
        self.queues_in_order: list[str] = list(params.get("QUEUES", self.queues))
        if not self.queues_in_order:
            raise ImproperlyConfigured(
                f"TASKS[{alias!r}] must name its QUEUES, so that the worker knows what to serve"
            )

    @property
    def connection(self) -> Any:
        """This thread's connection to the database of the queues."""
        if self.database not in connections:
            raise ImproperlyConfigured(f"the database {self.database!r} is not in DATABASES")
        connection = connections[self.database]
        if connection.vendor != "postgresql":
            raise ImproperlyConfigured(
                f"qlog needs PostgreSQL, but the database {self.database!r} "
                f"is {connection.display_name}"
            )
        return connection

    def check(self, **_: object) -> list[checks.Warning]:
        """The app makes all other checks."""
        if apps.is_installed("qlog_pg.django_tasks"):
            return []
        hint = "The app has the command qlog_worker, the other checks, and a flush for tasks."
        return [self.warning(1, "INSTALLED_APPS lacks 'qlog_pg.django_tasks'", hint)]

    def warning(self, number: int, text: str, hint: str | None = None) -> checks.Warning:
        return checks.Warning(text, hint, obj=f"TASKS[{self.alias!r}]", id=f"qlog.W{number:03}")

    @contextlib.contextmanager
    def explaining_errors(self) -> Iterator[None]:
        """Add a note to each error of the server that usually comes from the set-up."""
        try:
            yield
        except DatabaseError as error:
            if sqlstate(error) in _NOTES:
                note = _NOTES[sqlstate(error)].format(database=self.database)
                error.add_note(note)
            raise

    def rows(self, sql: str, **values: object) -> list[Any]:
        return _fetch(self.connection, sql, values)

    def existing_queues(self) -> list[str]:
        return [queue for (queue,) in self.rows(_QUEUES, queues=self.queues_in_order)]

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        """Push a message for the task, in the open transaction of Django's connection, if any."""
        self.validate_task(task)
        if declared_task(task.module_path) is None:
            raise InvalidTask(
                f"A worker would not find {task.module_path}. "
                "Declare it with @task, under the name of its function."
            )
        run_after = _as_text(task.run_after)
        payload = {
            "task": task.module_path,
            "args": normalize_json(args),
            "kwargs": normalize_json(kwargs),
            "enqueued_at": _as_text(timezone.now()),
            "run_after": run_after,
        }
        deliver_at = datetime.fromisoformat(run_after) if run_after else None
        priority = int(task.priority)  # Django also accepts 5.0.
        with self.explaining_errors():
            message_id = push(
                self.connection,
                task.queue_name,
                payload,
                dumps=_encoded,
                deliver_at=deliver_at,
                priority=priority,
            )
        payload["priority"] = priority
        result = self.result_of(task, task.queue_name, message_id, payload, bare_status("ready", 0))
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return the result of a task. Its id does not name its queue, so each one is asked."""
        try:
            message_id = UUID(str(result_id))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        with self.explaining_errors():
            for queue in self.existing_queues():
                result = self._result_in(queue, message_id)
                if result is not None:
                    return result
        raise TaskResultDoesNotExist(result_id)

    def _result_in(self, queue: str, message_id: UUID) -> TaskResult | None:
        """Read a task from its outcome or else from its message. Return None without either."""
        present_id = str(message_id)
        for looks in range(1, _LOOKS_MAX + 1):
            status = job_status(self.connection, queue, message_id)
            if status.state == "unknown":
                return None
            if status.state == "done":
                # The message is gone, and its outcome repeats the payload.
                return self._stored(queue, message_id, status.result, status)
            rows = self.rows(_PAYLOAD_AND_TIMES, queue=queue, id=present_id)
            if not rows:
                # The job has finished between the two statements, or a restore has changed its id.
                [(present_id,)] = self.rows(_PRESENT_ID, id=str(message_id))
                continue
            text, headers, pushed_at, leased_at, died_at = rows[0]
            if status.state == "running" and leased_at is None and looks < _LOOKS_FOR_LEASE:
                continue  # The pop has committed, or the lease has ended, meanwhile.
            payload = json.loads(text or "null")
            if isinstance(payload, dict):
                _, payload["priority"] = split_priority(json.loads(headers or "null"))
            result = self._stored(queue, message_id, payload, status)

            # Django's cursors give times as the project has them.
            set_field(result, "enqueued_at", result.enqueued_at or pushed_at)
            if status.state == "running":
                set_field(result, "started_at", leased_at)
                set_field(result, "last_attempted_at", leased_at)
            if status.state == "dead":
                set_field(result, "finished_at", died_at)
            return result
        raise RuntimeError(
            f"the task {message_id} is {status.state}, but queue {queue!r} shows no message of it"
        )

    def _stored(self, queue: str, message_id: UUID, payload: Any, status: Status) -> TaskResult:
        """Like result_of(), for a payload from the database, which may be anything."""
        path = payload.get("task") if isinstance(payload, dict) else None
        if declared_task(path) is None:
            autodiscover_modules("tasks")  # Its module may just not be loaded yet.
        task = declared_task(path)
        if task is None:
            raise TaskResultDoesNotExist(f"{message_id} names no declared task")
        return self.result_of(task, queue, message_id, payload, status)

    def result_of(
        self, task: Task, queue: str, message_id: UUID, payload: dict[str, Any], status: Status
    ) -> TaskResult:
        """Make Django's TaskResult for a job.

        `payload` is the message's payload with its priority, or for a finished job its stored
        outcome, which has the same keys plus return_value and worker.
        """
        errors = []
        worker = payload.get("worker", "")
        if status.error:
            failure = read_failure(status.error)
            errors.append(failure.error)
            if status.state != "running":  # Else the failure is that of an earlier attempt.
                status = replace(status, started_at=failure.started_at)
                worker = failure.worker

        # Django counts attempts by the ids of their workers, of which only the last is known.
        workers = [""] * (status.attempt or 0)
        if workers:
            workers[-1] = worker
        run_after = as_local(payload.get("run_after"))
        priority = payload["priority"] if is_priority(payload.get("priority")) else 0
        result = TaskResult(
            task=task.using(
                backend=self.alias, queue_name=queue, priority=priority, run_after=run_after
            ),
            id=str(message_id),
            status=_STATES.get(status.state, TaskResultStatus.READY),
            backend=self.alias,
            enqueued_at=as_local(payload.get("enqueued_at")),
            started_at=as_local(status.started_at),
            last_attempted_at=as_local(status.started_at),
            finished_at=as_local(status.finished_at),
            args=payload.get("args", []),
            kwargs=payload.get("kwargs", {}),
            errors=errors,
            worker_ids=workers,
        )

        # TaskResult is frozen, and this field is not an argument of its constructor.
        set_field(result, "_return_value", payload.get("return_value"))
        return result


def all_backends() -> list[Backend]:
    """Return those entries of TASKS that use qlog."""
    return [backend for backend in task_backends.all() if isinstance(backend, Backend)]
