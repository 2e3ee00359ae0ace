"""Atomic tasks and others."""

from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection
from django.tasks import Task, task
from django.test import override_settings

from qlog_pg.django_tasks import atomic_task, non_atomic_task

from . import ordinary
from .models import Account
from .support import WorkerTestCase, drain, stop_noting_signals


def is_in_transaction():
    return connection.in_atomic_block


@task
def unmarked():
    return is_in_transaction()


@task
@non_atomic_task
def marked_below():
    return is_in_transaction()


@non_atomic_task
@task
async def marked_above():
    return await sync_to_async(is_in_transaction)()


@task
@atomic_task
def marked_atomic():
    return is_in_transaction()


class Atomicity(WorkerTestCase):
    def test_ordinary_tasks_end_as_on_the_immediate_back_end(self):
        def ending(result):
            key = result.args[0]
            found = Account.objects.filter(name__startswith=key).order_by("name")
            value = result.errors[0].exception_class if result.errors else result.return_value
            return result.status, value, [(each.name.removeprefix(key), each.is_active) for each in found]

        tasks = [each for each in vars(ordinary).values() if isinstance(each, Task)]
        immediate = {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"}
        ours = {**settings.TASKS["default"], "OPTIONS": {"atomic": False, "retry_limit": 0}}
        with override_settings(TASKS={"default": ours, "immediate": immediate}):
            results = [each.enqueue(f"qlog {each.name}:") for each in tasks]
            drain(*results)
            stop_noting_signals(self)
            expected = [each.using(backend="immediate").enqueue(f"plain {each.name}:") for each in tasks]
        self.assertEqual(len(tasks), 12)
        for result, model in zip(results, expected):
            self.assertEqual(ending(result), ending(model), result.task.name)

    def test_a_decorator_overrides_the_option(self):
        for options, of_unmarked in ({}, True), ({"atomic": False}, False):
            results = [each.using(queue_name="urgent").enqueue() for each in (unmarked, marked_below, marked_above, marked_atomic)]
            drain(*results, concurrency=1, **options)
            self.assertEqual([each.return_value for each in results], [of_unmarked, False, False, True])
