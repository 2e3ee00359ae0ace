"""Handlers with atomic=False, and with retry_invalid."""

import libraries
import pytest
from libraries import direct_only
from qlog_pg import Handler, Reject, flow_members, flow_open, flow_status, job_status, push
from support import _db, sql, until

libraries.install_jobs()


class Each:
    def test_rows_commit_as_they_come_and_a_retry_repeats_them(self):
        seen = []

        async def handle(job):
            await self.write(job, 1)
            await self.settle(job)
            seen.append(self.done())
            if job.attempt == 1:
                raise ValueError
            await self.write(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle, atomic=False))
        assert (seen, self.done(), self.stat("acked, nacked")) == ([[1], [1, 1]], [1, 1, 2], (1, 1))

    def test_a_member_of_a_flow_counts_as_done(self):
        async def handle(job):
            await self.write(job, job.payload)
            await self.settle(job)

        with _db.transaction():
            flow = flow_open(_db, self.queue, 2)
            push(_db, self.queue, 1, flow=flow)
        with self.running(self.handled_by(handle, atomic=False)):
            until(lambda: self.done() == [1, 2])
        assert [member.state for member in flow_members(_db, flow)] == ["done"]
        assert flow_status(_db, flow).state == "finished"

    def test_a_function_decides_for_each_job(self):
        async def handle(job):
            await self.write(job, job.payload)
            await self.settle(job)
            if job.payload < 5:
                raise ValueError

        self.new_queue(retry_limit=0)
        self.push(5, 6, 1, 2, 3, 4, 7, 8)
        self.work_off(self.handled_by(handle, atomic=lambda job: job.payload % 2 == 0))
        assert (self.done(), len(self.dead(4))) == ([1, 3, 5, 6, 7, 8], 4)

    def test_the_guard_is_back_for_the_next_job_and_names_the_option(self):
        async def handle(job):
            await self.write(job, job.payload)
            if job.payload == 2:
                await self.value(job, "COMMIT")

        self.new_queue(retry_limit=0)
        self.push(1, 2)
        self.work_off(self.handled_by(handle, atomic=lambda job: job.payload == 2))
        assert self.done() == [1]
        assert "atomic=False" in self.dead(1)["2"]

    def test_outcomes_small_and_large(self):
        async def handle(job):
            await self.write(job, 1)
            return "x" * job.payload

        ids = [sql("SELECT qlog.queue_push(%s, %s)", self.queue, n)[0][0] for n in ("1", "99999")]
        self.work_off(self.handled_by(handle, atomic=False, outcomes=True))
        assert [len(job_status(_db, self.queue, each).result) for each in ids] == [1, 99999]
        assert self.done() == [1, 1]

    @direct_only
    def test_a_role_that_has_the_guard_on(self):
        async def handle(job):
            await self.write(job, job.payload)
            await self.settle(job)

        self.push(1, 2)
        self.guard_the_role()
        self.work_off(self.handled_by(handle, atomic=False))
        assert (self.done(), self.stat("nacked")) == ([1, 2], (0,))

    @direct_only
    def test_the_time_limit_ends_the_statement(self):
        async def handle(job):
            await self.value(job, "SELECT pg_sleep(3603)")

        self.new_queue(retry_limit=0)
        self.push(1)
        with self.running(self.handled_by(handle, atomic=False, timeout="200 ms")):
            assert "time limit" in self.dead(1)["1"]
            until(lambda: not sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))


class WithoutSession(Each):
    def test_vacuum(self):
        async def handle(job):
            await self.value(job, "VACUUM done")

        self.push(1)
        self.work_off(self.handled_by(handle, atomic=False))
        assert self.stat("acked, nacked") == (1, 0)

    def test_a_transaction_that_is_left_open_fails_the_job(self):
        async def handle(job):
            if job.payload == 1:
                await self.value(job, "BEGIN")
            await self.write(job, job.payload)

        self.new_queue(retry_limit=0)
        self.push(1, 2)
        self.work_off(self.handled_by(handle, atomic=False))
        assert "left a transaction open" in self.dead(1)["1"]
        assert self.done() == [2]


class TestDb(WithoutSession, libraries.Db):
    def test_a_payload_that_does_not_parse_may_be_retried(self):
        tries = []

        def parse(payload):
            tries.append(payload)
            if payload == 3:
                raise Reject("never")
            if payload == 2 or tries.count(1) == 1:
                raise KeyError("kind")
            return payload

        async def handle(job):
            await self.write(job, job.payload)

        self.push(1, 2, 3)
        self.work_off(self.handled_by(handle, payload=parse, retry_invalid=True))
        assert (sorted(tries), self.done()) == ([1, 1, 2, 2, 3], [1])
        assert "not valid\ncaused by KeyError: 'kind'" in self.dead(2)["2"]

    def test_run_job_has_no_transaction_either(self):
        async def handle(job):
            await self.value(job, "VACUUM done")
            await self.write(job, 1)
            await self.do(job.step("row", self.adapt(lambda: self.write(job, 2))))
            raise KeyError

        with pytest.raises(KeyError):
            self.handled_by(handle, atomic=False).run_job(_db, self.queue, 1)
        assert self.done() == [1, 2]

    def test_a_bad_option(self):
        with pytest.raises(TypeError, match="atomic must be"):
            Handler(print, atomic="no")


class TestAsyncDb(WithoutSession, libraries.AsyncDb):
    pass


class TestDjango(WithoutSession, libraries.Dj):
    def test_the_handler_may_close_the_connection(self):
        async def handle(job):
            await self.write(job, 1)
            libraries.connection.close()
            await self.write(job, 2)

        self.push(1, 2)
        self.work_off(self.handled_by(handle, atomic=False))
        assert self.done() == [1, 1, 2, 2]


class TestSession(Each, libraries.Session):
    pass


class TestAsyncSession(Each, libraries.AsyncSession):
    pass
