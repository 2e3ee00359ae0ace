"""One test for Runner and AsyncRunner.

Handlers are written with await, and pass what may be awaitable through self.do.
"""

import asyncio
import contextlib
import inspect
import json
import logging.handlers
import threading
from concurrent.futures import ThreadPoolExecutor

import qlog_pg
from qlog_pg import AsyncRunner, Handler, Runner
from support import PATIENCE, QueueTest, sql, until

INSERT = "INSERT INTO done VALUES (%s)"


class RunnerTest(QueueTest):
    def setUp(self):
        super().setUp()
        self.log = logging.handlers.BufferingHandler(100000)
        qlog_pg.log.handlers = [self.log]
        self.go = threading.Event()
        self.addCleanup(self.go.set)

    def logged(self):
        return "\n".join(record.getMessage() for record in self.log.buffer)

    def push(self, *payloads, partitions=None):
        sql(
            "SELECT qlog.queue_push_batch(%s, %s::text[], %s::text[])",
            self.queue,
            [json.dumps(payload) for payload in payloads],
            partitions,
        )

    def dead(self, count):
        """Wait for so many dead letters, and return their reasons by payload."""
        until(lambda: self.stat("dead")[0] >= count)
        return dict(
            sql(
                "SELECT payload::text, reason FROM qlog.qlog_dead_letters WHERE queue = %s",
                self.queue,
            )
        )

    def runner(self, function, conninfo="", batch=None, payload=None, **options):
        return self.kind(
            conninfo,
            {self.queue: Handler(self.adapt(function), batch=batch, payload=payload)},
            **options,
        )

    @contextlib.contextmanager
    def running(self, runner):
        with ThreadPoolExecutor() as threads:
            end = threads.submit(self.run_runner, runner)
            try:
                yield end
            except BaseException:
                self.go.set()
                raise
            finally:
                runner.stop()
            end.result()

    def until_empty(self, end):
        until(lambda: self.stat("ready + blocked + leased + delayed") == (0,) or end.done())

    def work_off(self, runner):
        with self.running(runner) as end:
            self.until_empty(end)

    async def do(self, result):
        return await result if inspect.isawaitable(result) else result

    async def execute(self, job, statement, *values):
        return await self.do((await self.db(job)).execute(statement, values or None))


class Threads:
    kind = Runner

    def run_runner(self, runner):
        runner.run()

    def adapt(self, handler):
        def handle(*arguments):
            try:
                handler(*arguments).send(None)
            except StopIteration as end:
                return end.value

        return handle

    async def db(self, job):
        return job.db

    async def block(self):
        self.go.wait(PATIENCE)


class Tasks:
    kind = AsyncRunner

    def run_runner(self, runner):
        asyncio.run(runner.run())

    def adapt(self, handler):
        return handler

    async def db(self, job):
        return await job.db()

    async def block(self):
        while not self.go.is_set():
            await asyncio.sleep(0.01)
