"""The command manage.py qlog_worker."""

import os
import signal
import subprocess
import threading
from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError
from django.tasks.exceptions import InvalidTaskBackend
from django.utils import autoreload

from ....run.signals import STOP_SIGNALS, stop_on_signals
from ...checks import check_database
from ...worker import TaskRunner, backend_for, runner

_CODE_HAS_CHANGED = 3  # the exit status with which Django's reloader asks for a restart


def _restart_on_changes() -> None:
    """Run this command in a child. Django's own parent would kill that at a signal."""
    children: list[subprocess.Popen[bytes]] = []
    received: list[int] = []

    def pass_on(number: int, frame: object) -> None:
        received.append(number)
        for child in children:
            child.send_signal(number)

    for number in STOP_SIGNALS:
        signal.signal(number, pass_on)
    environment = {**os.environ, autoreload.DJANGO_AUTORELOAD_ENV: "true"}
    while not received:
        children[:] = [subprocess.Popen(autoreload.get_child_arguments(), env=environment)]
        if received:  # It came while the child was being started.
            children[0].send_signal(received[0])
        status = children[0].wait()
        if status != _CODE_HAS_CHANGED:
            raise SystemExit(status if status >= 0 else 128 - status)  # as a shell tells a signal


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs tasks until SIGTERM or SIGINT."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("queues", nargs="*", metavar="QUEUE", help="by default all QUEUES")
        parser.add_argument("--backend", default="default", help="its name in TASKS")
        parser.add_argument(
            "--concurrency", type=int, metavar="N", help="the number of tasks that run at once"
        )
        ending = parser.add_mutually_exclusive_group()
        ending.add_argument(
            "--until-empty", action="store_true", help="end when only delayed tasks are left"
        )
        ending.add_argument(
            "--reload", action="store_true", help="for development: restart when the code changes"
        )

    def execute(self, *arguments: Any, **options: Any) -> Any:
        # The checks import the code. With --reload, an error in that must not end the command.
        self._checks_later = options["reload"] and not options["skip_checks"]
        if self._checks_later:
            options["skip_checks"] = True
        return super().execute(*arguments, **options)

    def handle(self, *_: Any, **options: Any) -> None:
        if options["reload"]:
            return self._run_with_reloader(options)
        worker = self._worker(options)
        worker.stop_on_signals()
        if options["until_empty"]:
            worker.run_until_empty()
        else:
            worker.run()

    def _worker(self, options: dict[str, Any]) -> TaskRunner:
        """Make the runner. A mistake of the set-up is told in a few lines."""
        given = {} if options["concurrency"] is None else {"concurrency": options["concurrency"]}
        try:
            return runner(options["backend"], options["queues"], **given)
        except (ImproperlyConfigured, InvalidTaskBackend, TypeError, ValueError) as error:
            raise CommandError(error) from error
        except DatabaseError as error:
            mistakes = check_database(backend_for(options["backend"], ()))
            raise CommandError("\n".join(map(str, [error, *mistakes]))) from error

    def _run_with_reloader(self, options: dict[str, Any]) -> None:
        """Work in a child, which exits when a file changes."""
        if os.environ.get(autoreload.DJANGO_AUTORELOAD_ENV) != "true":
            return _restart_on_changes()
        reloader = autoreload.get_reloader()
        stop_on_signals(reloader)
        started: list[TaskRunner] = []
        has_ended = threading.Event()

        def work() -> None:
            try:
                if self._checks_later:
                    self.check()
                started.append(self._worker(options))
                if not reloader.should_stop:  # The main thread may have missed this worker.
                    started[0].run()
            finally:
                has_ended.set()

        try:
            autoreload.start_django(reloader, work)
        finally:
            reloader.stop()

            # Without a stop, the running tasks would wait for the end of their leases.
            if started:
                started[0].stop()
                has_ended.wait()
