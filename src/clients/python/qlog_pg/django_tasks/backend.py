"""Enqueueing Django's tasks, and reading their results.

A payload has the keys task, args, kwargs, enqueued_at and run_after. An outcome repeats them, and
adds return_value and worker.

Words used here:
- outcome: what the extension qlog_jobs stores of a finished job, such as its result.
"""

from __future__ import annotations

import builtins
import json
import re
import sys
from datetime import datetime
from typing import Any
from uuid import UUID

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import Task, TaskError, TaskResult, TaskResultStatus
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import autodiscover_modules

from ..orm.caller import Statement, fetch
from ..outcomes import Status, job_status
from ..producer import push
from ..run.recording import RESULT_MAX

_STATES = {
    "running": TaskResultStatus.RUNNING,
    "dead": TaskResultStatus.FAILED,
    "done": TaskResultStatus.SUCCESSFUL,
}
_QUEUES = "SELECT queue FROM qlog.qlog_queues WHERE queue = ANY (%(queues)s)"
_THE_MESSAGE = (
    "queue = %(queue)s AND coalesce(consumer_group, '') = '' AND message_id = %(id)s::uuid"
)
_PAYLOAD_AND_DEATH = f"""
    SELECT payload::text, CASE state WHEN 'dead' THEN
        (SELECT max(died_at) FROM qlog.qlog_dead_letters WHERE {_THE_MESSAGE}) END
    FROM qlog.qlog_messages WHERE {_THE_MESSAGE}"""
_ARGUMENTS_MAX = RESULT_MAX // 2  # bytes
_CLASS_OF_ERROR = re.compile(r"(?:[\w.<>]+\.)?[A-Z]\w*(?=:|\n|$)")


def declared_task(path: object) -> Task | None:
    """Return the task of that name, if its module is loaded.

    Nothing is imported, as that would run whatever code a payload names.
    """
    module, _, name = str(path).rpartition(".")
    found = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    return found if isinstance(found, Task) else None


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


def _class_path(reason: str) -> str:
    """Return the dotted path of the exception class with which a failure's reason begins.

    Django needs a path for each error. A reason without a known class, such as "lease expired",
    gets RuntimeError.
    """
    found = _CLASS_OF_ERROR.match(reason)
    if found and "." in found[0]:
        return found[0]
    if found and hasattr(builtins, found[0]):
        return f"builtins.{found[0]}"
    return "builtins.RuntimeError"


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
    supports_defer = supports_async_task = supports_get_result = True
    supports_priority = False

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.database: str = self.options.get("database", "default")
        # Django keeps self.queues as a set, but a worker serves the first queue first.
        self.queues_in_order: list[str] = list(params.get("QUEUES", self.queues))
        if not self.queues_in_order:
            raise ImproperlyConfigured(
                f"TASKS[{alias!r}] must name its QUEUES, so that the worker knows what to serve"
            )

    def rows(self, sql: str, **values: object) -> list[Any]:
        return fetch(connections[self.database], Statement(sql, values))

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
        message_id = push(
            connections[self.database],
            task.queue_name,
            payload,
            dumps=_encoded,
            deliver_at=datetime.fromisoformat(run_after) if run_after else None,
        )
        result = self.result_of(task, task.queue_name, message_id, payload, bare_status("ready", 0))
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return the result of a task. Its id does not name its queue, so each one is asked."""
        try:
            message_id = UUID(str(result_id))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        for queue in self.existing_queues():
            result = self._result_in(queue, message_id)
            if result is not None:
                return result
        raise TaskResultDoesNotExist(result_id)

    def _result_in(self, queue: str, message_id: UUID) -> TaskResult | None:
        """Read a task from its outcome or else from its message. Return None without either."""
        while True:
            status = job_status(connections[self.database], queue, message_id)
            if status.state == "unknown":
                return None
            if status.state == "done":
                # The message is gone, and its outcome repeats the payload.
                return self._stored(queue, message_id, status.result, status)
            rows = self.rows(_PAYLOAD_AND_DEATH, queue=queue, id=str(message_id))
            if not rows:
                continue  # The job has finished between the two statements.
            payload, died_at = rows[0]
            result = self._stored(queue, message_id, json.loads(payload or "null"), status)

            # A dead job has no outcome, so the time comes from its dead letter.
            if status.state == "dead":
                set_field(result, "finished_at", died_at)
            return result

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

        `payload` is the message's payload, or for a finished job its stored outcome, which has the
        same keys plus return_value and worker.
        """
        # Django counts attempts by the ids of their workers, of which only the last is known.
        workers = [""] * (status.attempt or 0)
        if workers:
            workers[-1] = payload.get("worker", "")
        errors = []
        if status.error:
            path = _class_path(status.error)
            errors.append(TaskError(exception_class_path=path, traceback=status.error))
        run_after = as_local(payload.get("run_after"))
        result = TaskResult(
            # This back end has no priorities, so every task gets Django's default of 0.
            task=task.using(backend=self.alias, queue_name=queue, priority=0, run_after=run_after),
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
