"""What a failed step or job leaves behind: values in models, locks, statements and rows."""

import contextlib
import os

import libraries
import psycopg
import sqlalchemy as sa
from django.db import connection
from flavors import INSERT
from qlog_pg import SQLAlchemy, StepFailed
from support import install_jobs, sql, until

# It lists only the keys of these tests, as qlog_jobs takes advisory locks too.
LOCKS = (
    "SELECT objid::int FROM pg_locks "
    "WHERE locktype = 'advisory' AND objid::int IN (-5, 6) ORDER BY 1"
)
TAKE_LOCKS = (
    "SELECT pg_advisory_lock(-5), pg_advisory_lock(-5), pg_advisory_lock_shared(-2147483648, 6)"
)


def setup_module():
    install_jobs()
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=os.environ["PGDATABASE"]) as admin:
        admin.execute("GRANT CREATE ON SCHEMA public TO app")
    sql("CREATE TABLE IF NOT EXISTS purse (id int PRIMARY KEY, balance int)")


class Purse(sa.orm.declarative_base()):
    __tablename__ = "purse"
    id = sa.Column(sa.Integer, primary_key=True)
    balance = sa.Column(sa.Integer)


class Each:
    async def step(self, job, name, function, **options):
        return await self.do(job.step(name, self.adapt(function), **options))

    def run_once(self, handle, **options):
        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.handled_by(handle, **options))


class Blocking(Each):
    @libraries.direct_only
    def test_a_stale_statement_costs_one_attempt(self):
        async def handle(job):
            if not await self.value(job, "SELECT count(*) FROM pg_prepared_statements"):
                await self.value(job, "PREPARE everything AS SELECT * FROM migrated")
            await self.value(job, "EXECUTE everything")

        sql("DROP TABLE IF EXISTS migrated")
        sql("CREATE TABLE migrated AS SELECT 1 AS id")
        self.push(1)
        with self.running(self.handled_by(handle)) as end:
            self.until_empty(end)
            sql("ALTER TABLE migrated ADD note text")
            self.push(2, 3, 4)
            self.until_empty(end)
        assert self.stat("acked, nacked, dead") == (4, 1, 0)

    def assert_no_lock_is_left(self, handle, **options):
        """Look while the runner still has its connections."""
        self.new_queue(retry_limit=0)
        self.push(1)
        with self.running(self.handled_by(handle, **options)) as end:
            self.until_empty(end)
            until(lambda: sql(LOCKS) == [])

    async def lock_and_fail(self, job):
        await self.value(job, TAKE_LOCKS)
        await self.value(job, "SELECT 1 / 0")

    @libraries.direct_only
    def test_a_failed_job_leaves_no_lock(self):
        self.assert_no_lock_is_left(self.lock_and_fail)
        assert "division by zero" in self.dead(1)["1"]

    @libraries.direct_only
    def test_a_failed_job_without_a_transaction_leaves_no_lock(self):
        self.assert_no_lock_is_left(self.lock_and_fail, atomic=False)
        assert "division by zero" in self.dead(1)["1"]

    @libraries.direct_only
    def test_the_lock_of_a_failed_step_ends_with_the_job(self):
        async def handle(job):
            await self.handle_of(job)
            with contextlib.suppress(StepFailed):
                await self.step(job, "lock", lambda: self.lock_and_fail(job), retries=0)

        self.assert_no_lock_is_left(handle)
        assert self.stat("acked, dead") == (1, 0)


class WithOrm(Blocking):
    @libraries.direct_only
    def test_a_lock_that_the_application_took_between_jobs_stays(self):
        @contextlib.contextmanager
        def around(job):
            self.outside_job("SELECT pg_advisory_lock(6)")
            try:
                yield
            finally:
                left.append(sql(LOCKS))
                self.outside_job("SELECT pg_advisory_unlock(6)")

        for atomic in False, True:
            left = []
            self.new_queue(retry_limit=0)
            self.push(1, 2)
            self.work_off(
                self.handled_by(self.lock_and_fail, atomic=atomic, runner={"around": around})
            )
            assert left == [[(6,)], [(6,)]]

    def test_a_librarys_commit_is_refused_in_each_step(self):
        async def handle(job):
            async def load():
                driver = self.driver(job)
                driver.cursor().execute(INSERT % 2)
                driver.commit()

            async def write():
                await self.write(job, 1)
                if has_hook:
                    self.after_commit(job, lambda *_: None)

            await self.step(job, "first", write)
            await (self.step(job, "load", load) if is_step else load())

        for is_step, atomic, has_hook in (1, True, 0), (1, True, 1), (1, False, 0), (0, True, 0):
            self.run_once(handle, atomic=atomic)
            assert (self.done(), self.stat("acked, dead")) == ([1], (0, 1))


class WithModels:
    def test_a_failed_step_is_taken_back_in_the_models(self):
        async def handle(job):
            session = await self.handle_of(job)
            changed, deleted = [await self.do(session.get(Purse, key)) for key in (1, 2)]
            new = Purse(id=3, balance=3)

            async def fail():
                (await self.do(session.get(Purse, 1))).balance -= 30
                session.add(new)
                await self.do(session.delete(deleted))
                await self.do(session.commit())
                raise ConnectionError

            async def compensate():
                assert await self.do(session.get(Purse, 1)) is changed
                changed.balance += 5
                deleted.balance = 22
                session.add(new)

            with contextlib.suppress(StepFailed):
                await self.step(job, "fail", fail, retries=0)
            await self.step(job, "compensate", compensate)

        for expires in True, False:
            sql("DELETE FROM purse")
            sql("INSERT INTO purse VALUES (1, 100), (2, 2)")
            self.orm = SQLAlchemy(self.sessions(expire_on_commit=expires))
            self.run_once(handle)
            assert sql("SELECT * FROM purse ORDER BY id") == [(1, 105), (2, 22), (3, 3)]


class TestDb(Blocking, libraries.Db):
    pass


class TestAsyncDb(Blocking, libraries.AsyncDb):
    pass


class TestDjango(WithOrm, libraries.Dj):
    def driver(self, job):
        return connection.connection

    def outside_job(self, statement):
        connection.cursor().execute(statement)

    def after_commit(self, job, function):
        connection.on_commit(function)


class TestSession(WithOrm, WithModels, libraries.Session):
    def sessions(self, **options):
        return sa.orm.sessionmaker(self.engine, **options)

    def driver(self, job):
        return job.session.connection().connection.driver_connection

    def outside_job(self, statement):
        with self.engine.connect() as own:
            own.exec_driver_sql(statement)

    def after_commit(self, job, function):
        sa.event.listen(job.session, "after_commit", function)


class TestAsyncSession(Each, WithModels, libraries.AsyncSession):
    def sessions(self, **options):
        return sa.orm.sessionmaker(self.engine, class_=sa.ext.asyncio.AsyncSession, **options)
