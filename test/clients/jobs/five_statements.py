"""Runs six jobs that each insert a row, with the library that the argument names."""

import asyncio
import sys

import django
import sqlalchemy
from django.conf import settings
from qlog_pg import AsyncRunner, Django, Runner, SQLAlchemy

INSERT = "INSERT INTO done VALUES (1)"
library = sys.argv[1]


async def insert(job):
    await (await job.db()).execute(INSERT)


if library == "asyncio":
    asyncio.run(AsyncRunner("", {"q": insert}, concurrency=1).drain())
elif library == "threads":
    Runner("", {"q": lambda job: job.db.execute(INSERT) and None}, concurrency=1).drain()
elif library == "django":
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}
    settings.configure(DATABASES={"default": database})
    django.setup()
    from django.db import connection

    handlers = {"q": lambda job: connection.cursor().execute(INSERT) and None}
    Runner("", handlers, orm=Django(), concurrency=1).drain()
else:
    orm = SQLAlchemy(sqlalchemy.create_engine("postgresql+psycopg2://"))
    handlers = {"q": lambda job: job.session.execute(sqlalchemy.text(INSERT)) and None}
    Runner("", handlers, orm=orm, concurrency=1).drain()
