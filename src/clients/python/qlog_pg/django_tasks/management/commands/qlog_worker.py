"""The command manage.py qlog_worker."""

from argparse import ArgumentParser
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError

from ...worker import runner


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

    def handle(self, *_: Any, **options: Any) -> None:
        given = {} if options["concurrency"] is None else {"concurrency": options["concurrency"]}
        try:
            worker = runner(options["backend"], options["queues"], **given)
        except (ImproperlyConfigured, ValueError) as error:
            raise CommandError(error) from error
        worker.stop_on_signals()
        worker.run()
