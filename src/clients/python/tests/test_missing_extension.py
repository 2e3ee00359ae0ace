"""Jobs that need qlog_jobs while it is missing, in a queue without retries."""

import asyncio
import os

import libraries
import psycopg
from qlog_pg import flow_open_async, job_send_async
from support import until


def drop_jobs():
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=os.environ["PGDATABASE"]) as admin:
        admin.execute("DROP EXTENSION IF EXISTS qlog_jobs")


class Each:
    def assert_waits(self, uses, **options):
        """Each job is put off until the extension is there, and then succeeds in attempt 1."""

        async def handle(job):
            attempts.add(job.attempt)
            await self.do(uses[job.payload](job))
            await self.write(job, 1)

        def are_all_put_off():
            assert self.stat("dead") == (0,)
            return self.stat("delayed") == (len(uses),)

        attempts = set()
        self.addCleanup(libraries.install_jobs)
        self.addCleanup(drop_jobs)
        drop_jobs()
        self.new_queue(retry_limit=0)
        self.push(*range(len(uses)))
        with self.running(self.handled_by(handle, **options)):
            until(are_all_put_off)
        assert "EXTENSION qlog_jobs" in self.logged()

        libraries.install_jobs()
        draining = self.handled_by(handle, **options).drain(
            skip_waits=True
        )  # This skips the delay.
        if draining is not None:
            asyncio.run(draining)
        assert (attempts, self.done()) == ({1}, [1] * len(uses))

    def test_steps_sleeps_and_waits(self):
        uses = [
            lambda job: job.step("a", lambda: None),
            lambda job: job.sleep("a", "0 s"),
            lambda job: job.wait_for("a", timeout="0 s"),
            lambda job: job.wait_for_any(["a"], timeout="0 s"),
            lambda job: job.step("a", lambda: None, retries=0),
        ]
        self.assert_waits(uses)

    def test_a_step_of_a_handler_with_step_retries(self):
        self.assert_waits([lambda job: job.step("a", lambda: None)], step_retries=0)


class TestDb(Each, libraries.Db):
    pass


class TestAsyncDb(Each, libraries.AsyncDb):
    def test_events_and_flows(self):
        async def send(job):
            await job_send_async(await job.db(), job.queue, job.message_id, "a")

        async def open_flow(job):
            await flow_open_async(await job.db(), follow_ups, None, on_failure="stop")

        follow_ups = self.queue
        self.assert_waits([send, open_flow])


class TestDjango(Each, libraries.Dj):
    pass
