"""What a result, the log and the administrators learn of a task."""

import json
import socket
import threading
import uuid

import psycopg
from django.core import mail
from django.db import IntegrityError, connection, transaction
from django.tasks import task
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils import timezone

from qlog_pg import Reject, Snooze, job_reschedule

from .models import Account, Note
from .support import PATIENCE, WorkerTestCase, drain, ended, rows, until
from .tasks import return_model, write

go_on = threading.Event()


def raise_(error):
    raise error


FAILURES = {
    json.JSONDecodeError: lambda: json.loads("{"),
    socket.gaierror: lambda: raise_(socket.gaierror(-2, "no such name")),
    IntegrityError: lambda: [Account.objects.create(name="twice") for _ in range(2)],
    Account.DoesNotExist: lambda: Account.objects.get(name="nobody"),
    SystemExit: lambda: raise_(SystemExit(3)),
    Reject: lambda: raise_(Reject("é" * 2000)),
}


@task
def fail(number):
    list(FAILURES.values())[number]()


@task
def hang():
    go_on.wait(PATIENCE)
    Account.objects.create(name="late")


def end_time_limit(job):
    job._call.deadline = 0
    go_on.wait(PATIENCE)


@task(takes_context=True)
def hang_after_commit(context, in_step):
    def work():
        transaction.on_commit(lambda: end_time_limit(context.job))

    context.job.step("work", work) if in_step else work()


@task
def conflict():
    raise psycopg.errors.SerializationFailure


@task
def snooze_badly():
    raise Snooze([])


@task(takes_context=True)
def fail_when_cancelled(context):
    if not go_on.is_set():
        go_on.set()
        context.job.cancelled.wait(PATIENCE)
        Account.objects.create(name="cancelled")
        raise KeyError


def endings(result):
    notes = Note.objects.filter(text__regex=f"^{result.id} (FAILED|SUCCESSFUL)")
    return [note.text.split()[1].split("/")[0] for note in notes]


class Results(WorkerTestCase):
    def setUp(self):
        go_on.clear()
        self.addCleanup(go_on.set)

    def test_a_failure_has_its_start_and_its_class(self):
        results = [fail.enqueue(number) for number in range(len(FAILURES))] + [return_model.enqueue()]
        drain(*results, retry_limit=1)
        self.assertEqual([each.errors[0].exception_class for each in results], [*FAILURES, TypeError])
        for result in results:
            self.assertTrue(result.enqueued_at < result.started_at == result.last_attempted_at < result.finished_at)
            self.assertIn(socket.gethostname(), result.worker_ids[-1])
        self.assertEqual(len(mail.outbox), len(results))

    def test_reasons_without_a_last_line(self):
        cases = {"socket.gaierror: no\n  at f (a.py:1)": socket.gaierror, "KeyError": KeyError, "lease expired": RuntimeError, "id: 1": RuntimeError}
        cases["qlog_pg.message.Reject: as it was stored by 1.11"] = Reject
        for reason, kind in cases.items():
            result = write.enqueue("x")
            rows("SELECT qlog.queue_reject(lease_id, reason => %s) FROM qlog.queue_pop('default')", reason)
            self.assertEqual((ended(result).errors[0].exception_class, result.started_at), (kind, None))

    def test_every_state_at_every_isolation_level(self):
        done = [write.using(queue_name=queue).enqueue("x") for queue in ("urgent", "default")]
        failed = write.enqueue("x", 9)
        drain(retry_limit=0)
        running = hang.enqueue()
        self.start_worker()
        self.addCleanup(go_on.set)
        until(lambda: running.refresh() or running.status == "RUNNING")
        for level in "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE":
            with transaction.atomic():
                rows(f"SET TRANSACTION ISOLATION LEVEL {level}")
                found = [each.task.get_result(each.id) for each in (*done, failed, running)]
                self.assertRaises(TaskResultDoesNotExist, write.get_result, str(uuid.uuid4()))
            self.assertEqual([each.status for each in found], ["SUCCESSFUL", "SUCCESSFUL", "FAILED", "RUNNING"])
            self.assertIs(found[2].errors[0].exception_class, KeyError)
            for result in found:
                self.assertTrue(result.enqueued_at < result.started_at < timezone.now())

    def test_a_task_has_its_start_before_its_pop_commits(self):
        result = write.enqueue("x")
        with transaction.atomic():
            rows("SELECT count(*) FROM qlog.queue_pop('default')")
            result.refresh()
        self.assertEqual(result.status, "RUNNING")
        self.assertLess(result.enqueued_at, result.started_at)

    def test_failed_follows_a_conflict_that_counts_and_a_bad_snooze(self):
        results = conflict.enqueue(), snooze_badly.enqueue()
        drain(*results, retry_limit=0)
        self.assertEqual([(each.status, endings(each)) for each in results], [("FAILED", ["FAILED"])] * 2)
        self.assertEqual(len(mail.outbox), 2)

    def test_a_rescheduled_task_has_not_failed(self):
        for atomic in True, False:
            go_on.clear()
            result = fail_when_cancelled.enqueue()
            stop = self.start_worker(retry_limit=0, atomic=atomic, concurrency=1)
            until(go_on.is_set)
            self.assertTrue(job_reschedule(connection, "default", result.id, delay="0 s"))
            self.assertEqual(ended(result).status, "SUCCESSFUL")
            stop()
            self.assertEqual(endings(result), ["SUCCESSFUL"])

    def test_a_hook_that_hangs_fails_only_an_unfinished_task(self):
        threads = set(threading.enumerate())
        results = [hang_after_commit.enqueue(in_step) for in_step in (False, True)]
        drain(*results, retry_limit=0, concurrency=2)
        expected = [("SUCCESSFUL", ["SUCCESSFUL"]), ("FAILED", ["FAILED"])]
        self.assertEqual([(each.status, endings(each)) for each in results], expected)
        go_on.set()
        until(lambda: set(threading.enumerate()) <= threads)
        self.assertEqual([(each.status, endings(each)) for each in results], expected)

    def test_a_time_limit_is_reported_like_any_failure(self):
        for atomic in True, False:
            go_on.clear()
            mail.outbox.clear()
            threads = set(threading.enumerate())
            result = hang.enqueue()
            with self.assertLogs("qlog") as log:
                drain(result, timeout="0.5 s", retry_limit=int(atomic), atomic=atomic, concurrency=1)
            error = result.errors[0]
            self.assertEqual((result.status, result.attempts, error.exception_class), ("FAILED", 1 + atomic, TimeoutError))
            self.assertIn("at hang (shop/test_results.py", error.traceback)
            self.assertLess(result.enqueued_at, result.started_at)
            self.assertEqual(sum("task shop.test_results.hang\nTraceback" in line for line in log.output), 1 + atomic)

            # When the task returns at last, it has not finished a second time.
            go_on.set()
            until(lambda: set(threading.enumerate()) <= threads)
            self.assertEqual(Note.objects.filter(text__regex=f"^{result.id} (FAILED|SUCCESSFUL)").count(), 1)
            self.assertEqual(len(mail.outbox), 1)
            self.assertIn("shop.test_results.hang", mail.outbox[0].subject)
            self.assertIn("TimeoutError", mail.outbox[0].body)
