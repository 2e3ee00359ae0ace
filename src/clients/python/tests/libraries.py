"""One test for job.db, Django and SQLAlchemy, with threads and asyncio.

write(job, n) adds a row to `done`, and value(job, sql) returns the first value of a statement.
"""

import os
import unittest

import django_settings  # noqa: F401
import flavors
import sqlalchemy.ext.asyncio
import sqlalchemy.orm
from django.db import connection
from qlog_pg import Django, Handler, SQLAlchemy
from support import as_admin, install_jobs  # noqa: F401

DRIVER = os.environ.get("QLOG_DRIVER", "psycopg2")  # SQLAlchemy 2 also has psycopg
IS_POOLED = os.environ["PGDATABASE"] == "pooled"
direct_only = unittest.skipIf(IS_POOLED, "needs a session of its own")


class Library(flavors.RunnerTest):
    orm = None

    def handled_by(self, function, concurrency=1, runner=None, **options):
        handler = Handler(self.adapt(function), orm=self.orm, **options)
        return self.kind("", {self.queue: handler}, concurrency=concurrency, **runner or {})

    async def handle_of(self, job):
        return await self.db(job)

    async def value_on(self, db, statement):
        cursor = await self.do(db.execute(statement))
        return (await self.do(cursor.fetchone()))[0] if cursor.description else None

    async def value(self, job, statement):
        return await self.value_on(await self.handle_of(job), statement)

    async def write(self, job, n):
        await self.value(job, f"INSERT INTO done VALUES ({n})")

    async def settle(self, job):
        """With atomic=False, commit what the library does not commit by itself."""

    def guard_the_role(self):
        as_admin("ALTER ROLE app SET qlog.require_ack = on")
        self.addCleanup(as_admin, "ALTER ROLE app RESET qlog.require_ack")


class Db(flavors.Threads, Library):
    pass


class AsyncDb(flavors.Tasks, Library):
    pass


class Dj(flavors.Threads, Library):
    orm = Django()

    async def handle_of(self, job):
        return connection

    async def value_on(self, db, statement):
        with db.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None


class Sessions(Library):
    async def value_on(self, db, statement):
        # A colon, as in the odd name of a schema, would begin a parameter.
        result = await self.do(db.execute(sqlalchemy.text(statement.replace(":", r"\:"))))
        return result.scalar() if statement.startswith(("SELECT", "SHOW")) else None

    async def settle(self, job):
        await self.do((await self.handle_of(job)).commit())


class Session(flavors.Threads, Sessions):
    def setUp(self):
        super().setUp()
        self.engine = sqlalchemy.create_engine(
            f"postgresql+{DRIVER}://",
            connect_args={"prepare_threshold": None} if DRIVER == "psycopg" else {},
        )
        self.orm = SQLAlchemy(sqlalchemy.orm.sessionmaker(self.engine))
        self.addCleanup(self.engine.dispose)

    async def handle_of(self, job):
        return job.session


@unittest.skipIf(IS_POOLED, "asyncpg prepares statements, which this pooler forgets")
class AsyncSession(flavors.Tasks, Sessions):
    def setUp(self):
        super().setUp()
        driver = "asyncpg" if DRIVER == "psycopg2" else DRIVER
        self.engine = sqlalchemy.ext.asyncio.create_async_engine(
            f"postgresql+{driver}://", poolclass=sqlalchemy.pool.NullPool
        )
        self.orm = SQLAlchemy(self.engine)

    async def handle_of(self, job):
        return await job.session()
