"""Jobs with steps, sleeps and events, with job.db and with each ORM."""

import asyncio
import contextlib
import datetime
import os
import threading
from unittest import mock

import libraries
import psycopg
import pytest
import qlog_pg
import sqlalchemy
from django.db import transaction
from libraries import direct_only
from qlog_pg import Suspension, job_restart, job_send, job_status, job_steps
from qlog_pg.db.journal import Journal
from support import _db, sql, until

libraries.install_jobs()


class Helpers:
    def push_one(self, payload=1):
        return sql("SELECT qlog.queue_push(%s, %s)", self.queue, str(payload))[0][0]

    def status(self, job_id):
        return job_status(_db, self.queue, job_id)

    def until_waiting(self, job_id, name):
        until(lambda: (lambda s: (s.state, s.waits_for))(self.status(job_id)) == ("delayed", name))

    async def step(self, job, name, function):
        return await self.do(job.step(name, self.adapt(function)))

    async def write_step(self, job, n):
        async def write():
            await self.write(job, n)
            return n

        return await self.step(job, f"row {n}", write)

    def reason_of(self, handle, **options):
        """Run a job that must die at its first attempt, although it has retries."""
        self.push(1)
        self.work_off(self.handled_by(handle, **options))
        assert self.stat("nacked, acked") == (0, 0)
        return self.dead(1)["1"]

    def open_transactions(self):
        return sql("SELECT pid FROM pg_stat_activity WHERE state LIKE 'idle in transaction%%'")


class Each(Helpers):
    def test_a_retry_skips_what_is_done(self):
        seen = []

        async def handle(job):
            if job.payload == 2:
                await self.value(job, "SELECT 1")
            first = await self.write_step(job, 1)
            seen.append((first, self.done(), self.open_transactions()))
            assert await self.do(job.step("empty", lambda: seen.append("once"))) is None
            await self.write_step(job, 2)
            await self.write(job, 3)
            if job.attempt == 1:
                raise ValueError

        for payload in (1, 2):  # With 2, the handler reads before its first step.
            self.new_queue(retry_delay="0")
            job_id = self.push_one(payload)
            self.work_off(self.handled_by(handle))
            assert seen == [(1, [1], []), "once", (1, [1, 2], [])]
            assert (self.done(), self.stat("acked, nacked")) == ([1, 2, 3], (1, 1))
            assert job_steps(_db, self.queue, job_id) == []
            seen.clear()

    def test_a_connection_from_outside_the_steps_works_in_all_of_them(self):
        async def handle(job):
            db = await self.handle_of(job)
            for n in (1, 2, -3, 4):

                async def write(n=n):
                    await self.value_on(db, "INSERT INTO done VALUES (9)")
                    await self.value_on(db, f"INSERT INTO done VALUES ({n})")

                with contextlib.suppress(Exception):
                    await self.step(job, str(n), write)
                await self.value_on(db, "SELECT 1")
            await self.value_on(db, "INSERT INTO done VALUES (5)")

        for atomic in (True, False):
            self.new_queue(retry_limit=0)
            self.push(1)
            self.work_off(self.handled_by(handle, atomic=atomic))
            assert (self.done(), self.stat("acked")) == ([1, 2, 4, 5, 9, 9, 9], (1,))

    def test_a_step_that_raises_stores_nothing_and_may_be_tried_again(self):
        async def handle(job):
            async def fail():
                await self.write(job, 7)
                raise KeyError

            with pytest.raises(KeyError):
                await self.step(job, "row 1", fail)
            await self.write_step(job, 1)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked, nacked")) == ([1], (1, 0))

    def test_with_atomic_false_only_the_steps_are_transactions(self):
        async def handle(job):
            await self.write(job, 5)
            await self.write_step(job, 1)
            await self.write(job, 6)
            await self.settle(job)
            if job.attempt == 1:
                raise ValueError

        self.push(1)
        self.work_off(self.handled_by(handle, atomic=False))
        assert self.done() == [1, 5, 5, 6, 6]

    def test_an_approval(self):
        attempts = []

        async def handle(job):
            attempts.append(job.attempt)
            await self.write_step(job, 1)
            answer = await self.do(job.wait_for("approved", timeout="1 h"))
            await self.do(job.sleep("cooling off", "100 ms"))
            await self.write(job, answer["n"])
            return answer

        job_id = self.push_one()
        with self.running(self.handled_by(handle, outcomes=True)) as end:
            self.until_waiting(job_id, "approved")
            status = self.status(job_id)
            assert (status.steps, status.last_step, status.wait_kind) == (1, "row 1", "event")
            assert status.waits_until > datetime.datetime.now(datetime.timezone.utc)
            assert self.stat("leased") == (0,)
            assert job_send(_db, self.queue, job_id, "approved", {"n": 2}) == "sent"
            self.until_empty(end)
        assert (self.done(), self.status(job_id).result, set(attempts)) == ([1, 2], {"n": 2}, {1})
        assert job_send(_db, self.queue, job_id, "approved") == "over"

    def test_a_swallowed_suspension_commits_nothing(self):
        refusals = []

        async def handle(job):
            db = await self.handle_of(job)
            with contextlib.suppress(BaseException):
                await self.do(job.wait_for("never"))
            for write in (
                lambda: self.value_on(db, "INSERT INTO done VALUES (1)"),
                lambda: self.write(job, 2),
                lambda: self.write_step(job, 3),
            ):
                with pytest.raises(Suspension):
                    await write()
                refusals.append(write)

        for atomic in (True, False):
            self.new_queue()
            job_id = self.push_one()
            with self.running(self.handled_by(handle, atomic=atomic)):
                self.until_waiting(job_id, "never")
            assert (self.done(), self.stat("acked, nacked")) == ([], (0, 0))
        assert len(refusals) == 6

    def test_a_step_does_not_commit_after_the_job_has_ended(self):
        async def handle(job):
            async def write():
                await self.write(job, 1)
                sql("SELECT qlog.queue_delete(%s, ARRAY[%s])", self.queue, job.message_id)

            with contextlib.suppress(Exception):
                await self.step(job, "late", write)
            with contextlib.suppress(Exception):
                await self.write(job, 2)
            self.go.set()

        self.push(1)
        with self.running(self.handled_by(handle)):
            until(self.go.is_set)
        assert (self.done(), self.stat("acked, nacked")) == ([], (0, 0))

    def test_a_write_outside_a_step_is_refused(self):
        for steps_before in (0, 1):

            async def handle(job, steps_before=steps_before):
                if steps_before:
                    await self.write_step(job, 1)
                await self.write(job, 5)
                with contextlib.suppress(Exception):
                    await self.write_step(job, 2)

            self.new_queue()
            assert "wrote outside a step before the step 'row 2'" in self.reason_of(handle)
            assert self.done() == [1] * steps_before

    def test_a_step_that_acknowledges_its_job_is_rejected(self):
        calls = []

        async def handle(job):
            async def write():
                await self.write(job, 1)
                schema = os.environ["QLOG_SCHEMA"]
                await self.value(job, f"SELECT {schema}.queue_ack({job.lease_id})")

            calls.append(job.attempt)
            assert len(calls) == 1  # Without this, a fault would loop for ever.
            await self.step(job, "a", write)

        assert "the step 'a' has answered or removed its own job" in self.reason_of(handle)
        assert self.done() == []

    def test_the_first_statement_may_set_the_isolation_level(self):
        levels = []

        async def handle(job):
            async def work(level):
                if level:
                    await self.value(job, f"SET TRANSACTION ISOLATION LEVEL {level}")
                levels.append(await self.value(job, "SHOW transaction_isolation"))
                await self.write(job, 1)

            if job.payload == "steps":
                for n, level in enumerate(["repeatable read", "SERIALIZABLE", None]):
                    await self.step(job, str(n), lambda level=level: work(level))
            else:
                await work(job.payload)

        self.push("serializable", None, "repeatable read", "steps", None)
        self.work_off(self.handled_by(handle))
        usual, repeatable, serial = "read committed", "repeatable read", "serializable"
        assert levels == [serial, usual, repeatable, repeatable, serial, usual, usual]
        assert (self.done(), self.stat("acked, nacked")) == ([1] * 7, (5, 0))

    def test_a_later_statement_may_not_set_the_isolation_level(self):
        async def handle(job):
            await self.write(job, 1)
            await self.value(job, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.handled_by(handle))
        reason = self.dead(1)["1"]
        assert "first statement" in reason and "atomic=False" not in reason

    def test_a_step_inside_a_savepoint_of_the_handler_is_refused(self):
        async def handle(job):
            async with contextlib.AsyncExitStack() as stack:
                block = await self.own_block(job)
                if hasattr(block, "__aenter__"):
                    await stack.enter_async_context(block)
                else:
                    stack.enter_context(block)
                await self.write_step(job, 1)

        for atomic in (True, False):
            self.new_queue()
            assert "savepoint of the handler's own" in self.reason_of(handle, atomic=atomic)
            assert self.done() == []

    def test_a_step_that_cannot_commit_ends_the_call(self):
        async def handle(job):
            async def write():
                await self.value(job, "INSERT INTO once VALUES (1), (1)")

            with contextlib.suppress(Exception):
                await self.step(job, "deferred", write)
            with contextlib.suppress(Exception):
                await self.write(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert "once_n_key" in self.dead(1)["1"]
        assert self.done() == []

    def test_a_step_whose_connection_ends_is_not_continued(self):
        async def handle(job):
            await self.handle_of(job)
            await self.write_step(job, 1)

            async def write():
                await self.write(job, 2)
                if job.attempt == 1:
                    pid = await self.value(job, "SELECT pg_backend_pid()")
                    sql("SELECT pg_terminate_backend(%s, 60000)", pid)

            with contextlib.suppress(Exception):
                await self.step(job, "ends", write)
            with contextlib.suppress(Exception):
                await self.write(job, 3)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked, nacked")) == ([1, 2, 3], (1, 1))

    def test_a_commit_inside_a_step_is_refused(self):
        async def handle(job):
            await self.write_step(job, 1)

            async def write():
                await self.write(job, 2)
                await self.value(job, "COMMIT")

            await self.step(job, "commits", write)

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), list(self.dead(1))) == ([1], ["1"])

    @direct_only
    def test_a_role_that_has_the_guard_on(self):
        async def handle(job):
            await self.write_step(job, 1)
            await self.do(job.sleep("nap", "50 ms"))
            await self.write(job, 2)

        self.push(1, 2)
        self.guard_the_role()
        self.work_off(self.handled_by(handle, atomic=lambda job: job.payload == 1))
        assert (self.done(), self.stat("acked, nacked")) == ([1, 1, 2, 2], (2, 0))

    def test_run_job(self):
        async def handle(job):
            db = await self.handle_of(job)
            await self.write_step(job, 1)

            async def fail():
                await self.write(job, 7)
                raise KeyError

            with pytest.raises(KeyError):
                await self.step(job, "fails", fail)
            await self.do(job.sleep("long", "1 day"))
            assert await self.do(job.wait_for("late", "1 day")) is None
            await self.value_on(db, "INSERT INTO done VALUES (2)")
            if job.payload == "stray":
                await self.write_step(job, 3)
            if job.payload == "fails":
                raise KeyError
            return self.done()

        async def waits(job):
            return await self.do(job.wait_for("approved"))

        assert self.rehearse(waits, 1, events={"approved": (1,)}) == [1]
        with pytest.raises(RuntimeError, match="events="):
            self.rehearse(waits, 1)
        self.rehearse(handle, "succeeds")
        assert self.done() == [1, 2]
        with pytest.raises(KeyError):
            self.rehearse(handle, "fails")
        with pytest.raises(qlog_pg.Reject, match="wrote outside a step"):
            self.rehearse(handle, "stray")
        assert self.done() == [1, 1, 1, 2]

    def rehearse(self, handle, payload, **options):
        with self.connect() as db:
            return self.handled_by(handle).run_job(db, self.queue, payload, **options)


class AsyncRehearsal:
    def rehearse(self, handle, payload, **options):
        async def rehearse():
            async with await self.connect() as db:
                return await self.handled_by(handle).run_job(db, self.queue, payload, **options)

        return asyncio.run(rehearse())


class Branches:
    """Tasks of asyncio that run beside a step, or outlive it."""

    def test_a_statement_from_outside_a_running_step_is_rejected(self):
        for asks_first in (False, True):

            async def handle(job, asks_first=asks_first):
                has_written, may_end = asyncio.Event(), asyncio.Event()
                db = await self.handle_of(job) if asks_first else None

                async def write():
                    await self.write(job, 1)
                    has_written.set()
                    await may_end.wait()

                step = asyncio.ensure_future(job.step("a", write))
                await has_written.wait()
                with contextlib.suppress(Exception):
                    await self.value_on(
                        db or await self.handle_of(job), "INSERT INTO done VALUES (2)"
                    )
                may_end.set()
                await asyncio.gather(step, return_exceptions=True)

            self.new_queue()
            assert "outside a step, while the step 'a' was running" in self.reason_of(handle)
            assert self.done() == []

    def test_a_statement_from_a_step_that_is_over_is_rejected(self):
        async def handle(job):
            is_over, branches = asyncio.Event(), []

            async def branch(db):
                await is_over.wait()
                db = await self.handle_of(job) if job.payload == "asks again" else db
                await self.value_on(db, "INSERT INTO done VALUES (1)")

            async def fail():
                branches.append(asyncio.ensure_future(branch(await self.handle_of(job))))
                raise KeyError("its own")

            with contextlib.suppress(KeyError):
                await job.step("a", fail)
            is_over.set()
            await asyncio.gather(*branches, return_exceptions=True)
            if job.payload == "fails":
                raise KeyError("its own")

        self.new_queue(retry_limit=0)
        self.push("asks again", "keeps", "fails")
        self.work_off(self.handled_by(handle))
        assert self.done() == []
        reasons = self.dead(3)
        assert "from the step 'a', which is over" in reasons['"asks again"']
        assert "from the step 'a', which is over" in reasons['"keeps"']
        assert reasons['"fails"'].startswith("KeyError")  # So it could have been retried.

    def test_the_branches_of_a_step_belong_to_it(self):
        async def handle(job):
            await job.step("a", lambda: asyncio.create_task(self.write(job, 1)))
            await self.write(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked")) == ([1, 2], (1,))


class Rules(Each):
    """What does not depend on the library."""

    async def own_block(self, job):
        return (await self.db(job)).transaction()

    def test_a_step_returns_what_was_stored(self):
        results = []

        async def handle(job):
            results.append(await self.do(job.step("ü'\\", lambda: {1: (2.5, "\0é'\\😀")})))
            if job.attempt == 1:
                raise ValueError

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert results == [{"1": [2.5, "\0é'\\😀"]}] * 2

    def test_a_result_is_stored_whole_or_the_job_is_rejected(self):
        for result, reason in (
            (datetime.date(2030, 1, 1), "the result of the step 'bad' is not JSON"),
            ("x" * 2**20, "has 1048578 bytes, and the limit is 1048576"),
        ):

            async def handle(job, result=result):
                assert len(await self.do(job.step("fits", lambda: "x" * (2**20 - 2)))) == 2**20 - 2

                async def write():
                    await self.write(job, 1)
                    return result

                with contextlib.suppress(Exception):
                    await self.step(job, "bad", write)

            self.new_queue()
            assert reason in self.reason_of(handle)
            assert self.done() == []

    def test_misuses_reject_the_job_whatever_it_catches(self):
        async def twice(job):
            await self.write_step(job, 1)
            await self.write_step(job, 1)

        async def nested(job):
            async def outer():
                await self.write(job, 2)
                with contextlib.suppress(Exception):
                    await self.write_step(job, 3)

            await self.step(job, "outer", outer)

        async def long_name(job):
            await self.do(job.sleep("é" * 101, "1 s"))

        async def half_a_character(job):
            await self.do(job.step("\ud800", lambda: None))

        for misuse, reason, rows in (
            (half_a_character, "1 to 200 bytes", []),
            (twice, "the step 'row 1' came twice", [1]),
            (nested, "the step 'row 3' began inside or beside the step 'outer'", []),
            (long_name, "1 to 200 bytes", []),
        ):

            async def handle(job, misuse=misuse):
                with contextlib.suppress(Exception):
                    await misuse(job)

            self.new_queue()
            assert reason in self.reason_of(handle)
            assert self.done() == rows

    def test_a_timeout_is_the_result_even_if_the_event_comes_later(self):
        answers = []

        async def handle(job):
            answers.append(await self.do(job.wait_for("approved", "50 ms")))
            if job.attempt == 1:
                answers.append(job_send(_db, self.queue, job.message_id, "approved"))
                raise ValueError

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert answers == [None, "late", None]

    def test_an_event_is_kept_whenever_it_comes_and_the_first_wins(self):
        answers = []

        async def handle(job):
            early = await self.do(job.wait_for("early"))
            try:
                answers.extend([early, await self.do(job.wait_for("while unwinding"))])
            except Suspension:
                job_send(_db, self.queue, job.message_id, "while unwinding")
                raise

        job_id = self.push_one()
        sent = [job_send(_db, self.queue, job_id, "early", n) for n in (0, 2)]
        self.work_off(self.handled_by(handle))
        assert (sent, answers) == (["sent", "duplicate"], [0, True])

    def test_a_job_whose_lease_ends_between_steps_goes_on(self):
        async def handle(job):
            await self.write_step(job, 1)
            if job.attempt == 1:
                sql("SELECT qlog.queue_nack(%s)", job.lease_id)
            await self.write_step(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked")) == ([1, 2], (1,))

    def test_a_conflict_in_a_step_costs_no_attempt(self):
        calls = []

        async def handle(job):
            async def conflict():
                await self.write(job, 2)
                if len(calls) == 1:
                    await self.value(job, "DO $$ BEGIN RAISE serialization_failure; END $$")

            calls.append(job.attempt)
            await self.write_step(job, 1)
            await self.step(job, "conflict", conflict)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (calls, self.done()) == ([1, 1], [1, 2])

    def test_a_held_job_is_put_off_with_one_warning(self):
        def load(journal):
            journal._ask("DO $$ BEGIN RAISE SQLSTATE 'QL004' USING HINT = 'Finish it.'; END $$")

        async def handle(job):
            await self.write_step(job, 1)

        self.push(1, 2)
        with mock.patch.object(Journal, "load", load), self.running(self.handled_by(handle)):
            until(lambda: self.stat("delayed") == (2,))
        assert (self.done(), self.stat("nacked"), self.logged().count("Finish it.")) == (
            [],
            (0,),
            1,
        )

    def test_a_stop_ends_the_job_at_its_next_step(self):
        async def handle(job):
            await self.write_step(job, 1)
            runner.stop()
            await self.write_step(job, 2)

        self.push(1)
        runner = self.handled_by(handle)
        self.run_runner(runner)
        assert (self.done(), self.stat("ready, nacked")) == ([1], (1, 0))
        self.work_off(self.handled_by(handle))
        assert self.done() == [1, 2]

    def test_a_redrive_resumes_and_a_restart_begins_afresh(self):
        async def handle(job):
            await self.write_step(job, 1)
            raise qlog_pg.Reject("no")

        job_id = self.push_one()
        assert job_restart(_db, self.queue, job_id) is False
        self.work_off(self.handled_by(handle))
        (step,) = job_steps(_db, self.queue, job_id)
        assert (step.kind, step.name, step.state, step.result) == ("step", "row 1", "done", 1)
        sql("SELECT qlog.queue_redrive(%s)", self.queue)
        self.work_off(self.handled_by(handle))
        assert self.done() == [1]
        assert job_restart(_db, self.queue, job_id) is True
        self.work_off(self.handled_by(handle))
        assert self.done() == [1, 1]

    def test_the_time_limit_counts_anew_after_each_step(self):
        deadlines = []

        async def handle(job):
            for n in (1, 2):
                deadlines.append(job._call.deadline)
                await self.step(job, str(n), lambda: self.value(job, "SELECT 1 FROM pg_sleep(0.1)"))

        self.push(1)
        self.work_off(self.handled_by(handle, timeout="1 min"))
        assert deadlines[1] >= deadlines[0] + 0.1

    def test_a_step_gives_its_connection_back_for_good(self):
        kept = []

        async def handle(job):
            async def keep():
                kept.append(await self.db(job))

            await self.step(job, "keep", keep)
            if job.payload == 1:  # The other job needs the pool's only connection.
                await self.block()
                with pytest.raises(psycopg.ProgrammingError, match="ask for job.db again"):
                    await self.value_on(kept[0], "INSERT INTO done VALUES (1)")
            else:
                await self.write(job, 2)
                self.go.set()

        self.push(1)
        with self.running(self.handled_by(handle, concurrency=2, runner={"pool_size": 1})) as end:
            until(lambda: kept)
            self.push(2)
            self.until_empty(end)
        assert (self.done(), self.stat("acked, nacked")) == ([2], (2, 0))

    def test_a_sleeping_job_keeps_its_place_in_its_key(self):
        order = []

        async def handle(job):
            if job.payload == 2:
                soon = datetime.datetime.now().astimezone() + datetime.timedelta(seconds=0.2)
                await self.do(job.sleep("nap", soon))
            order.append(job.payload)

        self.new_queue(ordered=True)
        self.push(1, 2, 3, partitions=["a", "a", "a"])
        self.work_off(self.handled_by(handle))
        assert (order, self.stat("acked, nacked")) == ([1, 2, 3], (3, 0))

    def test_a_batch_has_no_steps(self):
        async def handle(batch):
            await self.do(batch.jobs[0].step("a", lambda: None))

        self.push(1)
        self.work_off(self.handled_by(handle, batch=5))
        assert "a batch handler cannot have steps" in self.dead(1)["1"]

    def test_drain_skips_sleeps_and_gives_events(self):
        async def handle(job):
            await self.do(job.sleep("long", "1 day"))
            assert await self.do(job.wait_for("not given", "1 day")) is None
            await self.write_step(job, await self.do(job.wait_for("given")))
            if job.payload == 2:
                await self.do(job.wait_for("never"))

        self.push(1, 2)
        drained = self.handled_by(handle).drain(skip_waits=True, events={"given": 4})
        if drained is not None:
            asyncio.run(drained)
        assert (self.done(), self.stat("acked, nacked, delayed")) == ([4, 4], (1, 0, 1))

    def test_drain_goes_on_with_a_job_whose_wait_has_met_its_sender(self):
        runs = []

        async def handle(job):
            runs.append(job.message_id)
            if len(runs) == 2:
                sender.commit()
            await self.write(job, await self.do(job.wait_for("late")))

        with psycopg.connect() as sender:
            job_send(sender, self.queue, self.push_one(), "late", 7)
            drained = self.handled_by(handle).drain(skip_waits=True)
            if drained is not None:
                asyncio.run(drained)
        assert self.done() == [7]

    def test_drain_leaves_the_jobs_behind_an_endless_wait(self):
        async def handle(job):
            if job.payload == 1:
                await self.do(job.wait_for("never"))
            await self.write(job, job.payload)

        for options, key, done in (
            ({}, "a", [3, 4]),
            ({"ordered": True}, "", [3, 4]),
            ({}, "", [2, 3, 4]),
            ({"partition_concurrency": 1}, "a", [2, 3, 4]),
        ):
            self.new_queue(**options)
            self.push(1, 2, 3, 4, partitions=[key, key, "b", "b"])
            drained = self.handled_by(handle).drain(timeout="10 s", skip_waits=True)
            if drained is not None:
                asyncio.run(drained)
            assert (self.done(), self.stat("delayed")) == (done, (1,))


class TestDb(Rules, libraries.Db):
    def connect(self):
        return psycopg.connect(autocommit=True)

    def test_a_step_beside_another_is_refused(self):
        def handle(job):
            def beside():
                with contextlib.suppress(Exception):
                    job.step("b", lambda: None)

            thread = threading.Thread(target=beside)
            job.step("a", lambda: thread.start() or thread.join())

        self.adapt = lambda function: function
        assert "beside the step 'a'" in self.reason_of(handle)

    def test_a_step_may_use_threads(self):
        def handle(job):
            thread = threading.Thread(target=lambda: job.db.execute("INSERT INTO done VALUES (1)"))
            job.step("a", lambda: thread.start() or thread.join())

        self.adapt = lambda function: function
        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked")) == ([1], (1,))

    def test_an_event_cannot_be_none(self):
        job_id = self.push_one()
        with pytest.raises(psycopg.DataError, match="null"):
            job_send(_db, self.queue, job_id, "a", None)
        job_send(_db, self.queue, job_id, "a")
        job_send(_db, self.queue, job_id, "b", False)
        assert [step.result for step in job_steps(_db, self.queue, job_id)] == [True, False]

    def test_a_limit_of_the_server_rejects_the_job(self):
        async def handle(job):
            with contextlib.suppress(Exception):
                job.wait_for("one too many")

        job_id = self.push_one()
        send = "SELECT qlog.job_send(%s, %s, n::text) FROM generate_series(1, 1000) AS n"
        sql(send, self.queue, job_id)
        self.work_off(self.handled_by(handle))
        assert "1000" in self.dead(1)["1"].replace(",", "")
        assert self.stat("nacked") == (0,)

    def test_an_event_commits_with_its_transaction(self):
        job_id = self.push_one()
        with self.connect() as db, db.transaction(force_rollback=True):
            assert job_send(db, self.queue, job_id, "approved") == "sent"
        assert job_steps(_db, self.queue, job_id) == []


class TestAsyncDb(AsyncRehearsal, Branches, Rules, libraries.AsyncDb):
    def connect(self):
        return psycopg.AsyncConnection.connect(autocommit=True)

    def test_a_step_beside_another_is_refused(self):
        async def handle(job):
            steps = [self.write_step(job, 1), self.write_step(job, 2)]
            await asyncio.gather(*steps, return_exceptions=True)

        assert "beside the step 'row 1'" in self.reason_of(handle)
        assert self.done() == []

    @pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
    def test_a_step_that_is_not_awaited(self):
        async def handle(job):
            job.step("forgotten", lambda: None)

        assert "did not await a step" in self.reason_of(handle)

    def test_the_functions_for_asyncio(self):
        async def ask(job_id):
            async with await self.connect() as db:
                job = (db, self.queue, job_id)
                return (
                    await qlog_pg.job_send_async(*job, "approved", [1]),
                    [(step.name, step.result) for step in await qlog_pg.job_steps_async(*job)],
                    await qlog_pg.job_restart_async(*job),
                )

        assert asyncio.run(ask(self.push_one())) == ("sent", [("approved", [1])], False)


class TestDjango(Each, libraries.Dj):
    def connect(self):
        return contextlib.nullcontext(libraries.connection)

    async def own_block(self, job):
        return transaction.atomic()

    def test_a_hook_outside_a_step_counts_as_a_write(self):
        seen = []

        async def handle(job):
            transaction.on_commit(lambda: seen.append(1))
            await self.write_step(job, 1)

        assert "wrote outside a step before the step 'row 1'" in self.reason_of(handle)
        with pytest.raises(qlog_pg.Reject, match="wrote outside a step"):
            self.rehearse(handle, 1)
        assert (seen, self.done()) == ([], [])

    def test_hooks_run_after_each_step(self):
        seen = []

        async def handle(job):
            async def write(n):
                with transaction.atomic():
                    await self.write(job, n)
                transaction.on_commit(lambda: seen.append(self.done()))
                transaction.on_commit(self.adapt(lambda: self.write(job, 9)))

            await self.step(job, "a", lambda: write(1))
            await self.step(job, "b", lambda: write(2))

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (seen, self.done()) == ([[1], [1, 2, 9]], [1, 2, 9, 9])


class Done(sqlalchemy.orm.declarative_base()):
    __tablename__ = "done"
    n = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)


class WithSession(Each):
    async def own_block(self, job):
        return (await self.handle_of(job)).begin_nested()

    def test_models_and_the_session_last_from_step_to_step(self):
        async def handle(job):
            row, sessions = Done(n=1), []

            async def add():
                sessions.append(await self.handle_of(job))
                sessions[0].add(row)

            await self.step(job, "add", add)
            await self.do(job.step("change", lambda: setattr(row, "n", 2)))
            await self.do(job.step("another", lambda: sessions[0].add(Done(n=3))))

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert (self.done(), self.stat("acked, nacked")) == ([2, 3], (1, 0))

    def test_listeners_run_after_each_step(self):
        seen = []

        async def handle(job):
            session = await self.handle_of(job)
            target = getattr(session, "sync_session", session)
            sqlalchemy.event.listen(target, "after_commit", lambda _: seen.append(self.done()))
            await self.write_step(job, 1)
            await self.write_step(job, 2)

        self.push(1)
        self.work_off(self.handled_by(handle))
        assert seen == [[1], [1, 2]]


class TestSession(WithSession, libraries.Session):
    def connect(self):
        return self.engine.connect()


class TestAsyncSession(AsyncRehearsal, Branches, WithSession, libraries.AsyncSession):
    async def connect(self):
        return self.engine.connect()
