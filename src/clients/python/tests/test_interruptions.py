"""A job whose connection the server ends, or which is cancelled, learns of it at once."""

import asyncio
from unittest import mock

import libraries
import psycopg
from libraries import direct_only
from qlog_pg.run import cancels
from support import PATIENCE, SCHEMA, sql, until


def is_sleeping():
    return sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")


class Each:
    tells_reason = True

    async def until_cancelled(self, job):
        if self.kind.__name__ == "Runner":
            assert job.cancelled.wait(PATIENCE)
        while not job.cancelled.is_set():
            await asyncio.sleep(0)  # A signal that precedes the rollback must not go unseen.

    def test_the_server_ends_an_idle_transaction(self):
        async def handle(job):
            await self.write(job, 1)
            await self.value(job, "SET LOCAL idle_in_transaction_session_timeout = 100")
            await self.until_cancelled(job)
            if job.payload == 2:
                await self.write(job, 2)
            if job.payload == 3:
                raise TimeoutError

        self.new_queue(retry_limit=0)
        self.push(1, 2, 3)
        self.work_off(self.handled_by(handle, concurrency=3))
        for reason in self.dead(3).values():
            assert "the server ended the job's connection" in reason
            if self.tells_reason:
                assert "idle-in-transaction timeout" in reason and "atomic=False" in reason
        assert self.done() == []

    def cancel(self, job_id):
        sql("SELECT qlog.queue_delete(%s, ARRAY[%s])", self.queue, job_id)

    def cancel_during_statement(self, **options):
        jobs, signals = [], []

        async def handle(job):
            jobs.append(job.message_id)
            try:
                await self.value(job, "SELECT pg_sleep(3603)")
            finally:
                signals.append(job.cancelled.is_set())

        self.push(1)
        with self.running(self.handled_by(handle, **options)):
            until(is_sleeping)
            self.cancel(jobs[0])
            until(lambda: signals and not is_sleeping())
        assert (signals, self.stat("nacked")) == ([True], (0,))

    def test_a_cancel_ends_the_running_statement(self):
        with mock.patch.object(cancels, "READS_FOR", 0.1):
            self.cancel_during_statement()

    @direct_only
    def test_a_cancel_ends_the_running_statement_with_atomic_false(self):
        self.cancel_during_statement(atomic=False)

    def test_a_cancelled_handler_may_read_for_a_while(self):
        async def handle(job):
            await self.write(job, 1)
            jobs.append(job.message_id)
            await self.until_cancelled(job)
            seen.append(await self.value(job, "SELECT count(*) FROM done"))
            try:
                await self.value(job, job.payload)
            except Exception as error:
                seen.append(str(error))

        for last in "INSERT INTO done VALUES (2)", "SELECT pg_sleep(3604)":
            jobs, seen = [], []
            self.push(last)
            with mock.patch.multiple(cancels, READS_FOR=PATIENCE, SIGNAL_DELAY_MAX=PATIENCE):
                with self.running(self.handled_by(handle)):
                    until(lambda: jobs)
                    self.cancel(jobs[0])
                    if "pg_sleep" in last:
                        until(is_sleeping)
                        cancels.READS_FOR = 0  # The time is over now, however slow the machine is.
                    until(lambda: len(seen) == 2 and not is_sleeping())
            assert seen[0] == 0 and "the job was cancelled" in seen[1]
            assert (self.done(), self.stat("nacked")) == ([], (0,))

    def test_a_cancelled_handler_does_not_read_as_another_role(self):
        async def handle(job):
            await self.value(job, "SET LOCAL ROLE tenant")
            jobs.append(job.message_id)
            await self.until_cancelled(job)
            try:
                seen.append(await self.value(job, "SELECT current_user"))
            except Exception as error:
                seen.append(str(error))

        jobs, seen = [], []
        self.push(1)
        with self.running(self.handled_by(handle)):
            until(lambda: jobs)
            self.cancel(jobs[0])
            until(lambda: seen)
        assert "the job was cancelled" in seen[0]


class Once(Each):
    """What does not depend on the library."""

    def test_cancelling_a_job_that_has_locked_its_row(self):
        jobs = []

        async def handle(job):
            await self.value(job, "UPDATE done SET n = 2")
            jobs.append(job.message_id)
            await self.block()  # It does not even look at job.cancelled.

        sql("INSERT INTO done VALUES (1)")
        self.push(1)
        with self.running(self.handled_by(handle)), psycopg.connect(autocommit=True) as db:
            until(lambda: jobs)
            delete = f"SELECT {SCHEMA.replace('%', '%%')}.queue_delete(%s, ARRAY[%s])"
            db.execute(delete, [self.queue, jobs[0]])
            with db.transaction():
                db.execute(f"SET LOCAL lock_timeout = '{PATIENCE // 2} s'")
                db.execute("UPDATE done SET n = n + 10")
            self.go.set()
        assert self.done() == [11]

    def test_one_warning_for_idle_transactions(self):
        async def handle(job):
            await self.write(job, 1)
            await self.block()

        self.push(1, 2)
        with mock.patch.object(cancels, "IDLE_MAX", 0.1):
            with self.running(self.handled_by(handle, concurrency=2)) as end:
                until(lambda: "idle" in self.logged())
                self.go.set()
                self.until_empty(end)
        assert self.logged().count("atomic=False, or divide it with job.step()") == 1


class TestDb(Once, libraries.Db):
    pass


class TestAsyncDb(Each, libraries.AsyncDb):
    pass


class TestDjango(Each, libraries.Dj):
    pass


class TestSession(Each, libraries.Session):
    pass


class TestAsyncSession(Each, libraries.AsyncSession):
    tells_reason = libraries.DRIVER == "psycopg"  # asyncpg drops it.
