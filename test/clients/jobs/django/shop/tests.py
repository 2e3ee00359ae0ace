import os
import subprocess
import sys
import time
import uuid
from datetime import timedelta

from django.db import connection, transaction
from django.tasks import default_task_backend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist, TaskResultMismatch
from django.tasks.signals import task_enqueued
from django.test import TransactionTestCase, override_settings
from django.utils import timezone

from qlog_pg import job_status, push
from qlog_pg.django_tasks import runner

from .models import Note
from .support import with_options
from .tasks import return_model, write, write_async


def worked_off(result):
    runner().drain("3 min", skip_waits=True)
    result.refresh()
    return result


def notes(text):
    return Note.objects.filter(text=text).count()


def signals(result):
    return [note.text.split()[1] for note in Note.objects.filter(text__startswith=result.id).order_by("id")]


class Tasks(TransactionTestCase):
    def test_enqueue_belongs_to_the_transaction(self):
        seen = []
        task_enqueued.connect(lambda task_result, **_: seen.append(task_result), weak=False)
        with transaction.atomic():
            result = write.enqueue("never")
            self.assertEqual((write.get_result(result.id).status, seen), ("READY", [result]))
            transaction.set_rollback(True)
        for missing in result.id, str(uuid.uuid4()), "no id":
            self.assertRaises(TaskResultDoesNotExist, default_task_backend.get_result, missing)

    def test_writes_commit_with_the_ack(self):
        result = write.get_result(worked_off(write.enqueue("100% é", failures=1)).id)
        self.assertEqual((result.return_value, result.attempts, notes("100% é")), ([2, result.id], 2, 1))
        self.assertEqual((result.args, result.kwargs), (["100% é"], {"failures": 1}))
        self.assertTrue(result.enqueued_at < result.started_at < result.finished_at)
        self.assertEqual(signals(result), ["RUNNING/RUNNING", "RUNNING/RUNNING", "SUCCESSFUL/SUCCESSFUL"])
        self.assertRaises(TaskResultMismatch, return_model.get_result, result.id)

    def test_failure(self):
        result = worked_off(write.enqueue("bad", 99))
        self.assertEqual((result.status, result.attempts, result.errors[0].exception_class, notes("bad")), ("FAILED", 13, KeyError, 0))
        self.assertIn("shop/tasks.py", result.errors[0].traceback)
        self.assertGreater(result.finished_at, result.enqueued_at)
        self.assertEqual([each.split("/")[0] for each in signals(result)], ["RUNNING"] * 13 + ["FAILED"])

    def test_result_that_is_no_json(self):
        result = worked_off(return_model.enqueue())
        self.assertEqual((result.status, result.attempts, notes("no JSON")), ("FAILED", 1, 0))
        self.assertIn("not JSON", result.errors[0].traceback)

    def test_async(self):
        chained = write.get_result(worked_off(write_async.enqueue("async")).return_value)
        self.assertEqual((chained.status, notes("async"), notes("chained")), ("SUCCESSFUL", 1, 1))

    def test_run_after(self):
        for use_tz in True, False:
            with override_settings(USE_TZ=use_tz, TIME_ZONE="Asia/Tokyo"):
                later = (timezone.now() + timedelta(hours=1)).replace(microsecond=0)
                result = write.using(run_after=later).enqueue("later")
                status = job_status(connection, "default", result.id)
                self.assertEqual((status.state, status.visible_at.timestamp()), ("delayed", later.timestamp()))
                self.assertEqual(write.get_result(result.id).task.run_after, later)
                self.assertGreater(worked_off(result).finished_at, result.enqueued_at)

    def test_priorities(self):
        priorities = [-100, 0, 100, 5.0]
        results = [write.using(priority=each).enqueue(f"priority {each:.0f}") for each in priorities]
        self.assertEqual([each.task.priority for each in results], priorities)
        self.assertEqual([write.get_result(each.id).task.priority for each in results], priorities)
        with with_options(concurrency=1):
            runner().drain("3 min")
        ran = Note.objects.filter(text__startswith="priority").order_by("id").values_list("text", flat=True)
        self.assertEqual([text.split()[1] for text in ran], ["100", "5", "0", "-100"])
        self.assertEqual([write.get_result(each.id).task.priority for each in results], priorities)

    def test_refusals(self):
        self.assertRaises(InvalidTask, write.using, priority=101)
        self.assertRaisesRegex(ValueError, "at most", write.enqueue, "x" * 2 ** 20)
        ids = [push(connection, "default", payload) for payload in ({"task": "shop.tasks.undeclared"}, {"task": "this.s"}, 1)]
        runner().drain("3 min", skip_waits=True)
        found = [job_status(connection, "default", each) for each in ids]
        self.assertEqual([(each.state, each.attempt) for each in found], [("dead", 1)] * 3)
        self.assertIn("not a declared task", found[0].error)
        self.assertEqual((notes("undeclared"), "this" in sys.modules), (0, False))

    def test_commands(self):
        for command in ["manage.py", "qlog_worker", "default", "--concurrency=2"], ["-m", "qlog_pg", "qlog_pg.django_tasks:runner"]:
            result, deadline = write.enqueue("command"), time.monotonic() + 180
            worker = subprocess.Popen([sys.executable, *command], env={**os.environ, "PGDATABASE": connection.settings_dict["NAME"]})
            self.addCleanup(worker.kill)
            while not result.is_finished and worker.poll() is None and time.monotonic() < deadline:
                time.sleep(0.1)
                result.refresh()
            worker.terminate()
            self.assertEqual((worker.wait(180), result.status), (0, "SUCCESSFUL"))
            self.assertEqual(result.worker_ids[0].split(":")[-1], str(worker.pid))
