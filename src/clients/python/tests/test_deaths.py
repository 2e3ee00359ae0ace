"""The hook on_death, and the fields of log records."""

import logging
import sys
import threading
from unittest import mock

import libraries
import psycopg
import pytest
import sqlalchemy
from django.db import connection, transaction
from qlog_pg import Reject, Retry, Runner, Snooze, StepFailed
from qlog_pg.rules.answers import COMMITTED
from support import PATIENCE, sql, until

libraries.install_jobs()


class Each:
    def deaths_of(self, handle, *payloads, **options):
        """Run the jobs to their end, and return the hook's arguments by payload."""
        deaths = {}

        async def on_death(job, error):
            assert job.payload not in deaths and str(job.message_id) in self.logged()
            deaths[job.payload] = job, error

        self.push(*payloads)
        self.work_off(self.handled_by(handle, runner={"on_death": self.adapt(on_death)}, **options))
        assert len(deaths) == self.stat("dead")[0] and "on_death" not in self.logged()
        return deaths

    def test_each_kind_of_death_and_no_other_failure(self):
        def parse(payload):
            return 1 / 0 if payload == "bad payload" else payload

        async def handle(job):
            if job.payload == "error" or (job.payload == "retried" and job.attempt == 1):
                raise KeyError(job.attempt)
            if job.payload == "reject":
                raise Reject("no")
            if job.payload in ("snooze", "bad snooze"):
                raise Snooze("soon" if job.payload == "snooze" else [])
            if job.payload == "commit":
                await self.value(job, "CREATE TEMP TABLE t (n int UNIQUE INITIALLY DEFERRED)")
                await self.value(job, "INSERT INTO t VALUES (1), (1)")
            if job.payload == "step":
                await self.do(job.step("x" * 999, print))
            return object() if job.payload == "bad result" else None

        kinds = "error", "reject", "snooze", "bad snooze", "commit", "step", "bad result"
        deaths = self.deaths_of(
            handle, *kinds, "bad payload", "retried", "fine", payload=parse, outcomes=True
        )
        assert {kind: (job.attempt, type(error)) for kind, (job, error) in deaths.items()} == {
            "error": (2, KeyError),
            "reject": (1, Reject),
            "snooze": (2, ValueError),
            "bad snooze": (2, ValueError),
            "commit": (2, psycopg.errors.UniqueViolation),
            "step": (1, Reject),
            "bad result": (1, Reject),
            "bad payload": (1, Reject),
        }
        assert deaths["error"][1].args == (2,)
        assert isinstance(deaths["bad payload"][1].__cause__, ZeroDivisionError)

    def test_a_retry_dies_of_its_cause(self):
        async def handle(job):
            if job.payload == "returned":
                return Retry("0 s")
            try:
                raise StepFailed("a", "", "", 1) if job.payload == "compensates" else KeyError
            except Exception:
                raise Retry("0 s")  # Without "from", a failed step does not end the job.

        deaths = self.deaths_of(handle, "returned", "raised", "compensates")
        assert {kind: (job.attempt, type(error)) for kind, (job, error) in deaths.items()} == {
            "returned": (2, Retry),
            "raised": (2, KeyError),
            "compensates": (2, StepFailed),
        }

    def test_a_time_limit(self):
        async def handle(job):
            await self.block()

        job, error = self.deaths_of(handle, 1, timeout="100 ms")[1]
        assert (job.attempt, job.queue, type(error)) == (2, self.queue, TimeoutError)

    def test_a_batch_dies_message_by_message(self):
        async def handle(batch):
            if any(job.payload % 3 == 0 for job in batch.jobs):
                raise Reject("no")

        assert sorted(self.deaths_of(handle, *range(1, 8), batch=10)) == [3, 6]

    def test_a_job_that_is_deleted_meanwhile_does_not_die(self):
        async def handle(job):
            sql("SELECT qlog.queue_delete(%s, %s::uuid[])", self.queue, [job.message_id])
            raise Reject("no")

        assert self.deaths_of(handle, 1) == {}

    async def reject(self, job):
        raise Reject("no")

    def test_a_failing_hook_is_logged_and_the_job_has_no_db(self):
        self.push(1, 2)
        self.work_off(
            self.runner(self.reject, on_death=self.adapt(lambda job, error: self.db(job)))
        )
        errors = [each.exc_info[1] for each in self.log.buffer if "on_death" in each.getMessage()]
        assert ["the job is dead" in str(error) for error in errors] == [True, True]

    def test_a_slow_hook_holds_up_only_the_stop(self):
        told = []

        async def on_death(job, error):
            await self.block()
            told.append(job.payload)

        self.push(1, 2, 3)
        runner = self.runner(self.reject, on_death=self.adapt(on_death), concurrency=1)
        with self.running(runner):
            self.dead(3)
            runner.stop()
            threading.Timer(0.3, self.go.set).start()
        assert told == [1, 2, 3]

    def test_only_so_many_deaths_wait_for_a_hook_that_hangs(self):
        told = []

        async def on_death(job, error):
            await self.block()
            told.append(job.payload)

        self.push(1, 2, 3, 4)
        runner = self.runner(self.reject, on_death=self.adapt(on_death), concurrency=1)
        with mock.patch("qlog_pg.run.deaths.UNTOLD_MAX", 2), self.running(runner):
            until(lambda: self.logged().count("on_death is skipped") == 2)
            self.go.set()
        assert told == [1, 2]

    def test_the_stop_waits_only_until_its_deadline(self):
        hook = self.adapt(lambda job, error: self.block())
        self.push(1)
        self.work_off(self.runner(self.reject, on_death=hook, shutdown_timeout="100 ms"))
        assert "does not wait for on_death of 1 jobs" in self.logged()

    def test_log_records_have_the_fields_of_their_job(self):
        async def handle(job):
            if job.attempt == 1:
                raise KeyError
            await self.block()

        [(job_id,)] = sql("SELECT qlog.queue_push(%s, '1')::text", self.queue)
        self.work_off(self.runner(handle, timeout="200 ms"))
        fields = [(each.queue, each.message_id, each.attempt) for each in self.log.buffer]
        assert fields == [(self.queue, job_id, attempt) for attempt in (1, 2, 2)]

    def test_a_record_factory_may_set_the_same_field(self):
        def factory(*arguments, **options):
            record = logging.LogRecord(*arguments, **options)
            record.queue = "mine"
            return record

        self.addCleanup(logging.setLogRecordFactory, logging.getLogRecordFactory())
        logging.setLogRecordFactory(factory)
        self.push(1)
        self.work_off(self.runner(self.reject))
        assert "is dead" in self.logged()


class TestThreads(Each, libraries.Db):
    pass


class TestTasks(Each, libraries.AsyncDb):
    pass


class Writes:
    @libraries.direct_only
    def test_the_hook_may_write_although_the_role_has_the_guard(self):
        async def handle(job):
            raise Reject("no")

        async def on_death(job, error):
            await self.commit(f"INSERT INTO done VALUES ({job.payload})")

        self.guard_the_role()
        self.push(1, 2)
        self.work_off(self.handled_by(handle, runner={"on_death": self.adapt(on_death)}))
        assert self.done() == [1, 2]


class Orms(Writes):
    def test_a_hook_that_outlasts_the_time_limit_fails_no_job(self):
        calls = []

        async def handle(job):
            def hang():
                calls.append(job._call)
                job._call.deadline = 0
                self.go.wait(PATIENCE)

            await self.write(job, 1)
            self.after_commit(job, hang)

        self.push(1)
        with self.running(self.handled_by(handle)):
            until(lambda: "taken away" in self.logged())
            assert (calls[0].answer, self.done()) == (COMMITTED, [1])

    def test_a_hook_that_exits_fails_no_job(self):
        async def handle(job):
            self.after_commit(job, sys.exit)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert self.logged().endswith("failed after its job was acknowledged")


class TestAsyncSession(Writes, libraries.AsyncSession):
    async def commit(self, statement):
        async with self.engine.begin() as db:
            await db.exec_driver_sql(statement)


class TestSession(Orms, libraries.Session):
    async def commit(self, statement):
        with self.engine.begin() as db:
            db.exec_driver_sql(statement)

    def after_commit(self, job, hook):
        job.session.connection()
        sqlalchemy.event.listen(job.session, "after_commit", lambda _: hook())


class TestDjango(Orms, libraries.Dj):
    async def commit(self, statement):
        await self.value_on(connection, statement)

    def after_commit(self, job, hook):
        transaction.on_commit(hook)

    def test_the_log_of_a_failed_on_commit_has_the_fields(self):
        async def handle(job):
            transaction.on_commit(lambda: 1 / 0)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert [(each.queue, each.attempt) for each in self.log.buffer] == [(self.queue, 1)]


def test_a_hook_that_cannot_run_is_refused():
    async def hook(job, error):
        pass

    with pytest.raises(TypeError, match="on_death is a coroutine function"):
        Runner("", {"q": print}, on_death=hook)
