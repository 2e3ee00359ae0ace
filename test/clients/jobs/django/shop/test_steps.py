"""Tasks with steps, sleeps and events."""

import uuid
from unittest import mock

import psycopg
from asgiref.sync import sync_to_async
from django.db import connection, transaction
from django.tasks import task

from qlog_pg import StepFailed, job_history, job_send, job_status
from qlog_pg.django_tasks import backend, runner

from . import page
from .models import Account, Note
from .support import WorkerTestCase, drain, ended, names, rows, until


@task(takes_context=True)
def in_steps(context, key):
    def first():
        transaction.on_commit(lambda: Note.objects.create(text=f"hook of {key}"))
        return Account.objects.create(name=f"{key} first").name

    name = context.job.step("first", first)
    context.job.sleep("pause", "1 day")
    Account.objects.create(name=f"{key} last")
    return name


@task(takes_context=True)
async def in_steps_async(context):
    name = await sync_to_async(context.job.step)("first", lambda: Account.objects.create(name="async").name)
    await sync_to_async(context.job.sleep)("pause", "1 day")
    if context.attempt == 1:
        raise KeyError(name)
    return name


@task(takes_context=True)
def ship(context, compensates):
    def refuse():
        Account.objects.create(name="shipped")
        raise KeyError("carrier")

    try:
        context.job.step("ship", refuse)
    except StepFailed as failure:
        if not compensates:
            raise
        context.job.step("refund", lambda: Account.objects.create(name="refunded").name)
        context.job.sleep("settle", "1 day")
        return [failure.error_class, failure.tries]


def signals(result):
    found = Note.objects.filter(text__startswith=result.id).order_by("id")
    return [note.text.split()[1].split("/")[0] for note in found]


class Steps(WorkerTestCase):
    def test_a_sleep_on_the_last_attempt_is_no_failure(self):
        for key, atomic in ("a", True), ("b", False):
            result = in_steps.enqueue(key)
            drain(result, retry_limit=0, atomic=atomic)
            self.assertEqual((result.return_value, result.attempts), (f"{key} first", 1))
            self.assertEqual(Note.objects.filter(text=f"hook of {key}").count(), 1)
            self.assertEqual([each for each in signals(result) if each != "RUNNING"], ["SUCCESSFUL"])
        self.assertEqual(names(), ["a first", "a last", "b first", "b last"])

    def test_a_step_with_retries_is_compensated(self):
        result = ship.enqueue(True)
        drain(result, retry_limit=0, step_retries=2, keep_steps=True)
        self.assertEqual((result.return_value, result.attempts, names()), (["KeyError", 3], 1, ["refunded"]))
        history = job_history(connection, "default", result.id)
        self.assertEqual([(each.name, each.state) for each in history[:2]], [("ship", "failed"), ("refund", "done")])

    def test_an_uncaught_failure_of_a_step_fails_the_task_at_once(self):
        result = ship.enqueue(False)
        drain(result, retry_limit=3, step_retries=1)
        self.assertEqual((result.status, result.errors[-1].exception_class, names()), ("FAILED", StepFailed, []))
        self.assertEqual([each for each in signals(result) if each != "RUNNING"], ["FAILED"])
        self.assertEqual([(each.state, each.tries) for each in job_history(connection, "default", result.id)], [("dead", 2)])

    def test_async(self):
        result = in_steps_async.enqueue()
        drain(result)
        self.assertEqual((result.return_value, result.attempts, names()), ("async", 2, ["async"]))

    def test_the_example_waits_for_its_event(self):
        result = page.onboard.enqueue("Ada")
        self.start_worker(retry_limit=0)
        until(lambda: job_status(connection, "default", result.id).state == "delayed")
        result.refresh()
        self.assertEqual((result.status, Account.objects.get().is_active), ("READY", False))
        self.assertEqual(job_send(connection, result.task.queue_name, result.id, "approved"), "sent")
        self.assertEqual((ended(result).status, Account.objects.get().is_active), ("SUCCESSFUL", True))
        until(lambda: "SUCCESSFUL" in signals(result))
        self.assertNotIn("FAILED", signals(result))

    def test_a_restored_task_is_found_by_its_old_id(self):
        result, old_id = in_steps.enqueue("a"), str(uuid.uuid4())
        runner().run_until_empty()
        [(superuser,)] = rows("SELECT rolname FROM pg_roles WHERE oid = 10")
        with psycopg.connect(dbname=connection.settings_dict["NAME"], user=superuser) as admin:
            # qlog_finish_move() does this after a restore.
            admin.execute("UPDATE _qlog_jobs.steps SET first_id = %s WHERE message_id = %s", [old_id, result.id])
        found = in_steps.get_result(old_id)
        self.assertEqual((found.id, found.status, found.args), (old_id, "READY", ["a"]))

    def test_a_status_without_a_message_is_an_error(self):
        runner()
        with mock.patch.object(backend, "job_status", side_effect=[backend.bare_status("ready", 0)] * 100):
            self.assertRaisesRegex(RuntimeError, "is ready, but.*no message", in_steps.get_result, str(uuid.uuid4()))

    def test_until_empty_leaves_sleeps_and_waits(self):
        results = in_steps.enqueue("a"), page.onboard.enqueue("Ada")
        runner().run_until_empty()
        self.assertEqual([job_status(connection, "default", each.id).state for each in results], ["delayed"] * 2)
        self.assertEqual(names(), ["Ada", "a first"])
