"""Enqueueing Django's tasks, and reading their results.

A payload has the keys task, args, kwargs, enqueued_at and run_after. An outcome repeats them, and adds return_value and worker.
"""

from __future__ import annotations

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

from ..drivers import Call, blocking
from ..outcomes import Status, job_status
from ..producer import push
from ..recorder import RESULT_MAX

_STATES = {
    "running": TaskResultStatus.RUNNING,
    "dead": TaskResultStatus.FAILED,
    "done": TaskResultStatus.SUCCESSFUL,
}
_QUEUES = "SELECT queue FROM qlog.qlog_queues WHERE queue = ANY (%(queues)s)"
_MESSAGE = """SELECT payload::text, CASE state WHEN 'dead' THEN (SELECT max(died_at) FROM qlog.qlog_dead_letters WHERE {0}) END
              FROM qlog.qlog_messages WHERE {0}""".format(
    "queue = %(queue)s AND coalesce(consumer_group, '') = '' AND message_id = %(id)s::uuid"
)


def declared_task(path: object) -> Task | None:
    """Look only in modules that are loaded, because an import would run whatever code a payload names."""
    module, _, name = str(path).rpartition(".")
    found = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    return found if isinstance(found, Task) else None


def _as_text(time: datetime | None) -> str | None:
    return (
        None
        if time is None
        else str((timezone.make_aware(time) if timezone.is_naive(time) else time).isoformat())
    )


def as_local(time: datetime | str | None) -> datetime | None:
    """Return a time as the project has them: without a zone if USE_TZ is off."""
    time = datetime.fromisoformat(time) if isinstance(time, str) else time
    return time if time is None or settings.USE_TZ else timezone.make_naive(time)


def _as_error(reason: str) -> TaskError:
    """The runner's reason begins with the class of the error. Events such as an expired lease have none."""
    if (found := re.match(r"(?:[\w.<>]+\.)?[A-Z]\w*(?=:|\n|$)", reason)) is None or not (
        "." in found[0] or hasattr(sys.modules["builtins"], found[0])
    ):
        return TaskError(exception_class_path="builtins.RuntimeError", traceback=reason)
    return TaskError(
        exception_class_path=found[0] if "." in found[0] else f"builtins.{found[0]}",
        traceback=reason,
    )


class Backend(BaseTaskBackend):  # type: ignore[misc]
    supports_defer = supports_async_task = supports_get_result = True
    supports_priority = False

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        self.database: str = self.options.get("database", "default")
        self.queues_in_order: list[str] = list(params.get("QUEUES", self.queues))
        if not self.queues:
            raise ImproperlyConfigured(
                f"TASKS[{alias!r}] must name its QUEUES, so that the worker knows what to serve"
            )

    def rows(self, sql: str, **values: object) -> list[Any]:
        return blocking(lambda: Call(sql, values, list))(connections[self.database])

    def existing_queues(self) -> list[str]:
        return [queue for (queue,) in self.rows(_QUEUES, queues=self.queues_in_order)]

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        self.validate_task(task)
        if declared_task(task.module_path) is None:
            raise InvalidTask(
                f"A worker would not find {task.module_path}. Declare it with @task, under the name of its function."
            )
        run_after = _as_text(task.run_after)
        call = {
            "task": task.module_path,
            "args": normalize_json(args),
            "kwargs": normalize_json(kwargs),
            "enqueued_at": _as_text(timezone.now()),
            "run_after": run_after,
        }
        text = json.dumps(call, allow_nan=False, ensure_ascii=False)
        if len(text.encode()) > RESULT_MAX // 2:
            raise ValueError(
                f"the arguments of a task are stored with its result, and may have at most {RESULT_MAX // 2} bytes"
            )
        message_id = push(
            connections[self.database],
            task.queue_name,
            text,
            dumps=str,
            deliver_at=datetime.fromisoformat(run_after) if run_after else None,
        )
        result = self.result_of(
            task,
            task.queue_name,
            message_id,
            call,
            Status("ready", None, None, None, 0, None, None, None),
        )
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        try:
            message_id = UUID(str(result_id))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        for queue in self.existing_queues():
            # A job that has finished between the two statements is looked up again.
            while (
                status := job_status(connections[self.database], queue, message_id)
            ).state != "unknown":
                if status.state == "done":
                    return self._stored(queue, message_id, status.result, status)
                for payload, died_at in self.rows(_MESSAGE, queue=queue, id=str(message_id)):
                    result = self._stored(queue, message_id, json.loads(payload or "null"), status)
                    if status.state == "dead":
                        object.__setattr__(result, "finished_at", died_at)
                    return result
        raise TaskResultDoesNotExist(result_id)

    def _stored(self, queue: str, message_id: UUID, call: Any, status: Status) -> TaskResult:
        path = call.get("task") if isinstance(call, dict) else None
        if declared_task(path) is None:
            autodiscover_modules("tasks")
        if (task := declared_task(path)) is None:
            raise TaskResultDoesNotExist(f"{message_id} names no declared task")
        return self.result_of(task, queue, message_id, call, status)

    def result_of(
        self, task: Task, queue: str, message_id: UUID, call: dict[str, Any], status: Status
    ) -> TaskResult:
        """Django counts attempts by the ids of their workers, of which only the last is known."""
        workers = [""] * (status.attempt - 1) + [call.get("worker", "")] if status.attempt else []
        result = TaskResult(
            task=task.using(
                backend=self.alias,
                queue_name=queue,
                priority=0,
                run_after=as_local(call.get("run_after")),
            ),
            id=str(message_id),
            status=_STATES.get(status.state, TaskResultStatus.READY),
            backend=self.alias,
            enqueued_at=as_local(call.get("enqueued_at")),
            started_at=as_local(status.started_at),
            last_attempted_at=as_local(status.started_at),
            finished_at=as_local(status.finished_at),
            args=call.get("args", []),
            kwargs=call.get("kwargs", {}),
            errors=[_as_error(status.error)] if status.error else [],
            worker_ids=workers,
        )
        object.__setattr__(result, "_return_value", call.get("return_value"))
        return result
