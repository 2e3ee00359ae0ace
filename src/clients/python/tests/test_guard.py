"""The guard, the hooks and pools of ORMs, and the helpers for an application's tests."""

import asyncio
import contextlib
import dataclasses
import os
import time
import unittest.mock

import django.test
import flavors
import psycopg
import sqlalchemy.orm
import test_orms
from django.db import connection, connections, transaction
from flavors import INSERT, RunnerTest
from qlog_pg import (
    AsyncRunner,
    Django,
    Handler,
    Reject,
    Runner,
    Snooze,
    SQLAlchemy,
    assert_pushed,
    push,
)
from qlog_pg.db import own_statements
from sqlalchemy import event
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support import SCHEMA, as_admin, sql, until
from test_orms import DRIVER, Done, Row

IS_DIRECT = os.environ["PGDATABASE"] != "pooled"
needs_direct = unittest.skipUnless(IS_DIRECT, "needs a session")
PREPARING = {"prepare_threshold": 0 if IS_DIRECT else None}


class Guarded:
    """raw(job, sql) runs a statement in the job's transaction."""

    orm = None

    def test_stray_commit(self):
        async def handle(job):
            for statement in job.payload:
                await self.raw(job, statement)

        scripts = [
            [INSERT % 1, "COMMIT"],
            ["COMMIT", INSERT % 2, "COMMIT"],
            ["ROLLBACK", INSERT % 3, "COMMIT"],
        ]
        if not (
            IS_DIRECT and isinstance(self.orm, SQLAlchemy)
        ):  # There, each text is prepared, and can have only one statement.
            scripts.append([f"SELECT ''; /* ' */ end; {INSERT % 5}"])
        harmless = [
            "SAVEPOINT s",
            "ROLLBACK TO s",
            "SELECT '; COMMIT; a', E'\\'; END; b' -- ; ABORT; c",
            "DO $x$ BEGIN NULL; END; $x$",
        ]
        self.push(*scripts, [*harmless, INSERT % 4])
        self.work_off(self.runner(handle, orm=self.orm, concurrency=1))
        self.assertEqual(self.done(), [4])
        for reason in self.dead(len(scripts)).values():
            self.assertRegex(reason, r"\back(nowledg\w+)?\b")

    def test_handler_that_reschedules_its_message(self):
        async def handle(job):
            await self.raw(job, INSERT % 1)
            await self.raw(
                job,
                f"SELECT {SCHEMA}.queue_reschedule('{job.queue}', '{{{job.message_id}}}', "
                "now() + '1 h')",
            )

        self.push(1)
        with self.running(self.runner(handle, orm=self.orm)):
            until(self.done)
        self.assertEqual((self.done(), self.stat("nacked")), ([1], (0,)))

    @needs_direct
    def test_full_server(self):
        async def handle(job):
            await self.raw(job, INSERT % job.payload)
            await self.raw(job, "SELECT pg_sleep(0.05)")

        connections.close_all()
        self.addCleanup(as_admin, "ALTER ROLE app CONNECTION LIMIT -1")
        as_admin("ALTER ROLE app CONNECTION LIMIT 3")  # with that of this test
        self.push(*range(1, 7))
        self.work_off(self.runner(handle, orm=self.orm, concurrency=3))
        self.assertEqual((self.done(), self.stat("nacked")), (list(range(1, 7)), (0,)))


class Plain(Guarded):
    async def raw(self, job, statement):
        await self.execute(job, statement)

    def test_drain_twice_and_in_vain(self):
        async def handle(job):
            if not job.payload:
                raise Snooze("1 h")
            await self.execute(job, INSERT, job.payload)

        def drain(timeout):
            runner.drain(timeout, skip_waits=True) if self.kind is Runner else asyncio.run(
                runner.drain(timeout, skip_waits=True)
            )

        runner = self.runner(handle)
        for n in 1, 2:
            self.push(n)
            drain(None)
            self.assertEqual(self.done()[-1], n)
        self.push(0)
        self.assertRaisesRegex(TimeoutError, "not empty", drain, "200 ms")

    def test_timeout_of_drain_names_a_limit(self):
        async def handle(job):
            pass

        for option, value in ("rate_period", "1 h"), ("rate_limit", "1"):
            sql("SELECT qlog.queue_set(%s, %s, %s)", self.queue, option, value)
        self.push(1)
        self.push(2)

        # On a slow machine, a short time can end before the first look.
        for timeout in "1 s", "5 s", "30 s":
            with self.assertRaises(TimeoutError) as caught:
                drained = self.runner(handle).drain(timeout)
                if self.kind is not Runner:
                    asyncio.run(drained)
            if "held back" in str(caught.exception):
                break
        self.assertIn(f'held back by rate_limit of queue "{self.queue}"', str(caught.exception))

    def test_ambiguous_snooze_fails_only_its_job(self):
        async def handle(job):
            raise Snooze("1h30")

        self.push(1)
        self.work_off(self.runner(handle))
        self.assertIn("ambiguous", self.dead(1)["1"])

    def test_role_that_a_function_has_set(self):
        async def handle(job):
            seen.append(*await self.do((await self.execute(job, "SELECT current_user")).fetchone()))
            await self.execute(
                job, f"SELECT set_config('role', 'tenant', {not IS_DIRECT}); {INSERT % job.payload}"
            )

        seen = []
        self.push(1, 2, 3)
        self.work_off(self.runner(handle, pool_size=1))
        self.assertEqual((seen, self.done()), (["app"] * 3, [1, 2, 3]))

    def test_one_matching_pid_does_not_prove_a_direct_connection(self):
        """Here the pid of the handler's connection matches, and that of the runner's does not."""

        async def handle(job):
            await self.execute(job, "COMMIT")
            await self.execute(job, "SHOW qlog.require_ack")

        self.push(1)
        survey = own_statements.SURVEY.replace("pg_backend_pid()", "0")
        with unittest.mock.patch.object(own_statements, "SURVEY", survey):
            self.work_off(self.runner(handle))
        self.assertEqual(self.stat("acked, nacked"), (0, 2))

    def test_timeout_of_zero_is_no_limit(self):
        async def handle(job):
            await self.execute(job, f"SELECT pg_sleep(0.3); {INSERT % 1}")

        for of_runner, of_handler in ("0 s", None), ("100 ms", "0 s"):
            self.new_queue(retry_limit=0)
            self.push(1)
            handler = Handler(self.adapt(handle), timeout=of_handler)
            self.work_off(self.kind("", {self.queue: handler}, timeout=of_runner))
            self.assertEqual(self.done(), [1])

    def test_now_follows_the_push_and_the_earlier_job(self):
        async def handle(job):
            (now,) = await self.do((await self.execute(job, "SELECT now()")).fetchone())
            self.assertGreater(now, max(job.pushed_at, latest.get(job.partition, job.pushed_at)))
            latest[job.partition] = now

        latest = {}
        self.push(*range(120), partitions=list("abcdef") * 20)
        self.work_off(self.runner(handle, pool_size=3))
        self.assertEqual(self.stat("acked, nacked"), (120, 0))


class Threads(Plain, flavors.Threads, RunnerTest):
    def test_run_job(self):
        def handle(job):
            job.db.execute(INSERT, [job.payload.n])
            push(job.db, job.queue, "next")
            return 1 / (job.payload.n - 2), job.attempt, job.is_last_attempt, job.headers

        runner = Runner(
            "",
            {
                self.queue: Handler(handle, payload=dataclasses.make_dataclass("Number", ["n"])),
                "b": Handler(lambda b: len(b.jobs), batch=9),
            },
        )
        with psycopg.connect(prepare_threshold=None) as db, db.transaction(force_rollback=True):
            self.assertEqual(
                runner.run_job(
                    db, self.queue, {"n": 3}, attempt=2, is_last_attempt=True, headers={"h": (1,)}
                ),
                (1, 2, True, {"h": [1]}),
            )
            self.assertRaises(ZeroDivisionError, runner.run_job, db, self.queue, {"n": 2})
            self.assertRaises(Reject, runner.run_job, db, self.queue, {})
            self.assertEqual(db.execute("TABLE done").fetchall(), [(3,)])
            assert_pushed(db, self.queue, "next", count=1)
        self.assertEqual((self.done(), runner.run_job(None, "b", b"")), ([], 1))
        self.assertRaisesRegex(ValueError, "no handler", runner.run_job, None, "other", 1)
        self.assertRaisesRegex(
            TypeError, "needs a connection", runner.run_job, None, self.queue, {"n": 3}
        )

    def test_concurrency_beyond_that_of_the_runner(self):
        self.assertRaisesRegex(
            ValueError, "exceeds", Runner, "", {"q": Handler(print, concurrency=11)}
        )


class Tasks(Plain, flavors.Tasks, RunnerTest):
    def test_run_job(self):
        async def main():
            async with (
                await psycopg.AsyncConnection.connect() as db,
                db.transaction(force_rollback=True),
            ):
                await self.runner(lambda job: self.execute(job, INSERT, job.payload)).run_job(
                    db, self.queue, 1
                )
                return await (await db.execute("TABLE done")).fetchall()

        self.assertEqual((asyncio.run(main()), self.done()), ([(1,)], []))

    def test_time_limit_if_a_task_of_the_handler_blocks(self):
        async def block():
            until(lambda: self.stat("dead") == (1,))

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.runner(lambda job: asyncio.create_task(block()), timeout="300 ms"))
        self.assertIn("time limit", self.dead(1)["1"])


class WithDjango(Guarded, flavors.Threads, RunnerTest):
    orm = Django()

    async def raw(self, job, statement):
        connection.cursor().execute(statement)

    def test_on_commit_may_write(self):
        self.push(1)
        self.work_off(
            Runner(
                "",
                {self.queue: lambda job: transaction.on_commit(lambda: Done.objects.create(n=1))},
                orm=self.orm,
            )
        )
        self.assertEqual(self.done(), [1])

    @unittest.skipIf(django.VERSION < (5, 1), "has no pool")
    def test_pool_and_prepared_statements(self):
        def handle(job):
            Done.objects.using("small").create(n=job.payload)
            time.sleep(0.02)

        options = {
            "pool": {"min_size": 2, "timeout": 3600},
            "server_side_binding": True,
            **PREPARING,
        }
        connections.settings["small"] = {**connections.settings["default"], "OPTIONS": options}
        self.addCleanup(connections.settings.pop, "small")
        self.addCleanup(connections["small"].close_pool)
        for orm in Django("small"), None:
            self.new_queue()
            self.push(*range(1, 21))
            self.work_off(Runner("", {self.queue: handle}, orm=orm))
            self.assertEqual((self.done(), self.stat("nacked")), (list(range(1, 21)), (0,)))


class InTestCase(django.test.TestCase):
    def test_run_job(self):
        def handle(job):
            Done.objects.create(n=Done.objects.get(n=100).n + job.payload)
            transaction.on_commit(print)
            return 1 / job.payload

        runner = Runner("", {"bills": handle}, orm=Django())
        sql("DELETE FROM done")
        Done.objects.create(n=100)
        with self.captureOnCommitCallbacks() as callbacks:
            self.assertRaises(ZeroDivisionError, runner.run_job, connection, "bills", 0)
            self.assertEqual(runner.run_job(connection, "bills", 1), 1)
        self.assertEqual(
            (sorted(row.n for row in Done.objects.all()), callbacks), ([100, 101], [print])
        )
        self.assertEqual(sql("SELECT n FROM done"), [])


class Sessions(Guarded):
    async def raw(self, job, statement):
        bind = await self.do((await self.session(job)).connection())
        await self.do(bind.exec_driver_sql(statement, execution_options={"no_parameters": True}))

    async def add_and_commit(self, job):
        session = await self.session(job)
        session.add(Row(n=job.payload))
        await self.do(session.commit())
        if job.attempt == 1:
            raise ValueError

    def test_events_come_in_their_usual_order(self):
        def send(session):
            events.append(("sent", session.info.pop("mail", None), self.done()))

        def forget(session, transaction):
            if transaction.parent is None:
                events.append(("forgotten", session.info.pop("mail", None)))

        async def handle(job):
            (await self.session(job)).info["mail"] = job.attempt
            await self.add_and_commit(job)

        events = []
        for listener in ("after_commit", send), ("after_transaction_end", forget):
            event.listen(sqlalchemy.orm.Session, *listener)
            self.addCleanup(event.remove, sqlalchemy.orm.Session, *listener)
        self.push(1)
        self.work_off(self.runner(handle, orm=self.orm, concurrency=1))
        self.assertEqual(events, [("forgotten", 1), ("sent", 2, [1]), ("forgotten", None)])

    def test_after_commit(self):
        async def handle(job):
            session = await self.session(job)
            event.listen(
                getattr(session, "sync_session", session),
                "after_commit",
                lambda _: seen.append("own") or 1 / 0,
            )
            await self.add_and_commit(job)

        seen, listener = (
            [],
            (sqlalchemy.orm.Session, "after_commit", lambda _: seen.append(self.done())),
        )
        event.listen(*listener)
        self.addCleanup(event.remove, *listener)
        self.push(1)
        self.work_off(self.runner(handle, orm=self.orm))
        self.assertEqual((seen, self.stat("acked, nacked")), ([[1], "own"], (1, 1)))


class WithSession(Sessions, flavors.Threads, RunnerTest):
    session = test_orms.WithSession.session

    def setUp(self):
        super().setUp()
        self.engine = sqlalchemy.create_engine(
            f"postgresql+{DRIVER}://",
            pool_pre_ping=True,
            connect_args=PREPARING if DRIVER == "psycopg" else {},
        )
        self.orm = SQLAlchemy(self.engine)
        self.addCleanup(self.engine.dispose)

    def test_application_gets_its_connection_back_without_the_guard(self):
        for limit in 0, 1:
            self.new_queue(retry_limit=limit, retry_delay="0")
            self.push(1)
            self.work_off(self.runner(self.add_and_commit, orm=self.orm, concurrency=1))
            with self.engine.begin() as own:
                own.exec_driver_sql(INSERT % 2)
            self.assertEqual(self.done(), [1] * limit + [2])

    def test_ping_that_hangs(self):
        self.engine.connect().close()
        self.engine.dialect.do_ping = lambda _: bool(pings) or pings.append(1) or self.go.wait()
        pings = []
        self.new_queue(retry_limit=-1, retry_delay="0")
        self.push(1)
        with unittest.mock.patch("qlog_pg.call.opening.CONNECT_MIN", 2):
            self.work_off(
                self.runner(lambda job: self.raw(job, INSERT % 1), orm=self.orm, timeout="1 s")
            )
        self.assertEqual(self.done(), [1])
        self.assertIn("gives no connection", self.logged())

    def test_run_job(self):
        runner = self.runner(self.add_and_commit, orm=self.orm)
        with sqlalchemy.orm.Session(self.engine) as session:
            session.add(Row(n=1))
            self.assertRaises(ValueError, runner.run_job, session, self.queue, 2)
            runner.run_job(session, self.queue, 3, attempt=2)
            self.assertEqual(
                (sorted(row.n for row in session.query(Row)), self.done()), ([1, 3], [])
            )


@needs_direct
class WithAsyncSession(Sessions, flavors.Tasks, RunnerTest):
    session = test_orms.WithAsyncSession.session
    driver, arguments = ("psycopg", PREPARING) if DRIVER == "psycopg" else ("asyncpg", {})

    def setUp(self):
        super().setUp()
        self.engine = create_async_engine(
            f"postgresql+{self.driver}://",
            poolclass=sqlalchemy.pool.NullPool,
            connect_args=self.arguments,
        )
        self.orm = SQLAlchemy(self.engine)

    def test_run_job(self):
        async def main():
            runner = AsyncRunner("", {"q": self.add_and_commit}, orm=self.orm)
            async with AsyncSession(self.engine) as session:
                with contextlib.suppress(ValueError):
                    await runner.run_job(session, "q", 2)
                await runner.run_job(session, "q", 3, attempt=2)
                return list(await session.scalars(sqlalchemy.select(Row.n)))

        self.assertEqual((asyncio.run(main()), self.done()), ([3], []))
