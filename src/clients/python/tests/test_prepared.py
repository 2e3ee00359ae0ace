"""The runner's prepared pops, and prepare=True on job.db."""

import contextlib
import os
import select
import socket
import threading

import flavors
import psycopg
import pytest
import qlog_pg
from flavors import INSERT, RunnerTest
from qlog_pg import Handler
from support import install_jobs, sql, until

IS_DIRECT = os.environ["PGDATABASE"] != "pooled"
direct_only = pytest.mark.skipif(not IS_DIRECT, reason="nothing is prepared behind a pooler")

PREPARED = "SELECT count(*) FROM pg_prepared_statements"
EVERYTHING = "SELECT * FROM migrated WHERE id = %s"
ADD_COLUMN = "ALTER TABLE migrated ADD note text"
READY_AND_IDLE = b"Z\0\0\0\5I"
LEAKS_FAILED_STATEMENTS = tuple(map(int, psycopg.__version__.split(".")[:3])) < (3, 3, 10)


def setup_module():
    install_jobs()


class Proxy:
    """Passes the server's pid on, so that it looks like a direct connection. It resets sessions."""

    def __init__(self, test):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.conninfo = f"host=127.0.0.1 port={self.listener.getsockname()[1]}"
        self.requests = []
        self.resets = 0  # If this rises, each session gets a DISCARD ALL when it is next idle.
        threading.Thread(target=self.accept, daemon=True).start()
        test.addCleanup(self.listener.close)

    def count(self, text):
        return sum(text in request for request in self.requests)

    def accept(self):
        with contextlib.suppress(OSError):
            while near := self.listener.accept()[0]:
                threading.Thread(target=self.serve, args=[near], daemon=True).start()

    def serve(self, near):
        resets, is_idle = self.resets, False
        with near, socket.socket(socket.AF_UNIX) as far, contextlib.suppress(OSError):
            far.connect(f"{os.environ['PGHOST']}/.s.PGSQL.{os.environ['PGPORT']}")
            while data := (end := select.select([near, far], [], [])[0][0]).recv(65536):
                if end is near:
                    self.requests.append(data)
                if end is near and is_idle and resets != self.resets:
                    resets, reply = self.resets, b""
                    far.sendall(b"Q\0\0\0\x10DISCARD ALL\0")
                    while not reply.endswith(READY_AND_IDLE):
                        reply += far.recv(65536) or READY_AND_IDLE
                is_idle = end is far and data.endswith(READY_AND_IDLE)
                (far if end is near else near).sendall(data)


class Each:
    def setUp(self):
        super().setUp()
        sql("DROP TABLE IF EXISTS migrated")
        sql("CREATE TABLE migrated AS SELECT 1 AS id")

    async def prepared(self, job, statement, *values):
        return await self.do((await self.db(job)).execute(statement, values, prepare=True))

    async def value(self, job, statement):
        return (await self.do((await self.execute(job, statement)).fetchone()))[0]

    async def write(self, job):
        await self.execute(job, INSERT, job.payload)

    def one_by_one(self, handle, conninfo=""):
        return self.runner(handle, conninfo, concurrency=1)

    def test_pops_in_any_order_of_the_queues_share_a_statement(self):
        queues = []
        for _ in range(4):
            self.new_queue()
            self.push(1, 2, 3, 4, 5)
            queues.append(self.queue)
        proxy = Proxy(self)
        handlers = dict.fromkeys(queues, Handler(self.adapt(self.write)))
        with self.running(self.kind(proxy.conninfo, handlers, concurrency=1)):
            until(lambda: len(self.done()) == 20)
        assert self.done() == sorted([1, 2, 3, 4, 5] * 4)
        texts = {request for request in proxy.requests if b"queue_pop" in request}
        if IS_DIRECT:
            assert texts and not any(self.queue.encode() in text for text in texts)
            assert proxy.count(b"queue_pop") == len(texts)  # Each has its connection's token.
        else:
            assert not proxy.count(b"$1")

    @direct_only
    def test_a_wait_follows_the_pop_of_a_single_job(self):
        """A slow pop makes the runner look once more, so not each job need show this."""
        proxy = Proxy(self)

        def is_waiting():
            return sql("""SELECT 1 FROM pg_stat_activity
                WHERE query ~ 'CALL .*queue_wait' AND pid <> pg_backend_pid() AND state = 'active'
                  AND query_start < now() - interval '100 ms'""")

        def pops_for_a_job():
            until(is_waiting)
            proxy.requests.clear()
            self.push(1)
            self.until_empty(end)
            until(is_waiting)
            return proxy.count(f'{{"{self.queue}"}}'.encode())

        with self.running(self.runner(self.write, proxy.conninfo, concurrency=4)) as end:
            assert any(pops_for_a_job() == 1 for _ in range(50))

    @direct_only
    def test_the_runner_outlives_a_reset_of_its_sessions(self):
        async def handle(job):
            await self.prepared(job, INSERT, job.payload)

        proxy = Proxy(self)
        with self.running(self.one_by_one(handle, proxy.conninfo)) as end:
            for number in 1, 2:
                self.push(number)
                self.until_empty(end)
                proxy.resets += 1
            self.push(3)
            self.until_empty(end)
        assert (self.done(), self.stat("nacked, dead")) == ([1, 2, 3], (0, 0))

    def test_only_a_request_prepares_a_statement(self):
        counts = []

        async def handle(job):
            db = await self.db(job)
            await self.prepared(job, INSERT, job.payload)
            await self.do(db.cursor().executemany("SELECT %s", [[1], [2]]))
            counts.append(await self.value(job, PREPARED))

        self.push(*range(1, 9))
        self.work_off(self.one_by_one(handle))
        assert (self.done(), counts) == ([*range(1, 9)], [int(IS_DIRECT)] * 8)

    def test_a_push_may_ask_too(self):
        push = qlog_pg.push_async if self.kind is qlog_pg.AsyncRunner else qlog_pg.push
        counts = []

        async def handle(job):
            if job.payload == 1:
                await self.do(push(await self.db(job), self.queue, 2, prepare=True))
                counts.append(await self.value(job, f"{PREPARED} WHERE statement ~ 'queue_push'"))

        self.push(1)
        self.work_off(self.one_by_one(handle))
        assert (self.stat("acked"), counts) == ((2,), [int(IS_DIRECT)])

    def assert_migration_costs_nothing(self, handle, migration):
        self.new_queue(retry_limit=0)
        self.push(1)
        with self.running(self.one_by_one(handle)) as end:
            self.until_empty(end)
            sql(migration)
            self.push(2, 3)
            self.until_empty(end)
        assert (self.done(), self.stat("acked, dead")) == ([1, 2, 3], (3, 0))
        assert self.logged().count("will be delivered again") == IS_DIRECT

    async def read_and_write(self, job):
        await self.prepared(job, EVERYTHING, "1")
        await self.write(job)

    def test_a_new_column_costs_no_attempt(self):
        self.assert_migration_costs_nothing(self.read_and_write, ADD_COLUMN)

    def test_a_new_type_of_a_parameter_costs_no_attempt(self):
        migration = "ALTER TABLE migrated ALTER id TYPE text"
        self.assert_migration_costs_nothing(self.read_and_write, migration)

    def test_a_caught_error_costs_no_attempt(self):
        async def handle(job):
            with contextlib.suppress(psycopg.Error):
                await self.read_and_write(job)

        self.assert_migration_costs_nothing(handle, ADD_COLUMN)

    def test_a_step_loses_no_try(self):
        async def handle(job):
            await self.do(job.step("a", self.adapt(lambda: self.read_and_write(job)), retries=0))

        self.assert_migration_costs_nothing(handle, ADD_COLUMN)

    def test_a_statement_that_is_wrong_on_a_new_connection_too_costs_its_attempt(self):
        self.new_queue(retry_limit=0)
        self.push(1)
        with self.running(self.one_by_one(self.read_and_write)) as end:
            self.until_empty(end)
            sql("ALTER TABLE migrated RENAME id TO number")
            self.push(2)
            assert 'column "id" does not exist' in self.dead(1)["2"]
        assert self.logged().count("will be delivered again") == IS_DIRECT

    @direct_only
    def test_a_job_that_makes_its_own_statement_stale_dies(self):
        """The statement is of an earlier step, so only the limit of such runs ends the job."""

        async def migrate(job):
            # psycopg would discard its prepared statements if it saw the ALTER.
            await self.execute(job, f"DO $$ BEGIN {ADD_COLUMN}; END $$")
            await self.prepared(job, EVERYTHING, "1")

        async def handle(job):
            await self.prepared(job, EVERYTHING, "1")
            await self.do(job.step("a", self.adapt(lambda: migrate(job))))

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.one_by_one(handle))
        assert "cached plan must not change result type" in self.dead(1)["1"]
        assert self.logged().count("will be delivered again") == 10

    @direct_only
    def test_failed_statements_do_not_pile_up(self):
        counts = []

        async def handle(job):
            counts.append(await self.value(job, PREPARED))
            await self.execute(job, "SAVEPOINT before")
            for _ in range(job.payload):
                with pytest.raises(psycopg.errors.DivisionByZero):
                    await self.prepared(job, "SELECT 1 / %s", 0)
                await self.execute(job, "ROLLBACK TO before")

        self.push(99, 1, 0)
        self.work_off(self.one_by_one(handle))
        assert counts == [0, 99 if LEAKS_FAILED_STATEMENTS else 0, 0]


class TestThreads(Each, flavors.Threads, RunnerTest):
    pass


class TestTasks(Each, flavors.Tasks, RunnerTest):
    pass
