"""Steps with their own retries, wait_for_any, keep_steps, and the replays of the test helpers."""

import asyncio
import contextlib
import datetime
import itertools
import pickle
import time

import libraries
import psycopg
import pytest
import test_steps
from qlog_pg import (
    Handler,
    Reject,
    Runner,
    Snooze,
    StepFailed,
    job_cancel,
    job_history,
    job_send,
    job_steps,
    push,
    redrive,
)
from support import _db, sql, until


class Helpers(test_steps.Helpers):
    async def step(self, job, name, function, **options):
        return await self.do(job.step(name, self.adapt(function), **options))

    def failing(self, job, error, calls=None):
        """Return the function of a step that writes a row and then raises the error."""

        async def fail():
            if calls is not None:
                calls.append(job.attempt)
            await self.write(job, 99)
            raise error

        return fail

    def history(self, job_id):
        records = job_history(_db, self.queue, job_id)
        return [(each.name, each.state, each.tries) for each in records]


class Each(Helpers):
    def test_each_replay_gets_the_same_failure(self):
        calls, seen, causes = [], [], []

        async def handle(job):
            await self.write_step(job, 1)
            try:
                ship = self.failing(job, OSError("no\0 'ship' %s " + "é" * 2000), calls)
                await self.step(job, "ship", ship, retries=2, backoff="1 ms")
            except StepFailed as failure:
                seen.append((failure.step, failure.error_class, failure.error, failure.tries))
                causes.append(type(failure.__cause__))
                await self.write_step(job, 2)
                if len(seen) == 1:
                    raise Snooze("0 s") from None

        for atomic in (True, False):
            self.new_queue(retry_limit=0)
            self.push(1)
            self.work_off(self.handled_by(handle, atomic=atomic))
            assert seen == [("ship", "OSError", "no 'ship' %s " + "é" * 987, 3)] * 2
            assert (calls, causes) == ([1, 1, 1], [OSError, type(None)])
            assert (self.done(), self.stat("acked, nacked")) == ([1, 2], (1, 0))
            for each in calls, seen, causes:
                each.clear()

    def test_a_refused_commit_is_a_try(self):
        async def handle(job):
            if job.payload == 2:
                await self.value(job, "SELECT 1")  # The job then keeps its connection.
            with pytest.raises(StepFailed, match="duplicate key") as raised:
                await self.step(
                    job,
                    "twice",
                    lambda: self.value(job, "INSERT INTO once VALUES (1), (1)"),
                    retries=1,
                    backoff="0",
                )
            await self.write_step(job, raised.value.tries)

        self.push(1, 2)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked, nacked")) == ([2, 2], (2, 0))

    def test_a_caught_sql_error_is_a_try(self):
        async def handle(job):
            async def work():
                with pytest.raises(Exception, match="division by zero"):
                    await self.value(job, "SELECT 1 / 0")

            with pytest.raises(StepFailed, match="caught an") as raised:
                await self.step(job, "swallows", work, retries=1, backoff="0")
            await self.write_step(job, raised.value.tries)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked, nacked")) == ([2], (1, 0))

    def test_a_lost_connection_is_no_try(self):
        async def handle(job):
            async def work():
                if job.attempt == 1:
                    await self.value(job, "SELECT pg_terminate_backend(pg_backend_pid())")
                await self.write(job, 1)

            try:
                await self.step(job, "work", work, retries=0)
            except Exception:
                await self.write_step(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked")) == ([1], (1,))

    def test_run_job_tries_at_once(self):
        calls = []

        async def handle(job):
            await self.write_step(job, 1)
            await self.step(job, "ship", self.failing(job, KeyError("k"), calls), backoff="1 day")

        runner = self.handled_by(handle, step_retries=2)
        with pytest.raises(StepFailed, match="^step \"ship\" has failed: KeyError: 'k'$") as raised:
            self.rehearse(runner)
        assert (raised.value.tries, type(raised.value.__cause__)) == (3, KeyError)
        assert (calls, self.done()) == ([1, 1, 1], [1])


class Rules(Each):
    def test_between_tries_the_job_waits_at_no_attempt(self):
        async def handle(job):
            await self.step(job, "ship", self.failing(job, ValueError("down")), backoff="1 day")

        job_id = self.push_one()
        with self.running(self.handled_by(handle, step_retries=-1)):
            self.until_waiting(job_id, "ship")
        [record] = job_history(_db, self.queue, job_id)
        assert (record.state, record.tries, record.error) == ("retrying", 1, "down")
        assert record.deadline - record.failed_at == datetime.timedelta(days=1)
        assert (self.stat("nacked"), self.done()) == ((0,), [])
        assert 'step "ship" has failed in try 1' in self.logged()

    def test_an_uncaught_failure_is_a_death_and_a_redrive_brings_new_tries(self):
        calls, deaths = [], []

        async def handle(job):
            await self.write_step(job, 1)
            await self.step(job, "ship", self.failing(job, ValueError("down"), calls), backoff="0")

        hook = {"on_death": lambda job, error: deaths.append(error.tries)}
        job_id = self.push_one()
        with self.running(self.handled_by(handle, runner=hook, step_retries=1)):
            until(lambda: deaths == [2])
            assert 'StepFailed: step "ship" has failed: ValueError: down' in self.dead(1)["1"]
            assert self.history(job_id) == [("row 1", "done", 1), ("ship", "dead", 2)]
            redrive(_db, self.queue)
            until(lambda: deaths == [2, 2])
        assert (len(calls), self.done(), self.stat("nacked")) == (4, [1], (0,))
        assert self.logged().count("is dead") == 2

    def test_a_step_stays_failed_once_its_compensation_has_begun(self):
        calls = []

        async def handle(job):
            try:
                await self.step(job, "ship", self.failing(job, ValueError(), calls), retries=0)
            except StepFailed as failure:
                with contextlib.suppress(KeyError):  # The server never learns of this step.
                    await self.step(job, "refund", self.failing(job, KeyError()))
                raise RuntimeError("no refund") from failure

        job_id = self.push_one()
        self.work_off(self.handled_by(handle))
        assert "no refund" in self.dead(1)["1"]
        assert (self.history(job_id), self.stat("nacked")) == ([("ship", "failed", 1)], (0,))

    def test_what_is_no_try_cannot_be_caught(self):
        for kind in "reject", "snooze", "conflict":
            self.new_queue()
            self.check_no_try(kind)

    def check_no_try(self, kind):
        runs = []

        async def handle(job):
            async def work():
                runs.append(kind)
                if len(runs) > 1:
                    return await self.write(job, 1)
                if kind == "conflict":
                    await self.value(job, "DO 'BEGIN RAISE serialization_failure; END'")
                raise Reject("never") if kind == "reject" else Snooze("0 s")

            try:
                await self.step(job, "work", work, retries=0)
            except Exception:
                await self.write_step(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle))
        expected = ([], (0, 0, 1)) if kind == "reject" else ([1], (1, 0, 0))
        assert (self.done(), self.stat("acked, nacked, dead")) == expected

    def test_a_cancel_is_no_try(self):
        caught = []

        async def handle(job):
            async def work():
                job_cancel(_db, self.queue, job.message_id)
                raise ValueError

            try:
                await self.step(job, "work", work, retries=0)
            except Exception as error:
                caught.append(error)

        self.push(1)
        with self.running(self.handled_by(handle)):
            until(lambda: caught)
        assert not isinstance(caught[0], StepFailed)

    def test_the_time_limit_is_a_try(self):
        seen = []

        async def handle(job):
            async def hang():
                # The limit strikes now, however slow the machine is.
                job._call.deadline = 0
                await self.block()

            try:
                await self.step(job, "hang", hang, retries=1, backoff="0")
            except StepFailed as failure:
                seen.append((failure.error_class, failure.tries, job.attempt))

        self.push(1)
        self.work_off(self.handled_by(handle, timeout="1 h"))
        assert (seen, self.stat("acked, nacked")) == ([("TimeoutError", 2, 1)], (1, 0))

    def test_the_first_event_wins_in_each_replay(self):
        seen = []

        async def handle(job):
            seen.append(await self.do(job.wait_for_any(["lost", "delivered"])))
            await self.do(job.wait_for("end"))
            return await self.do(job.wait_for_any({"x", "y"}, timeout="1 ms"))

        job_id = self.push_one()
        with self.running(self.handled_by(handle, outcomes=True, keep_steps=True)):
            self.until_waiting(job_id, "{delivered,lost}")
            job_send(_db, self.queue, job_id, "lost", {"at": "sea"})
            self.until_waiting(job_id, "end")
            for name in "delivered", "end":
                job_send(_db, self.queue, job_id, name)
            until(lambda: self.status(job_id).state == "done")
        assert len(seen) > 1 and all(each == ("lost", {"at": "sea"}) for each in seen)
        assert self.status(job_id).result == [None, None]
        waits = [each for each in job_history(_db, self.queue, job_id) if each.kind == "any"]
        assert [(each.events, each.state, each.winner) for each in waits] == [
            (["delivered", "lost"], "done", "lost"),
            (["x", "y"], "timed out", None),
        ]

    def test_the_helpers_replay_after_each_wait(self):
        for helper, replay in itertools.product(["drain", "run_job"], [False, True]):
            self.new_queue()
            self.check_replays(helper, replay)

    def check_replays(self, helper, replay):
        tops, results = [], []

        async def handle(job):
            tops.append(job.attempt)
            await self.write_step(job, 1)
            await self.do(job.sleep("night", "1 day"))
            first = await self.do(job.wait_for_any(["a", "b"]))
            second = await self.do(job.wait_for("c", timeout="1 day"))
            results.append((first, second))

        runner, options = self.handled_by(handle), {"events": {"b": 2, "a": 1}, "replay": replay}
        if helper == "drain":
            self.push(1)
            self.finish(runner.drain(skip_waits=True, **options))
        else:
            self.rehearse(runner, **options)
        assert (tops, results, self.done()) == ([1] * (4 if replay else 1), [(("b", 2), None)], [1])


class TestDb(Rules, libraries.Db):
    def finish(self, result):
        return result

    def rehearse(self, runner, **options):
        with psycopg.connect(autocommit=True, prepare_threshold=None) as db:
            return runner.run_job(db, self.queue, 1, **options)

    def test_going_on_after_an_unstored_failure_warns_once(self):
        async def handle(job):
            with contextlib.suppress(ValueError):
                await self.step(job, "row 1", self.failing(job, ValueError()))
            if job.payload:
                await self.write_step(job, job.payload)

        for payload, warnings in (1, 0), (2, 1), (0, 1):  # 1 runs the same step again.
            self.log.flush()
            self.push(payload, payload)
            self.work_off(self.handled_by(handle))
            assert self.logged().count("or the handler step_retries") == warnings

    def test_only_keep_steps_keeps_steps(self):
        async def handle(job):
            await self.write_step(job, 1)

        for keep, names in (True, ["row 1"]), (False, []):
            job_id = self.push_one()
            self.work_off(self.handled_by(handle, outcomes=True, keep_steps=keep))
            assert [step.name for step in job_steps(_db, self.queue, job_id)] == names

    def test_drain_skips_the_backoff(self):
        async def handle(job):
            await self.step(job, "ship", self.failing(job, ValueError()), backoff="1 day")

        job_id = self.push_one()
        self.handled_by(handle, step_retries=2).drain(skip_waits=True)
        assert self.history(job_id) == [("ship", "dead", 3)]

    def test_run_job_ends_retries_without_a_limit(self):
        runner = self.handled_by(lambda job: self.do(job.step("s", lambda: 1 / 0, retries=-1)))
        with pytest.raises(RuntimeError, match="has failed 100 times"):
            runner.run_job(None, self.queue, 1)

    def test_a_job_is_no_suspect_after_a_step(self):
        """The short job comes while the long one runs, which goes on only when that is done."""

        async def handle(job):
            if job.payload == 2:
                return await self.write(job, 2)
            await self.write_step(job, 1)
            count = len(self.done())
            self.push(2)
            until(lambda: len(self.done()) > count)
            if count == 1:
                raise Snooze("0 s")  # In its next run, no step commits.

        self.new_queue(retry_limit=1, retry_delay="0")
        self.push(1)
        sql("SELECT qlog.queue_pop(%s, lease => '100 ms')", self.queue)
        until(lambda: self.stat("ready") == (1,))
        with self.running(self.handled_by(handle, concurrency=2)):
            until(lambda: self.stat("acked") == (3,))
        assert self.done() == [1, 2, 2]

    def test_a_point_in_time_is_no_duration(self):
        now = time.time()
        for time_ in now, int(now * 1000), str(int(now)):
            with pytest.raises(ValueError, match="is a point in time; give that as a datetime"):
                push(_db, self.queue, 1, delay=time_)
        push(_db, self.queue, 1, delay=10**9)
        runner = self.kind("", {self.queue: lambda job: job.sleep("until", job.payload)})
        for time_ in now, "2030-01-31T12:00:00+00:00":
            with pytest.raises(ValueError, match="is a point in time"):
                runner.run_job(None, self.queue, time_)


class TestAsyncDb(Rules, libraries.AsyncDb):
    def finish(self, result):
        return asyncio.run(result)

    def rehearse(self, runner, **options):
        async def rehearse():
            connect = psycopg.AsyncConnection.connect(autocommit=True, prepare_threshold=None)
            async with await connect as db:
                return await runner.run_job(db, self.queue, 1, **options)

        return asyncio.run(rehearse())


class TestDjango(Each, libraries.Dj):
    def rehearse(self, runner):
        return runner.run_job(None, self.queue, 1)


class TestSession(Each, libraries.Session):
    def rehearse(self, runner):
        with self.engine.connect() as db:
            return runner.run_job(db, self.queue, 1)


class TestAsyncSession(Each, libraries.AsyncSession):
    def rehearse(self, runner):
        async def rehearse():
            async with self.engine.connect() as db:
                return await runner.run_job(db, self.queue, 1)

        return asyncio.run(rehearse())


@pytest.mark.parametrize(
    "use, reason",
    [
        (lambda job: job.step("s", print, retries=-2), "retries must be a whole number"),
        (lambda job: job.step("s", print, retries=True), "retries must be a whole number"),
        (lambda job: job.step("s", print, backoff="1 s"), "a backoff needs retries"),
        (lambda job: job.step("s", print, retries=1, backoff="soon"), "must be a timedelta"),
        (lambda job: job.step("s", print, retries=1, backoff_max="400 d"), "at most 365 days"),
        (lambda job: job.wait_for_any("paid"), "needs a list of 1 to 100 events"),
        (lambda job: job.wait_for_any([]), "needs a list of 1 to 100 events"),
        (lambda job: job.wait_for_any(["a", None]), "must be a text"),
        (lambda job: [job.wait_for_any(list(each), "0") for each in ("ab", "ba")], "twice"),
    ],
)
def test_a_wrong_use_rejects_the_job(use, reason):
    with pytest.raises(Reject, match=reason):
        Runner("", {"q": use}).run_job(None, "q", 1)


@pytest.mark.parametrize(
    "options, reason",
    [
        ({"keep_steps": True}, "keep_steps needs outcomes"),
        ({"step_retries": "3"}, "step_retries must be a whole number"),
        ({"step_retries": 3, "batch": 10}, "a batch handler has no steps"),
    ],
)
def test_wrong_options_of_a_handler(options, reason):
    with pytest.raises(ValueError, match=reason):
        Handler(print, **options)


def test_a_failure_survives_pickle():
    assert pickle.loads(pickle.dumps(StepFailed("ship", "OSError", "down", 3))).tries == 3
