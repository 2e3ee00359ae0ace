"""What a job sets on an ORM's connection outside its transaction, with the default options."""

import asyncio
import contextlib
from unittest import mock

import django
import libraries
import psycopg
import pytest
import sqlalchemy as sa
from django.db import connection, transaction
from django.db.backends.signals import connection_created
from qlog_pg import Django, SQLAlchemy
from support import sql, until
from test_neighbours import behind_pooler

pytestmark = pytest.mark.skipif(libraries.IS_POOLED, reason="these tests have their own pooler")

TENANT = "SELECT coalesce(current_setting('app.tenant', true), '')"
PID = "SELECT pg_backend_pid()"
SET_TENANT = "SET app.tenant = ann"
SET_REGION = "SET app.region = eu"


def setup_module():
    libraries.install_jobs()
    sql("""CREATE OR REPLACE FUNCTION set_tenant(is_local bool) RETURNS text LANGUAGE sql
           AS $$ SELECT set_config('app.tenant', 'ann', is_local) $$""")


def tenant_of_other_client():
    with psycopg.connect() as other:
        return other.execute(TENANT).fetchone()[0]


class Each:
    def three_jobs(self, work, **options):
        """Return the tenants with which the jobs have begun, and the number of their sessions."""

        async def handle(job):
            tenants.append(await self.value(job, TENANT))
            pids.add(await self.value(job, PID))
            await work(job)

        tenants, pids = [], set()
        self.new_queue(retry_limit=0)
        self.push(1, 2, 3)
        self.work_off(self.handled_by(handle, **options))
        return "".join(tenants), len(pids)

    def running_in_job(self, statement):
        async def work(job):
            await self.value(job, statement)
            await self.settle(job)

        return work

    def running_in_hook(self, statement):
        async def work(job):
            self.after_commit(await self.handle_of(job), lambda: self.on_its_own(statement))

        return work

    def test_a_set_in_the_transaction_costs_no_connection(self):
        assert self.three_jobs(self.running_in_job(SET_TENANT)) == ("", 1)

    def test_without_a_transaction_only_a_lasting_change_costs_a_connection(self):
        for is_local, sessions in ("true", 1), ("false", 3):
            work = self.running_in_job(f"SELECT set_tenant({is_local})")
            assert self.three_jobs(work, atomic=False) == ("", sessions)

    def test_a_job_that_fails_leaves_no_setting(self):
        async def work(job):
            await self.running_in_job(SET_TENANT)(job)
            raise ValueError

        assert self.three_jobs(work, atomic=False) == ("", 3)

    def test_a_set_between_steps_leaves_no_setting(self):
        async def work(job):
            await self.do(job.step("one", self.adapt(lambda: self.write(job, 1))))
            await self.running_in_job(SET_TENANT)(job)
            await self.do(job.step("two", self.adapt(lambda: self.write(job, 2))))

        for atomic in True, False:
            assert (self.three_jobs(work, atomic=atomic)[0], self.stat("acked")) == ("", (3,))

    def test_after_the_commit_only_a_lasting_change_costs_a_connection(self):
        # With SQLAlchemy, the hook takes a second connection from the pool.
        tenants, sessions = self.three_jobs(self.running_in_hook("SELECT set_tenant(true)"))
        assert (tenants, sessions <= self.connections_with_hook) == ("", True)
        assert self.three_jobs(self.running_in_hook("SELECT set_tenant(false)"))[0] == ""
        assert "failed" not in self.logged()

    def test_the_settings_of_the_login_stay(self):
        async def work(job):
            regions.append(await self.value(job, "SHOW app.region"))

        self.set_at_login(SET_REGION)
        for atomic in True, False:
            regions = []
            assert (self.three_jobs(work, atomic=atomic), regions) == (("", 1), ["eu"] * 3)

    def test_reset_settings_can_be_turned_off(self):
        self.orm = self.orm_with(reset_settings=False)
        assert self.three_jobs(self.running_in_job(SET_TENANT), atomic=False) == ("annann", 1)


class WithThreads(Each):
    def test_behind_a_pooler_a_set_after_the_commit_is_refused(self):
        with behind_pooler():
            assert self.three_jobs(self.running_in_hook(SET_TENANT))[0] == ""
            assert (tenant_of_other_client(), self.stat("acked")) == ("", (3,))
        errors = [str(record.exc_info[1]) for record in self.log.buffer if record.exc_info]
        assert ["refuse_set=False" in error for error in errors] == [True] * 3

    def test_the_hook_around_sets_something_for_one_job(self):
        @contextlib.contextmanager
        def around(job):
            yield
            self.on_its_own(SET_TENANT)

        assert self.three_jobs(self.running_in_job(PID), runner={"around": around})[0] == ""

    def test_on_death_leaves_no_setting(self):
        async def fail(job):
            raise ValueError

        def on_death(job, error):
            tenants.append(self.on_its_own(TENANT))
            self.on_its_own(SET_TENANT)

        tenants = []
        self.new_queue(retry_limit=0)
        self.push(1, 2, 3, 4)
        with self.running(self.handled_by(fail, runner={"on_death": on_death})):
            until(lambda: len(tenants) == 4)
        assert tenants == [""] * 4


class TestDjango(WithThreads, libraries.Dj):
    connections_with_hook = 1
    orm_with = Django

    def after_commit(self, db, hook):
        transaction.on_commit(hook)

    def on_its_own(self, statement):
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None

    def set_at_login(self, statement):
        def receiver(**_):
            self.on_its_own(statement)

        connection_created.connect(receiver, weak=False)
        self.addCleanup(connection_created.disconnect, receiver)

    def test_a_hook_that_goes_past_the_orm_leaves_no_setting(self):
        async def work(job):
            transaction.on_commit(lambda: connection.connection.cursor().execute(SET_TENANT))

        assert self.three_jobs(work) == ("", 3)

    def test_callproc_before_the_job_leaves_no_setting(self):
        @contextlib.contextmanager
        def around(job):
            if job.payload == 1:
                connection.cursor().callproc("set_tenant", [False])
            yield

        assert self.three_jobs(self.running_in_job(PID), runner={"around": around}) == ("ann", 2)

    def test_a_job_that_connects_anew_leaves_no_setting(self):
        async def work(job):
            connection.close()
            await self.value(job, SET_TENANT)

        assert self.three_jobs(work, atomic=False) == ("", 3)

    def test_behind_a_pooler_connection_created_may_run_a_set(self):
        async def work(job):
            connection.close()
            regions.append(await self.value(job, "SHOW app.region"))

        regions = []
        self.set_at_login(SET_REGION)
        with behind_pooler("session", sessions=10):
            self.three_jobs(work, atomic=False)
        assert regions == ["eu"] * 3

    def test_behind_a_pooler_in_session_mode_the_advice_of_the_error_works(self):
        async def work(job):
            await self.value(job, SET_TENANT)
            await self.value(job, "CREATE INDEX CONCURRENTLY ON indexed (n)")

        sql("CREATE TABLE indexed (n int)")
        self.addCleanup(sql, "DROP TABLE indexed")
        with behind_pooler("session", sessions=10):
            self.three_jobs(work, atomic=False)
            assert "refuse_set=False" in self.dead(3)["1"]
            tenants, _ = self.three_jobs(work, atomic=False, runner={"refuse_set": False})
        assert (tenants, self.stat("acked")) == ("", (3,))

    @pytest.mark.skipif(django.VERSION < (5, 1), reason="Django has no pool")
    def test_a_changed_connection_does_not_go_back_to_djangos_pool(self):
        async def work(job):
            await self.value(job, SET_TENANT)
            connection.close()

        pytest.importorskip("psycopg_pool")
        pool = {"min_size": 1, "max_size": 1}
        with mock.patch.dict(connection.settings_dict["OPTIONS"], pool=pool):
            try:
                assert self.three_jobs(work, atomic=False) == ("", 3)
                assert self.three_jobs(self.running_in_hook(SET_TENANT)) == ("", 3)
                assert self.three_jobs(self.running_in_hook(PID)) == ("", 1)
            finally:
                connection.close_pool()


class WithSessions:
    connections_with_hook = 2

    def orm_with(self, **options):
        return SQLAlchemy(self.engine, **options)

    @property
    def blocking_engine(self):
        return getattr(self.engine, "sync_engine", self.engine)

    def after_commit(self, session, hook):
        sa.event.listen(getattr(session, "sync_session", session), "after_commit", lambda _: hook())

    def on_its_own(self, statement):
        with self.blocking_engine.begin() as own:
            result = own.exec_driver_sql(statement)
            return result.scalar() if result.returns_rows else None

    def set_at_login(self, statement):
        def listener(dbapi, _):
            dbapi.cursor().execute(statement)
            dbapi.commit()

        sa.event.listen(self.blocking_engine, "connect", listener)


class TestSession(WithSessions, WithThreads, libraries.Session):
    def test_a_hook_may_choose_its_isolation_level(self):
        self.three_jobs(self.running_in_hook("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"))
        assert (self.logged(), self.stat("acked")) == ("", (3,))


class TestAsyncSession(WithSessions, Each, libraries.AsyncSession):
    def setUp(self):
        """Unlike that of other tests, this engine has a pool."""
        super().setUp()
        self.engine = sa.ext.asyncio.create_async_engine(self.engine.url)
        self.orm = SQLAlchemy(self.engine)

    def run_runner(self, runner):
        async def run():
            await runner.run()
            await self.engine.dispose()  # Its connections belong to this event loop.

        asyncio.run(run())
