"""A project for long/bad_days.pl."""

import os

SECRET_KEY = "secret"
ROOT_URLCONF = "django_jobs"
INSTALLED_APPS = ["qlog_pg.django_tasks"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}}
TASKS = {
    "default": {
        "BACKEND": "qlog_pg.django_tasks.Backend",
        "QUEUES": ["payments", "thanks"],
        "OPTIONS": {"concurrency": 3, "shutdown_timeout": os.environ["STOP_TIMEOUT"] + " s"},
    }
}
