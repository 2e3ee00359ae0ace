"""Handlers that go past their ORM, to the driver's connection."""

import contextlib

import libraries
from django.db import connection
from flavors import INSERT
from qlog_pg import Django, SQLAlchemy

libraries.install_jobs()

SHOW_GUARD = "SHOW qlog.require_ack"


class Each:
    async def raw(self, driver, statement):
        target = driver if hasattr(driver, "execute") else driver.cursor()
        await self.do(target.execute(statement))

    def assert_stores_nothing(self, write):
        async def handle(job):
            await write(await self.driver(job))

        for orm in self.orms():
            self.orm = orm
            self.new_queue(retry_limit=1, retry_delay="0")
            self.push(1)
            self.work_off(self.handled_by(handle))
            assert (self.done(), self.stat("acked, dead")) == ([], (0, 1))

    def test_a_write_after_a_stray_commit_is_refused(self):
        async def write(driver):
            for statement in "COMMIT", INSERT % 1, "COMMIT":
                await self.raw(driver, statement)

        self.assert_stores_nothing(write)

    def test_a_library_that_goes_on_after_a_refusal_stores_nothing(self):
        async def write(driver):
            for statement in [INSERT % 1, "COMMIT", "ROLLBACK"] * 2:
                with contextlib.suppress(Exception):
                    await self.raw(driver, statement)

        self.assert_stores_nothing(write)

    def test_a_write_behind_a_commit_in_one_exchange_is_refused(self):
        async def write(driver):
            if not hasattr(driver, "pipeline"):  # Only psycopg 3 has pipelines.
                return await self.raw(driver, f"COMMIT; {INSERT % 1}")
            async with contextlib.AsyncExitStack() as stack:
                pipeline = driver.pipeline()
                is_async = hasattr(pipeline, "__aenter__")
                enter = stack.enter_async_context if is_async else stack.enter_context
                await self.do(enter(pipeline))
                await self.raw(driver, "COMMIT")
                await self.raw(driver, INSERT % 1)

        self.assert_stores_nothing(write)


class WithOneConnection(Each):
    def test_the_connection_goes_back_without_the_guard(self):
        async def handle(job):
            drivers.add(await self.driver(job))
            if job.payload == "step":
                job.step("one", lambda: None)
            if job.payload == "role":
                await self.value(job, "SET LOCAL ROLE tenant")
            await self.write(job, 1)
            if job.payload == "fail":
                raise ValueError

        @contextlib.contextmanager
        def around(job):
            try:
                yield
            finally:
                guards.append(self.guard_outside_job())

        for orm in self.orms():
            self.orm, drivers, guards = orm, set(), []
            self.new_queue(retry_limit=0)
            self.push("usual", "fail", "step", "role")
            self.work_off(self.handled_by(handle, runner={"around": around}))
            assert (guards, len(drivers), self.done()) == (["off"] * 4, 1, [1, 1, 1])

    def test_a_step_may_begin_past_the_orm(self):
        async def handle(job):
            def load():
                with getattr(driver, "pipeline", contextlib.nullcontext)():
                    cursor.executemany(INSERT, [[2], [3]])

            driver = await self.driver(job)
            cursor = driver.cursor()
            job.step("one", self.adapt(lambda: self.write(job, 1)))
            job.step("two", load)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked, nacked")) == ([1, 2, 3], (1, 0))

    def test_a_step_that_begins_past_the_orm_rolls_back(self):
        async def handle(job):
            async def fail():
                await self.raw(driver, INSERT % 2)
                await self.write(job, 3)
                raise ValueError

            driver = await self.driver(job)
            job.step("one", self.adapt(lambda: self.write(job, 1)))
            job.step("two", self.adapt(fail))

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), "ValueError" in self.dead(1)["1"]) == ([1], True)


class TestDjango(WithOneConnection, libraries.Dj):
    def orms(self):
        return Django(), Django(reset_settings=False)

    async def driver(self, job):
        return connection.connection

    def guard_outside_job(self):
        with connection.cursor() as cursor:
            cursor.execute(SHOW_GUARD)
            return cursor.fetchone()[0]


class TestSession(WithOneConnection, libraries.Session):
    def orms(self):
        return SQLAlchemy(self.engine), SQLAlchemy(self.engine, reset_settings=False)

    async def driver(self, job):
        return job.session.connection().connection.driver_connection

    def guard_outside_job(self):
        with self.engine.connect() as own:
            return own.exec_driver_sql(SHOW_GUARD).scalar()


class TestAsyncSession(Each, libraries.AsyncSession):
    orms = TestSession.orms

    async def driver(self, job):
        bind = await (await job.session()).connection()
        return (await bind.get_raw_connection()).driver_connection
