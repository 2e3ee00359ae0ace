"""Tasks with steps, sleeps and events."""

from asgiref.sync import sync_to_async
from django.db import connection, transaction
from django.tasks import task

from qlog_pg import job_send, job_status
from qlog_pg.django_tasks import runner

from . import page
from .models import Account, Note
from .support import WorkerTestCase, drain, ended, names, until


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

    def test_until_empty_leaves_sleeps_and_waits(self):
        results = in_steps.enqueue("a"), page.onboard.enqueue("Ada")
        runner().run_until_empty()
        self.assertEqual([job_status(connection, "default", each.id).state for each in results], ["delayed"] * 2)
        self.assertEqual(names(), ["Ada", "a first"])
