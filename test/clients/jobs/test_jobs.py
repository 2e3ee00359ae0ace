"""Outcomes, status and flows in the Python package. SUPERUSER names a role that may create the extension."""

import asyncio
import contextlib
import logging
import os
import threading
import time
import unittest
import uuid

import psycopg
import psycopg2

import qlog_pg as qlog
from qlog_pg import AsyncRunner, Handler, Runner

LONG = "3 min"
ODD = {"text": "'\"\\{,} \0 é 😀 %s :a qlog.x NULL", "n": 2 ** 63 - 1}
db, admin = psycopg.connect(autocommit=True), psycopg.connect(user=os.environ["SUPERUSER"], autocommit=True)
logging.disable()


def value(sql):
    return db.execute(sql).fetchone()[0]


def until(condition):
    deadline = time.monotonic() + 180
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


@contextlib.contextmanager
def running(handlers):
    runner = Runner("options=-cqlog.require_ack=on", handlers)
    thread = threading.Thread(target=runner.run)
    thread.start()
    try:
        yield
    finally:
        runner.stop()
        thread.join()


class Jobs(unittest.TestCase):
    def setUp(self):
        admin.execute('CREATE EXTENSION IF NOT EXISTS qlog_jobs SCHEMA "Some jobs"')
        db.execute("SELECT qlog.queue_drop(queue) FROM qlog.qlog_queues; DELETE FROM done")
        db.execute("SELECT qlog.queue_create('q'), qlog.queue_create('after')")

    def test_results(self):
        results = [ODD, None, "x" * (2 ** 20 - 2), "x" * 2 ** 20, {1}, float("nan")]

        def handle(job):
            if job.payload["writes"]:
                job.db.execute("INSERT INTO done VALUES (%s)", [job.payload["n"]])
            return results[job.payload["n"]]

        for writes in False, True:
            ids = qlog.push_batch(db, "q", [{"n": n, "writes": writes} for n in range(6)], partitions=['k"é'] * 6)
            Runner("", {"q": Handler(handle, outcomes="2 h")}).drain(LONG, skip_waits=True)
            found = [qlog.job_status(db, "q", each) for each in ids]
            self.assertEqual([(each.state, each.attempt) for each in found], [("done", 1)] * 3 + [("dead", 1)] * 3)
            self.assertEqual([each.result for each in found[:3]], results[:3])
            self.assertLess(found[0].started_at, found[0].finished_at)
            self.assertIn("1048578 bytes, and the limit is 1048576", found[3].error)
            self.assertRegex(found[4].error, "not JSON.*set")
        self.assertEqual(value("SELECT array_agg(n ORDER BY n) FROM done"), [0, 1, 2])
        self.assertEqual(value("""SELECT count(*) FROM "Some jobs".job_outcomes WHERE partition = 'k"é' AND expires_at - finished_at = '2 h'"""), 6)

    def test_reordered_batch(self):
        def handle(batch):
            batch.jobs.reverse()
            return [job.payload for job in batch.jobs]

        ids = qlog.push_batch(db, "q", [3, 1, 2])
        Runner("", {"q": Handler(handle, batch=9, outcomes=True)}).drain(LONG, skip_waits=True)
        self.assertEqual([qlog.job_status(db, "q", each).result for each in ids], [3, 1, 2])

    def test_returned_reject(self):
        job_id = qlog.push(db, "q", 1)
        Runner("", {"q": lambda job: qlog.Reject("no")}).drain(LONG, skip_waits=True)
        self.assertEqual(qlog.job_status(db, "q", job_id).state, "dead")

    def test_batch_of_a_group(self):
        db.execute("SELECT qlog.queue_subscribe('q', 'g')")
        ids = qlog.push_batch(db, "q", [1, 2, 0])
        Runner("", {"q": Handler(lambda batch: [-job.payload for job in batch.jobs if job.payload], batch=9, outcomes=True)}, group="g").drain(LONG)
        found = [qlog.job_status(db, "q", each, group="g") for each in ids]
        self.assertEqual([each.result or each.state for each in found], [-1, -2, "dead"])
        self.assertEqual(qlog.job_status(db, "q", ids[0]).state, "ready")

    def test_progress_and_wait(self):
        go_on = threading.Event()

        def handle(job):
            job.db.execute("INSERT INTO done VALUES (1)")
            job.progress(ODD)
            return go_on.wait(180)

        job = qlog.push(db, "q", 1)
        with running({"q": Handler(handle, outcomes=True)}):
            until(lambda: qlog.job_status(db, "q", job).progress == ODD)
            self.assertEqual((qlog.job_wait(db, "q", job, timeout="20 ms").state, value("SELECT count(*) FROM done")), ("running", 0))
            with self.assertRaisesRegex(RuntimeError, "transaction"), db.transaction():
                qlog.job_wait(db, "q", job)
            go_on.set()
            self.assertIs(qlog.job_wait(db, "q", job, timeout=LONG).result, True)
        self.assertEqual(qlog.job_wait(db, "q", uuid.uuid4()).state, "unknown")

    def test_progress_of_failed_jobs(self):
        snoozed = set()

        def handle(job):
            if job.payload == "snoozes" and job.message_id not in snoozed:
                snoozed.add(job.message_id)
                job.progress(90)
                until(lambda: qlog.job_status(db, "q", job.message_id).progress == 90)
                raise qlog.Snooze("1 ms")
            if job.payload == "reports":
                job.progress(job.attempt)
            raise qlog.Reject("no") if job.payload == "snoozes" else ValueError

        db.execute("""SELECT qlog.queue_set('q', 'retry_limit', '1')""")
        jobs = [qlog.push(db, "q", each) for each in ("reports", "snoozes")]
        with running({"q": handle}):
            until(lambda: all(qlog.job_status(db, "q", job).state == "dead" for job in jobs))
        self.assertEqual([qlog.job_status(db, "q", job).progress for job in jobs], [2, None])

    def test_flow_with_asyncio(self):
        async def member(job):
            if job.payload == 1:
                await qlog.push_async(await job.db(), "q", 3, flow=job.flow_id)
            return 6 // job.payload

        async def after(job):
            return [job.payload, *(each.result or each.state for each in await qlog.flow_members_async(await job.db(), job.flow_id))]

        async def main():
            async with await psycopg.AsyncConnection.connect(autocommit=True) as own:
                async with own.transaction():
                    flow = await qlog.flow_open_async(own, "after", "sum", on_failure="continue", keep="1 h")
                    await qlog.push_batch_async(own, "q", [0, 1, 2], flow=flow)
                await AsyncRunner("", {"q": Handler(member, outcomes=True), "after": Handler(after, outcomes=True)}).drain(LONG, skip_waits=True)
                return await qlog.job_wait_async(own, "after", value('SELECT follow_up_id FROM "Some jobs".job_flows'))

        self.assertEqual(asyncio.run(main()).result, ["sum", "dead", 6, 3, 2])

    def test_cancel_with_psycopg2(self):
        with contextlib.closing(psycopg2.connect("")) as own:
            flow = qlog.flow_open(own, "after", None)
            qlog.push(own, "q", 1, flow=flow, delay="1 h", headers={"a": 1})
            self.assertRaisesRegex(TypeError, "JSON", qlog.push, own, "q", b"1", flow=flow)
            own.commit()
            self.assertEqual([qlog.flow_members(own, flow)[0].state, qlog.flow_cancel(own, flow), qlog.flow_cancel(own, flow)], ["delayed", True, False])

    def test_flows_that_stop(self):
        def member(job):
            raise qlog.Reject("no")

        async def wait(flow):
            async with await psycopg.AsyncConnection.connect(autocommit=True) as own:
                return await qlog.flow_wait_async(own, flow, timeout=LONG)

        def flow_with(delay=None, **options):
            with db.transaction():
                flow = qlog.flow_open(db, "after", None, **options)
                qlog.push(db, "q", 1, flow=flow, delay=delay)
            return flow

        now, headers = value("SELECT now()"), {}
        failing = flow_with(on_failure="stop", headers={"user": "%s"})
        late = [flow_with("1 h", deadline=deadline) for deadline in (now, "1 ms")]
        in_time = flow_with("1 h", deadline="1 h")
        with running({"q": member, "after": lambda job: headers.update({job.message_id: job.headers})}):
            ended = [asyncio.run(wait(failing)), *(qlog.flow_wait(db, flow, timeout=LONG) for flow in late)]
            until(lambda: len(headers) == 3)
        self.assertEqual([(each.state, each.stopped_by, headers[each.follow_up_id].get("user")) for each in ended],
                         [("finished", "failure", "%s"), ("finished", "deadline", None), ("finished", "deadline", None)])
        self.assertEqual(qlog.flow_wait(db, in_time, timeout="10 ms"), qlog.FlowStatus("open", None, None))
        self.assertEqual(qlog.flow_status(db, uuid.uuid4()).state, "unknown")
        with db.transaction():
            self.assertRaisesRegex(RuntimeError, "transaction", qlog.flow_wait, db, in_time)

    def test_a_missing_or_outdated_extension_is_named(self):
        admin.execute("""DROP EXTENSION qlog_jobs; CREATE EXTENSION qlog_jobs VERSION '1.3' SCHEMA "Some jobs" """)
        self.addCleanup(admin.execute, "DROP EXTENSION qlog_jobs")
        outdated = "if it is outdated, ALTER EXTENSION qlog_jobs UPDATE"
        self.assertRaisesRegex(RuntimeError, outdated, qlog.job_steps, db, "q", uuid.uuid4())
        with self.assertRaisesRegex(RuntimeError, outdated), db.transaction():
            qlog.flow_open(db, "q", 1, on_failure="stop")

        missing = "^the extension qlog is missing.*run: CREATE EXTENSION qlog_own_schema "
        admin.execute("CREATE DATABASE bare TEMPLATE template0")
        self.addCleanup(admin.execute, "DROP DATABASE bare WITH (FORCE)")
        for driver in psycopg, psycopg2:
            with contextlib.closing(driver.connect(dbname="bare")) as bare:
                self.assertRaisesRegex(driver.errors.UndefinedFunction, missing, qlog.push, bare, "q", 1)
                bare.rollback()
                self.assertRaisesRegex(driver.ProgrammingError, missing, qlog.queue_counts, bare, "q")

        async def push():
            async with await psycopg.AsyncConnection.connect(dbname="bare") as bare:
                await qlog.push_async(bare, "q", 1)

        self.assertRaisesRegex(psycopg.errors.UndefinedFunction, missing, asyncio.run, push())
        self.assertRaisesRegex(psycopg.ProgrammingError, missing, Runner("dbname=bare", {"q": print}).run)

    def test_a_missing_or_outdated_extension_costs_no_attempt(self):
        attempts = []

        def handle(job):
            attempts.append(job.attempt)
            if job.payload == "step":
                job.step("a", lambda: None)
            else:
                qlog.job_send(job.db, "q", job.message_id, "event")

        admin.execute("DROP EXTENSION qlog_jobs")
        with running({"q": handle}):
            for count, change in (2, "SELECT"), (4, """CREATE EXTENSION qlog_jobs VERSION '1.3' SCHEMA "Some jobs" """):
                admin.execute(change)
                qlog.push_batch(db, "q", ["step", "send"])
                until(lambda: value("SELECT count(*) FROM qlog.qlog_messages WHERE state = 'delayed'") == count)
            admin.execute("ALTER EXTENSION qlog_jobs UPDATE")
            until(lambda: value("SELECT count(*) FROM qlog.qlog_messages") == 0)
        self.assertEqual(set(attempts), {1})

    def test_without_the_extension(self):
        admin.execute("DROP EXTENSION qlog_jobs")
        seen = []
        job = qlog.push(db, "q", 1)
        self.assertRaisesRegex(ValueError, "1 second", Handler, print, outcomes="10 ms")
        self.assertRaisesRegex(RuntimeError, "CREATE EXTENSION qlog_jobs SCHEMA qlog", Runner("", {"q": Handler(seen.append, outcomes=True)}).run)
        self.assertEqual(seen, [])

        # A runner that has not asked for outcomes, and is older than the extension, still counts members.
        with running({"q": lambda job: object(), "after": lambda job: seen.append(job.flow_id)}):
            until(lambda: value("SELECT count(*) FROM qlog.qlog_messages") == 0)
            admin.execute('CREATE EXTENSION qlog_jobs SCHEMA "Some jobs"')
            with db.transaction():
                flow, job = qlog.flow_open(db, "after", None), qlog.push(db, "q", 1)
                qlog.push(db, "q", 2, flow=flow)
            until(lambda: seen == [flow])
        self.assertEqual(qlog.job_status(db, "q", job).state, "unknown")


unittest.main()
