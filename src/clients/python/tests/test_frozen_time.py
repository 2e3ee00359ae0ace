"""The helpers for an application's tests, while such a test has frozen the time."""

import asyncio
import importlib.util

import flavors
from flavors import INSERT, RunnerTest
from qlog_pg import Runner, Snooze


class Frozen:
    def libraries(self):
        """Yield a context manager that freezes the time, from each library that is installed."""
        if importlib.util.find_spec("freezegun"):
            yield importlib.import_module("freezegun").freeze_time("2020-01-01")
        if importlib.util.find_spec("time_machine"):
            yield importlib.import_module("time_machine").travel("2020-01-01", tick=False)

    def setUp(self):
        super().setUp()
        if not list(self.libraries()):
            self.skipTest("needs freezegun or time-machine")

    def drain(self, runner, timeout):
        runner.drain(timeout, skip_waits=True) if self.kind is Runner else asyncio.run(
            runner.drain(timeout, skip_waits=True)
        )

    def test_drain_ends_when_all_is_done(self):
        async def handle(job):
            if job.payload % 2:  # Its transaction waits for the ack of the job before it.
                await self.execute(job, INSERT, job.payload)
            if job.payload == 5 and job.attempt == 1:
                raise ValueError

        for frozen in self.libraries():
            self.new_queue()
            self.push(*range(40), partitions=["a"] * 40)
            with frozen:
                self.drain(self.runner(handle), None)
            self.assertEqual(self.done(), list(range(1, 40, 2)))

    def test_drain_ends_at_its_timeout(self):
        async def handle(job):
            raise Snooze("1 h")

        self.push(1)
        for frozen in self.libraries():
            with frozen:
                self.assertRaises(TimeoutError, self.drain, self.runner(handle), "300 ms")


class Threads(Frozen, flavors.Threads, RunnerTest):
    pass


class Tasks(Frozen, flavors.Tasks, RunnerTest):
    pass
