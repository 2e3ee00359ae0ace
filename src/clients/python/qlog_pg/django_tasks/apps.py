"""The app, which adds the checks."""

import sys

from django.apps import AppConfig
from django.core import checks

from ..run.signals import end_at_sigterm
from .checks import check_backends, check_databases

# Django imports all models before it loads the command, so this is our first chance.
if sys.argv[1:2] == ["qlog_worker"]:
    end_at_sigterm()


class Config(AppConfig):  # type: ignore[misc]
    name = "qlog_pg.django_tasks"
    label = "qlog"  # The default would clash with the package django-tasks.

    def ready(self) -> None:
        checks.register(check_backends)

        # From 6.1 on, Django gives all databases to a check without this tag, in every command.
        checks.register(check_databases, checks.Tags.database)
