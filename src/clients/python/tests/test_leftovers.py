"""What a failed step or job leaves behind: values in models, locks, statements and rows."""

import contextlib
import os
from unittest import mock

import libraries
import psycopg
import pytest
import sqlalchemy as sa
from django.db import connection, models
from flavors import INSERT
from qlog_pg import SQLAlchemy, StepFailed
from qlog_pg.db.job_db import JobDbTransaction
from qlog_pg.orm.transaction import OrmTransaction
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
    sql("CREATE TABLE IF NOT EXISTS part (id int PRIMARY KEY, whole_id int REFERENCES part, n int)")


Base = sa.orm.declarative_base()


class Part(Base):
    __tablename__ = "part"
    id = sa.Column(sa.Integer, primary_key=True)
    whole_id = sa.Column(sa.ForeignKey("part.id"))
    n = sa.Column(sa.Integer)
    parts = sa.orm.relationship(
        "Part", cascade="all, delete-orphan", backref=sa.orm.backref("whole", remote_side=id)
    )


class DjangoPart(models.Model):
    whole = models.ForeignKey("self", models.CASCADE, null=True)

    class Meta:
        app_label = "leftovers"
        db_table = "part"


def fill_parts() -> None:
    """Part 1 consists of 2 and 3, and part 3 of 4 and 5."""
    sql("DELETE FROM part")
    sql("INSERT INTO part VALUES (1, NULL, 0), (2, 1, 0), (3, 1, 0), (4, 3, 0), (5, 3, 0)")


def parts() -> list[tuple[int, int, int]]:
    return sql("SELECT * FROM part ORDER BY id")


class Purse(Base):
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

    def test_an_error_in_the_clean_up_is_logged_and_is_in_the_reason(self):
        async def handle(job):
            async def ship():
                await self.write(job, 1)
                raise ConnectionError("the carrier is down")

            await self.handle_of(job)  # The job then keeps its connection.
            with contextlib.suppress(Exception):
                await self.step(job, "ship", ship, retries=retries)
            await self.step(job, "refund", lambda: self.write(job, 2))

        kind = JobDbTransaction if self.orm is None else OrmTransaction
        broken = LookupError("no way back")
        for retries in None, 0:
            self.log.flush()
            with mock.patch.object(kind, "roll_back_part", side_effect=broken):
                self.run_once(handle)
            assert self.dead(1)["1"].splitlines()[:2] == [
                "ConnectionError: the carrier is down",
                "then the clean-up of the step failed: LookupError: no way back",
            ]
            (record,) = [each for each in self.log.buffer if "no way back" in each.args]
            assert "the clean-up after the step 'ship' has failed" in record.getMessage()
            assert (record.exc_info[1], self.done()) == (broken, [])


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

    def fail_and_compensate(self, change, earlier=lambda session, loaded: None):
        """One step calls earlier(), and one that fails calls change(). A third marks each part."""

        async def handle(job):
            handle, loaded = await self.handle_of(job), {}

            def load(session):
                loaded.update({each.id: each for each in session.query(Part)})
                assert sum(len(each.parts) for each in loaded.values()) == 4
                earlier(session, loaded)

            def fail(session):
                change(session, loaded)
                session.commit()
                raise ConnectionError

            def compensate(session):
                for each in session.query(Part).all():
                    assert each is loaded[each.id]
                    each.n = 10 + len(each.parts)

            async def with_session(function):
                is_async = hasattr(handle, "run_sync")
                return await handle.run_sync(function) if is_async else function(handle)

            await self.step(job, "load", lambda: with_session(load))
            with contextlib.suppress(StepFailed):
                await self.step(job, "fail", lambda: with_session(fail), retries=0)
            await self.step(job, "compensate", lambda: with_session(compensate))

        results = []
        for expires in True, False:
            fill_parts()
            self.orm = SQLAlchemy(self.sessions(expire_on_commit=expires))
            self.run_once(handle)
            results.append(parts())
        assert results[0] == results[1]
        return results[0]

    def test_a_step_that_has_deleted_related_models_is_compensated(self):
        def delete_all(session, loaded):
            session.delete(loaded[1])

        def make_orphans(session, loaded):
            loaded[1].parts.remove(loaded[3])

        def replace(session, loaded):
            session.delete(loaded[3])
            session.flush()
            session.add(Part(id=3, whole_id=1, parts=[Part(id=4), Part(id=6)]))

        def add_and_delete(session, loaded):
            loaded[3].parts.append(Part(id=6))
            session.commit()
            session.delete(loaded[1])

        for change in delete_all, make_orphans, replace, add_and_delete:
            expected = [(1, None, 12), (2, 1, 10), (3, 1, 12), (4, 3, 10), (5, 3, 10)]
            assert self.fail_and_compensate(change) == expected, change.__name__

    # The collection still has the deleted part, so SQLAlchemy deletes that again, and warns.
    @pytest.mark.filterwarnings("ignore:DELETE statement")
    def test_a_related_model_that_an_earlier_step_has_deleted_stays_deleted(self):
        left = self.fail_and_compensate(
            lambda session, loaded: session.delete(loaded[1]),
            earlier=lambda session, loaded: session.delete(loaded[3]),
        )
        assert left == [(1, None, 11), (2, 1, 10)]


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

    def test_a_step_that_has_deleted_related_models_is_compensated(self):
        async def handle(job):
            def fail():
                DjangoPart.objects.get(id=1).delete()
                raise ConnectionError

            with contextlib.suppress(StepFailed):
                job.step("fail", fail, retries=0)
            await self.step(job, "compensate", lambda: self.write(job, DjangoPart.objects.count()))

        fill_parts()
        self.run_once(handle)
        assert self.done() == [5]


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
