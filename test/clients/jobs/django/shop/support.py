import os
import subprocess
import sys
import threading
import time

from django.conf import settings
from django.db import connection
from django.tasks.signals import task_finished, task_started
from django.test import TransactionTestCase, override_settings

from qlog_pg.django_tasks import runner

from .models import Account
from .tasks import note_signal

PATIENCE = 180  # seconds


def with_options(**options):
    return override_settings(TASKS={"default": {**settings.TASKS["default"], "OPTIONS": options}})


def rows(sql, *values):
    with connection.cursor() as cursor:
        cursor.execute(sql, values or None)
        return cursor.fetchall() if cursor.description else None


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition is never met"
        time.sleep(0.02)


def ended(result):
    until(lambda: result.refresh() or result.is_finished)
    return result


def drain(*results, **options):
    runner(**options).drain(f"{PATIENCE} s", skip_waits=True)
    for result in results:
        result.refresh()


def names():
    return sorted(Account.objects.values_list("name", flat=True))


def stop_noting_signals(test):
    """That receiver needs a stored result."""
    for signal in task_started, task_finished:
        signal.disconnect(note_signal)
        test.addCleanup(signal.connect, note_signal)


class WorkerTestCase(TransactionTestCase):
    def tearDown(self):
        rows("SELECT qlog.queue_reset(queue, option) FROM qlog.qlog_queues, jsonb_object_keys(options) AS option")

    def start_worker(self, **options):
        """Run a worker in a thread, and return the function that stops it."""
        worker = runner(**options)
        thread = threading.Thread(target=worker.run)
        thread.start()

        def stop():
            worker.stop()
            thread.join()

        self.addCleanup(stop)
        return stop

    def spawn(self, *arguments, **options):
        environment = {**os.environ, "PGDATABASE": connection.settings_dict["NAME"]}
        child = subprocess.Popen([sys.executable, *arguments], env=environment, text=True, **options)
        self.addCleanup(child.wait)
        self.addCleanup(child.kill)
        return child
