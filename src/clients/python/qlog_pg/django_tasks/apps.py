"""The app, which adds the checks."""

from django.apps import AppConfig
from django.core import checks

from .checks import check_backends


class Config(AppConfig):  # type: ignore[misc]
    name = "qlog_pg.django_tasks"
    label = "qlog"  # The default would clash with the package django-tasks.

    def ready(self) -> None:
        checks.register(check_backends)
