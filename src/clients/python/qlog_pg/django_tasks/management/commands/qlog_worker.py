"""The command manage.py qlog_worker."""

import threading
from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError
from django.tasks.exceptions import InvalidTaskBackend
from django.utils import autoreload

from ...checks import check_database
from ...worker import TaskRunner, backend_for, runner


class Command(BaseCommand):  # type: ignore[misc]
    help = "Runs tasks until SIGTERM or SIGINT."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument(
            "queues",
            nargs="*",
            metavar="QUEUE",
            help="the most urgent first; by default all QUEUES",
        )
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
        """Django runs this command again in a child, which exits when a file changes."""
        started: list[TaskRunner] = []
        has_ended = threading.Event()

        def work() -> None:
            try:
                if self._checks_later:
                    self.check()
                started.append(self._worker(options))
                started[0].run()
            finally:
                has_ended.set()

        try:
            autoreload.run_with_reloader(work)
        finally:
            # Without a stop, the running tasks would wait for the end of their leases.
            if started:
                started[0].stop()
                has_ended.wait()
