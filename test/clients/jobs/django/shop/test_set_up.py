"""The checks, the errors of enqueue(), a TestCase and the flush."""

import getpass
import io
from datetime import timedelta
from unittest import mock

import psycopg
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.core.management.sql import emit_post_migrate_signal
from django.db import DatabaseError, connection, transaction
from django.tasks.signals import task_finished
from django.test import TestCase, modify_settings
from django.utils import timezone

from qlog_pg.django_tasks import runner

from .models import Note
from .support import WorkerTestCase, drain, rows, stop_noting_signals, with_options
from .tasks import write


def findings(*databases):
    return "\n".join(map(str, checks.run_checks(databases=databases)))


class Checks(WorkerTestCase):
    databases = {"default", "bare", "lite"}

    def test_a_right_set_up_has_no_findings(self):
        self.assertEqual(findings(*self.databases), "")

    def test_only_checks_with_the_tag_database_connect(self):
        """Django 6.1 runs the others like this for every command."""
        untagged = [each for each in checks.registry.registry.get_checks() if "qlog" in each.__module__ and "database" not in each.tags]
        with self.assertNumQueries(0, using="default"):
            self.assertEqual([each(app_configs=None, databases=["default"]) for each in untagged], [[]])

    def test_mistakes_in_the_options(self):
        hourly = {"task": "shop.tasks.write", "cron": "0 * * * *"}
        cases = {
            "did you mean 'keep'": {"keeps": "1 day"},
            "did you mean 'concurrency'": {"workers": 2},
            "concurrency must be": {"concurrency": 0},
            "atomic must be": {"atomic": "no"},
            "group does not work": {"group": "g"},
            "retry_limit must be": {"retry_limit": "3"},
            "deploy_time must be": {"deploy_time": "soon"},
            "queue_options names the queue 'slow'": {"queue_options": {"slow": {}}},
            "a dict of options for each queue": {"queue_options": {"retry_limit": 3}},
            "keys task and cron": {"schedules": {"s": {"task": "shop.tasks.write"}}},
            '"wrote"': {"schedules": {"s": {**hourly, "task": "shop.tasks.wrote"}}},
            "not declared with @task": {"schedules": {"s": {**hourly, "task": "shop.tasks.undeclared"}}},
            "no cron expression": {"schedules": {"s": {**hourly, "cron": "often"}}},
            "args must be a list": {"schedules": {"s": {**hourly, "args": "x"}}},
            "schedules names the queue 'slow'": {"schedules": {"s": {**hourly, "queue": "slow"}}},
            "'none' is not in DATABASES": {"database": "none"},
            "needs PostgreSQL": {"database": "lite"},
        }
        for text, options in cases.items():
            with self.subTest(text), with_options(**options):
                self.assertIn(text, findings(*self.databases))
                with self.assertRaisesRegex((ImproperlyConfigured, TypeError, ValueError), text):
                    runner()

    def test_other_mistakes_in_the_settings(self):
        with modify_settings(INSTALLED_APPS={"remove": "qlog_pg.django_tasks"}):
            self.assertIn("INSTALLED_APPS lacks", findings())
        with mock.patch.dict(connection.settings_dict, AUTOCOMMIT=False):
            self.assertIn("needs AUTOCOMMIT", findings())
        with with_options(database="lite"):
            self.assertRaisesRegex(ImproperlyConfigured, "needs PostgreSQL", write.enqueue, "x")

    def assert_enqueue_says(self, text, database="default", queue="default"):
        with self.assertRaises(DatabaseError) as caught, transaction.atomic(database):
            write.using(queue_name=queue).enqueue("x")
        self.assertIn(text, caught.exception.__notes__[0])

    def test_missing_extensions(self):
        with with_options(database="bare"):
            self.assertEqual(findings(), "")
            self.assertRegex(findings("bare"), r"(?s)lacks the extension qlog\n.*lacks the extension qlog_jobs")
            self.assert_enqueue_says("CREATE EXTENSION", "bare")

    def test_an_outdated_extension(self):
        [(version,)] = rows("SELECT extversion FROM pg_extension WHERE extname = 'qlog_jobs'")
        superuser = self.enterContext(psycopg.connect(user=getpass.getuser(), dbname=connection.settings_dict["NAME"], autocommit=True))
        change = "UPDATE pg_extension SET extversion = %s WHERE extname = 'qlog_jobs'"
        self.addCleanup(superuser.execute, change, [version])
        superuser.execute(change, ["1.10"])
        self.assertRegex(findings("default"), "has qlog_jobs 1.10; .* ALTER EXTENSION qlog_jobs UPDATE")

    def test_missing_queues_and_permissions(self):
        runner()
        rows("SET ROLE plain")
        self.addCleanup(rows, "RESET ROLE")
        self.assertRegex(findings("default"), r"(?s)no permission to push in the queue.*no permission to pop")
        self.assert_enqueue_says("check --database default")
        with self.settings(TASKS={"default": {**settings.TASKS["default"], "QUEUES": ["new"]}}):
            self.assertIn("no permission to create the queues 'new'", findings("default"))
            rows("RESET ROLE")
            self.assertEqual(findings("default"), "")
            with transaction.atomic():
                rows("SET LOCAL qlog.auto_create = off")
                self.assertIn("'new' must be created", findings("default"))
                self.assert_enqueue_says("A worker creates the queues", queue="new")


class RollingBack(TestCase):
    def test_a_task_can_be_enqueued_but_not_drained(self):
        result = write.enqueue("x")
        self.assertEqual(write.get_result(result.id).status, "READY")
        self.assertRaisesRegex(RuntimeError, "TransactionTestCase", drain)

    def test_run_job(self):
        stop_noting_signals(self)
        outcome = runner().run_job(connection, "default", {"task": "shop.tasks.write", "args": ["here"]})
        self.assertEqual((outcome["return_value"][0], Note.objects.filter(text="here").count()), (1, 1))

    def test_run_job_signals_the_last_failure(self):
        def note(task_result, **_):
            seen.append(task_result.status)

        seen, payload = [], {"task": "shop.tasks.write", "args": ["here", 9]}
        stop_noting_signals(self)
        task_finished.connect(note)
        self.addCleanup(task_finished.disconnect, note)
        for is_last in False, True:
            self.assertRaises(KeyError, runner().run_job, connection, "default", payload, is_last_attempt=is_last)
        self.assertEqual(seen, ["FAILED"])


class Flush(WorkerTestCase):
    databases = {"default", "bare", "lite"}

    def test_it_removes_tasks_and_nothing_else_does(self):
        def messages():
            return rows("SELECT queue, count(*) FROM qlog.qlog_messages GROUP BY 1 ORDER BY 1")

        write.enqueue("dead", 9)
        drain(retry_limit=0)
        write.enqueue("ready")
        write.using(queue_name="urgent", run_after=timezone.now() + timedelta(hours=1)).enqueue("later")
        rows("SELECT qlog.queue_create('other'), qlog.queue_push('other', '1')")
        self.addCleanup(rows, "SELECT qlog.queue_drop('other')")

        with mock.patch("builtins.input", return_value="no"):
            call_command("flush", stdout=io.StringIO())
        call_command("migrate", verbosity=0)
        emit_post_migrate_signal(0, False, "default")
        for database in "bare", "lite":
            with with_options(database=database):
                call_command("flush", interactive=False, database=database)
        self.assertEqual(messages(), [("default", 2), ("other", 1), ("urgent", 1)])
        call_command("flush", interactive=False, inhibit_post_migrate=True)
        self.assertEqual(messages(), [("other", 1)])
