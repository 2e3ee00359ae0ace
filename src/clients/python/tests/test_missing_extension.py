"""Jobs that need qlog_jobs while it is missing or outdated, in a queue without retries."""

import asyncio
import os

import libraries
import psycopg
from qlog_pg import flow_open_async, job_send_async
from support import SCHEMA, until


def install(version):
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=os.environ["PGDATABASE"]) as admin:
        admin.execute("DROP EXTENSION IF EXISTS qlog_jobs")
        if version:
            admin.execute(f"CREATE EXTENSION qlog_jobs VERSION '{version}' SCHEMA {SCHEMA}")


class Each:
    def assert_waits(self, version, uses, **options):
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
        self.addCleanup(install, None)
        install(version)
        self.new_queue(retry_limit=0)
        self.push(*range(len(uses)))
        with self.running(self.handled_by(handle, **options)):
            until(are_all_put_off)
        assert "EXTENSION qlog_jobs" in self.logged()

        install(None)
        libraries.install_jobs()
        draining = self.handled_by(handle, **options).drain()  # This skips the delay.
        if draining is not None:
            asyncio.run(draining)
        assert (attempts, self.done()) == ({1}, [1] * len(uses))

    def test_sleeps_waits_and_steps_with_retries(self):
        uses = [
            lambda job: job.sleep("a", "0 s"),
            lambda job: job.wait_for("a", timeout="0 s"),
            lambda job: job.wait_for_any(["a"], timeout="0 s"),
            lambda job: job.step("a", lambda: None, retries=0),
        ]
        for version in None, "1.3":
            self.assert_waits(version, uses)

    def test_a_step_of_a_handler_with_step_retries(self):
        self.assert_waits(None, [lambda job: job.step("a", lambda: None)], step_retries=0)

    def test_a_step_of_a_handler_with_outcomes(self):
        """Django's tasks have such a handler."""
        self.assert_waits("1.3", [lambda job: job.step("a", lambda: None)], outcomes=True)


class TestDb(Each, libraries.Db):
    pass


class TestAsyncDb(Each, libraries.AsyncDb):
    def test_events_and_flows(self):
        async def send(job):
            await job_send_async(await job.db(), job.queue, job.message_id, "a")

        async def open_flow(job):
            await flow_open_async(await job.db(), follow_ups, None, on_failure="stop")

        follow_ups = self.queue
        for version in None, "1.3":
            self.assert_waits(version, [send, open_flow])


class TestDjango(Each, libraries.Dj):
    pass
