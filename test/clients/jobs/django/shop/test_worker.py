"""Deploys, connections, the settings and the command."""

import os
import pathlib
import signal
import subprocess
import time
from datetime import datetime, timedelta
from unittest import mock

from django.conf import settings
from django.db import connection, connections, transaction
from django.tasks import task
from django.utils import timezone

from qlog_pg import Schedule, job_status, push
from qlog_pg.django_tasks import runner

from . import mails, tasks
from .models import Note
from .support import PATIENCE, WorkerTestCase, drain, ended, rows, until, with_options
from .tasks import write


@task
def session_of(alias):
    with connections[alias].cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return cursor.fetchone()[0]


def state(result):
    status = job_status(connection, "default", result.id)
    return status.state, status.attempt


def old_code():
    return mock.patch.object(tasks, "write", None)


class Deploys(WorkerTestCase):
    def test_an_old_worker_leaves_a_new_task_to_a_new_one(self):
        result = write.enqueue("new")
        with old_code(), self.assertLogs("qlog") as log:
            runner(retry_limit=0).run_until_empty()
        self.assertEqual(state(result), ("delayed", 0))
        self.assertIn("'shop.tasks.write' is not a declared task", log.output[0])
        drain(result)
        self.assertEqual((result.status, result.attempts), ("SUCCESSFUL", 1))

    def test_after_the_deploy_an_unknown_task_is_retried_and_fails(self):
        for work in lambda: runner(deploy_time="0 s", retry_delay="1 ms").run_until_empty(), drain:
            result = write.enqueue("removed")
            with old_code():
                work()
            self.assertEqual(state(result), ("dead", 13))
            self.assertIs(ended(result).errors[0].exception_class, LookupError)

    def test_the_stored_payload_keeps_its_form(self):
        stored = {"task": "shop.tasks.write", "args": ["old"], "kwargs": {}, "enqueued_at": "2026-01-01T00:00:00+00:00", "run_after": None}
        with mock.patch.object(timezone, "now", lambda: datetime.fromisoformat(stored["enqueued_at"])):
            write.enqueue("old")
        self.assertEqual(rows("SELECT payload FROM qlog.qlog_messages"), [(stored,)])
        old = write.get_result(push(connection, "default", stored))
        drain(old)
        self.assertEqual(old.status, "SUCCESSFUL")


class Connections(WorkerTestCase):
    databases = {"default", "reports", "archive"}

    def test_they_are_checked_as_for_a_request(self):
        def session(alias):
            result = ended(session_of.enqueue(alias))
            until(Note.objects.filter(text__startswith=f"{result.id} {result.status}").exists)  # The worker is idle.
            self.assertEqual(result.errors, [])
            return result.return_value

        self.start_worker(concurrency=1, retry_limit=0)
        self.assertNotEqual(session("archive"), session("archive"))  # CONN_MAX_AGE is 0.
        for alias in "default", "reports":
            kept = session(alias)
            self.assertEqual(session(alias), kept)
            rows("SELECT pg_terminate_backend(%s, 60000)", kept)
            self.assertNotEqual(session(alias), kept)


@task
def slowly(text):
    time.sleep(0.05)  # Quicker tasks would be popped ahead.
    Note.objects.create(text=text)


@task(priority=7, takes_context=True)
def pressing(context):
    Note.objects.create(text=f"priority {context.task_result.task.priority}")


class Settings(WorkerTestCase):
    def test_queues_take_turns_unless_fair_is_off(self):
        for options, order in ({}, "ududu"), ({"fair": False}, "uuudd"):
            Note.objects.all().delete()
            for queue in ["default"] * 2 + ["urgent"] * 3:
                slowly.using(queue_name=queue).enqueue(queue[0])
            with with_options(concurrency=1, **options):
                runner(queues=["urgent", "default"]).run_until_empty()
            self.assertEqual("".join(Note.objects.filter(text__in=["u", "d"]).order_by("id").values_list("text", flat=True)), order)

    def test_retries(self):
        options = {"urgent": {"retry_limit": 1, "retry_delay": timedelta(hours=2), "ordered": True}}
        with with_options(retry_limit=5, queue_options=options):
            results = [write.using(queue_name=queue).enqueue("x", 9) for queue in ("urgent", "default")]
            drain(*results)
        self.assertEqual([(each.status, each.attempts) for each in results], [("FAILED", 2), ("FAILED", 6)])
        found = rows("SELECT (options->>'retry_delay')::interval, options->>'ordered' FROM qlog.qlog_queues WHERE queue = 'urgent'")
        self.assertEqual(found, [(timedelta(hours=2), "true")])

    def test_a_queue_is_created_with_its_options_which_are_not_set_again(self):
        options = {"queue_options": {"new": {"numbered": True, "lease": "2 min", "retry_delay": timedelta(hours=2)}}}
        with self.settings(TASKS={"default": {**settings.TASKS["default"], "QUEUES": ["new"], "OPTIONS": options}}), transaction.atomic():
            runner()
            rows("SELECT qlog.queue_grant('new', 'plain', 'pop')")
            rows("SET LOCAL ROLE plain")
            runner()
            self.assertEqual(rows("SELECT options->>'numbered', options->>'lease' FROM qlog.qlog_queues WHERE queue = 'new'"), [("true", "120 s")])
            transaction.set_rollback(True)

    def test_a_periodic_task_has_its_priority(self):
        with with_options(schedules={"urgent": {"task": "shop.test_worker.pressing", "cron": "* * * * * *"}}):
            stop = self.start_worker()
            until(Note.objects.filter(text="priority 7").exists)
            stop()

    def test_periodic_tasks(self):
        periodic = {"task": "shop.tasks.write", "cron": "* * * * * *", "args": ["tick"], "kwargs": {"failures": 0}}
        of_runner = Schedule("plain", "* * * * * *", queue="urgent", payload={"task": "shop.tasks.write", "args": ["tock"]})
        for text, schedules in ("tick", {"often": periodic}), ("tock", [of_runner]):
            with with_options(schedules=schedules):
                stop = self.start_worker()
                until(Note.objects.filter(text=text).exists)
                stop()
            [(result_id,)] = rows("SELECT message_id FROM qlog.job_outcomes WHERE result->'args'->>0 = %s LIMIT 1", text)
            result = write.get_result(result_id)
            self.assertLess(result.enqueued_at, result.started_at)


class Commands(WorkerTestCase):
    def test_qlog_worker_knows_the_tasks_that_manage_py_knows(self):
        result = mails.send.enqueue()
        self.spawn("-m", "qlog_pg", "qlog_pg.django_tasks:runner")
        self.assertEqual(ended(result).return_value, "sent")

    def test_until_empty(self):
        later = write.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("later")
        paused = write.using(queue_name="urgent").enqueue("paused")
        rows("SELECT qlog.queue_pause('urgent', 'pop'), qlog.queue_set('default', 'retry_delay', '200 ms')")
        self.addCleanup(rows, "SELECT qlog.queue_resume('urgent')")
        results = [write.enqueue("retried", 1), mails.send.enqueue(), later, paused]
        self.assertEqual(self.spawn("manage.py", "qlog_worker", "--until-empty").wait(PATIENCE), 0)
        self.assertEqual([each.task.get_result(each.id).status for each in results], ["SUCCESSFUL", "SUCCESSFUL", "READY", "READY"])

    def test_until_empty_waits_for_a_leased_task(self):
        result = write.enqueue("leased")
        rows("SELECT count(*) FROM qlog.queue_pop('default', lease => '1 s')")
        runner().run_until_empty()
        self.assertEqual(state(result), ("done", 2))

    def test_reload(self):
        def has_reloaded():
            result = ended(mails.send.enqueue())
            if result.worker_ids == first.worker_ids:
                os.utime(path)  # The reloader may not have seen the file's old time.
            return result.return_value == "mailed"

        path = pathlib.Path(mails.__file__)
        source = path.read_text()
        self.addCleanup(path.write_text, source)
        worker = self.spawn("manage.py", "qlog_worker", "--reload", start_new_session=True)
        self.addCleanup(os.killpg, worker.pid, signal.SIGKILL)
        first = ended(mails.send.enqueue())
        self.assertEqual(first.return_value, "sent")
        path.write_text(source.replace('"sent"', '"mailed"'))
        until(has_reloaded)

    def test_a_stop_under_reload_lets_the_task_finish(self):
        for send, number in (os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM):
            result = write.enqueue(f"stopped by {number}")
            with transaction.atomic():
                connection.cursor().execute("LOCK shop_note")
                worker = self.spawn("manage.py", "qlog_worker", "--reload", start_new_session=True)
                until(lambda: rows("SELECT 1 FROM pg_locks WHERE relation = 'shop_note'::regclass AND NOT granted"))
                send(worker.pid, number)
                self.assertRaises(subprocess.TimeoutExpired, worker.wait, 2)
            self.assertEqual((worker.wait(PATIENCE), state(result)), (0, ("done", 1)))

    def test_a_mistake_is_told_briefly(self):
        arguments = "manage.py", "qlog_worker", "--until-empty"
        with mock.patch.dict(connection.settings_dict, NAME="postgres"):
            worker = self.spawn(*arguments, stderr=subprocess.PIPE)
        output = worker.communicate(timeout=PATIENCE)[1]
        self.assertEqual((worker.returncode, "Traceback" in output), (1, False))
        self.assertIn("lacks the extension qlog_jobs", output)
