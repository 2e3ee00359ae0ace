"""The label of the app, whose default would clash with the package django-tasks."""

from django.apps import AppConfig


class Config(AppConfig):  # type: ignore[misc]
    name = "qlog_pg.django_tasks"
    label = "qlog"
