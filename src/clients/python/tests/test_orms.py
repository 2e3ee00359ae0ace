"""Handlers that work through Django's ORM and SQLAlchemy, with the real libraries."""

import contextlib
import os
import unittest

import django_settings  # noqa: F401
import flavors
import sqlalchemy.ext.asyncio
import sqlalchemy.orm
from django.db import DatabaseError, connection, models, transaction
from flavors import RunnerTest
from qlog_pg import AsyncRunner, Django, Handler, Runner, SQLAlchemy, push
from support import IS_DIRECT, sql, until

DRIVER = os.environ.get("QLOG_DRIVER", "psycopg2")  # SQLAlchemy 2 also has psycopg


class Done(models.Model):
    n = models.IntegerField(primary_key=True)

    class Meta:
        app_label, db_table = "test", "done"


class Row(sqlalchemy.orm.declarative_base()):
    __tablename__ = "done"
    n = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)


class Both:
    """write(job, n) adds a row, and flush(job) sends it.

    statement(job, sql) returns the first value of any other statement.
    """

    def orm_runner(self, function, batch=None, **options):
        return self.kind(
            "", {self.queue: Handler(self.adapt(function), batch=batch, orm=self.orm)}, **options
        )

    def test_writes_commit_with_the_ack(self):
        async def handle(job):
            await self.write(job, job.payload)
            if job.payload == 1 and job.attempt < 3:
                await self.flush(job)
                raise RuntimeError("the mail server is down")
            if job.payload == 2 and job.attempt == 1:
                await self.flush(job)
                sql(
                    "SELECT qlog.queue_nack(%s, ARRAY[%s])", job.lease_id, job.message_id
                )  # The lease is lost.

        self.new_queue(retry_delay="0")
        self.push(1, 2, 3)
        self.work_off(self.orm_runner(handle, concurrency=2))
        self.assertEqual((self.done(), self.stat("acked, nacked")), ([1, 2, 3], (3, 3)))

    def test_batch(self):
        async def handle(batch):
            for job in batch.jobs:
                await self.write(batch, job.payload)

        self.new_queue(retry_limit=0)
        self.push(1, 2, -3, 4)
        self.work_off(self.orm_runner(handle, batch=4, concurrency=1))
        self.assertEqual((self.done(), list(self.dead(1))), ([1, 2, 4], ["-3"]))

    def test_caught_error(self):
        async def handle(job):
            await self.write(job, job.payload)
            with contextlib.suppress(Exception):
                await self.write(job, -1)
                await self.flush(job)

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.orm_runner(handle, concurrency=1))
        self.assertRegex(self.dead(1)["1"], "caught an")
        self.assertEqual(self.done(), [])

    def test_lost_connections(self):
        pids = []

        async def handle(job):
            await self.write(job, job.payload)
            pids.append(await self.statement(job, "SELECT pg_backend_pid()"))
            if job.payload == 2 and job.attempt == 1:
                await self.statement(job, "SELECT pg_terminate_backend(pg_backend_pid())")

        with self.running(self.orm_runner(handle, concurrency=1)) as end:
            self.push(1)
            self.until_empty(end)
            if IS_DIRECT:  # without a pooler
                sql("SELECT pg_terminate_backend(%s, 60000)", pids[0])
            self.push(3, 2, 4)
            self.until_empty(end)
        self.assertEqual((self.done(), self.stat("acked, nacked")), ([1, 2, 3, 4], (4, 1)))

    def test_time_limit(self):
        async def handle(job):
            await self.write(job, job.payload)
            await self.flush(job)
            await self.statement(job, "SELECT pg_advisory_xact_lock(324)")
            await (
                self.block()
                if job.payload == 1
                else self.statement(job, f"SELECT pg_sleep({3600 * (job.payload == 2)})")
            )

        quick = self.queue
        self.push(3)
        self.new_queue(retry_limit=0)
        self.push(1, 2)
        handlers = {
            self.queue: Handler(self.adapt(handle), timeout="300 ms"),
            quick: self.adapt(handle),
        }
        with self.running(self.kind("", handlers, concurrency=1, orm=self.orm)):
            until(self.done)
            self.dead(2)
            self.go.set()
        self.assertEqual((self.done(), sorted(self.dead(2))), ([3], ["1", "2"]))


class WithDjango(Both, flavors.Threads, RunnerTest):
    orm = Django()

    async def write(self, job, n):
        Done.objects.create(n=n)

    async def flush(self, job):
        pass

    async def statement(self, job, statement):
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0]

    def test_atomic_blocks_and_hooks(self):
        seen = []

        def handle(job):
            with contextlib.suppress(DatabaseError), transaction.atomic():
                Done.objects.create(n=-1)
            Done.objects.create(n=job.payload)
            if job.payload == 1:
                push(connection, job.queue, 2)
                transaction.on_commit(lambda: seen.append(1 in self.done()) or 1 / 0)
            else:
                self.assertRaisesRegex(RuntimeError, "no job.db", lambda: job.db)

        self.push(1)
        with self.running(Runner("", {self.queue: handle}, orm=Django(), concurrency=1)):
            until(lambda: self.stat("acked") == (2,))
        self.assertEqual((seen, self.done(), self.stat("nacked")), ([True], [1, 2], (0,)))
        self.assertRaisesRegex(
            TypeError, "orm must be", AsyncRunner, "", {"q": self.flush}, orm=Django()
        )


class Sessions(Both):
    async def write(self, job, n):
        (await self.session(job)).add(Row(n=n))

    async def flush(self, job):
        await self.do((await self.session(job)).flush())

    async def statement(self, job, statement):
        return await self.do((await self.session(job)).scalar(sqlalchemy.text(statement)))

    def test_commit_and_rollback_in_the_handler(self):
        async def handle(job):
            session = await self.session(job)
            session.add(Row(n=job.payload))
            await self.do(session.commit())
            if job.payload == 1:
                raise ValueError
            if job.payload == 2:
                await self.statement(job, "SELECT 1")
                await self.do(session.rollback())
                session.add(Row(n=20))
                await self.do(session.commit())
            nested = await self.do(session.begin_nested())
            session.add(Row(n=30))
            await self.do(session.flush())
            await self.do(nested.rollback())
            session.add(Row(n=job.payload + 1))

        self.new_queue(retry_limit=0)
        self.push(1, 2, 3)
        self.work_off(self.orm_runner(handle, concurrency=1))
        self.assertEqual((self.done(), sorted(self.dead(2))), ([3, 4], ["1", "2"]))


class WithSession(Sessions, flavors.Threads, RunnerTest):
    def setUp(self):
        super().setUp()
        engine = sqlalchemy.create_engine(
            f"postgresql+{DRIVER}://",
            pool_size=2,
            max_overflow=0,
            connect_args={"prepare_threshold": None} if DRIVER == "psycopg" else {},
        )
        self.orm = SQLAlchemy(sqlalchemy.orm.sessionmaker(engine))
        self.addCleanup(engine.dispose)

    async def session(self, job):
        return job.session


@unittest.skipUnless(IS_DIRECT, "asyncpg prepares statements, which this pooler forgets")
class WithAsyncSession(Sessions, flavors.Tasks, RunnerTest):
    def setUp(self):
        super().setUp()
        driver = "asyncpg" if DRIVER == "psycopg2" else DRIVER
        self.orm = SQLAlchemy(
            sqlalchemy.ext.asyncio.create_async_engine(
                f"postgresql+{driver}://", poolclass=sqlalchemy.pool.NullPool
            )
        )

    async def session(self, job):
        return await job.session()
