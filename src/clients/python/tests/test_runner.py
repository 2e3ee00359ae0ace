"""What Runner and AsyncRunner do with jobs. The cases of Both run with each of them."""

import asyncio
import contextlib
import dataclasses
import itertools
import os
import random
import socket
from datetime import timedelta

import flavors
import psycopg
import qlog_pg
from flavors import INSERT, RunnerTest
from qlog_pg import Handler, Reject, Snooze
from support import SCHEMA, _db, sql, until


class Both:
    def test_the_history_has_each_attempt(self):
        async def handle(job):
            if job.attempt == 1:
                raise ValueError("not yet")

        job_id = qlog_pg.push(_db, self.queue, 1)
        self.work_off(self.runner(handle))
        found = qlog_pg.history(_db, self.queue, job_id)
        failed, acked = found.events
        self.assertEqual((failed.outcome, acked.outcome, acked.attempt), ("failed", "acked", 2))
        self.assertIn("not yet", failed.detail)
        self.assertEqual((acked.message_id, found.complete), (job_id, True))

    def test_only_jobs_that_use_the_database_get_a_connection(self):
        connections, seen = set(), []

        async def handle(job):
            seen.append(job.payload)
            if job.payload % 50 == 0:
                connections.add(await self.db(job))
                await self.execute(job, INSERT, job.payload)

        self.push(*range(1, 1001))
        self.work_off(self.runner(handle, concurrency=30, pool_size=2))
        self.assertEqual(
            (sorted(seen), self.done(), self.stat("acked, nacked")),
            (list(range(1, 1001)), list(range(50, 1001, 50)), (1000, 0)),
        )
        self.assertIn(len(connections), (1, 2))
        self.assertTrue(all(connection.closed for connection in connections))

    def test_small_and_large_pops_give_the_same_fields(self):
        """The first pop has the statement for few messages, and the second that for many."""
        seen = []

        async def handle(batch):
            for job in batch.jobs:
                fields = job.payload, job.payload_bytes, job.headers, job.dedup_id, job.pushed_at
                seen.append((job.message_id, *fields))

        for n in range(30):
            binary = bytes([n, 92, 120, 255 - n])[: n % 5]
            sql("SELECT qlog.queue_push(%s, %s::bytea)", self.queue, binary)
            push = "SELECT qlog.queue_push(%s, %s::text, dedup_id => %s, headers => '[1]'::json)"
            sql(push, self.queue, str(n), f"d{n}")
        peek = """SELECT message_id, payload, payload_bytes, headers, dedup_id, pushed_at
                  FROM qlog.queue_peek(%s, batch => 60)"""
        pushed = sql(peek, self.queue)
        self.work_off(self.runner(handle, batch=20, concurrency=1))
        self.assertEqual((len(seen), seen), (60, pushed))

    def test_fields_and_several_queues(self):
        seen, low = [], self.queue

        async def handle(job):
            seen.append(
                (
                    job.queue,
                    job.message_id,
                    job.partition,
                    job.attempt,
                    job.payload,
                    job.payload_bytes,
                    job.headers,
                    job.dedup_id,
                    job.pushed_at,
                )
            )

        async def handle_batch(batch):
            await handle(*batch.jobs)

        sql("SELECT qlog.queue_push(%s, payload_bytes => '\\x00ff'::bytea)", low)
        self.new_queue()
        sql(
            """SELECT qlog.queue_push(%s, %s::text, partition => 'k', dedup_id => 'd',
                                      headers => '{"h": 1}'::json)""",
            self.queue,
            '"é\\u0000\'"',
        )
        [first], [second] = (
            sql("SELECT message_id, pushed_at FROM qlog.queue_peek(%s)", queue)
            for queue in (self.queue, low)
        )
        with self.running(
            self.kind(
                "",
                {self.queue: self.adapt(handle), low: Handler(self.adapt(handle_batch), batch=9)},
                concurrency=1,
            )
        ):
            until(lambda: len(seen) == 2)
        self.assertEqual(
            seen,
            [
                (self.queue, first[0], "k", 1, "é\0'", None, {"h": 1}, "d", first[1]),
                (low, second[0], "", 1, None, b"\0\xff", None, None, second[1]),
            ],
        )

    def test_keys_stay_in_order_over_failures(self):
        for options, keys in ({}, "abcde"), ({"ordered": True}, [""]):
            seed, finished, running = random.Random(1), [], set()
            partitions = [seed.choice(keys) for _ in range(150)]
            failing, writing = (
                set(seed.sample(range(1, 151), 10)),
                set(seed.sample(range(1, 151), 20)),
            )

            async def handle(job):
                self.assertNotIn(job.partition, running)
                running.add(job.partition)
                try:
                    if job.payload in writing:
                        await self.execute(job, INSERT, job.payload)
                    if job.payload in failing and job.attempt == 1:
                        raise ValueError
                    self.assertEqual(job.attempt, 1 + (job.payload in failing))
                    finished.append((job.partition, job.payload))
                finally:
                    running.discard(job.partition)

            self.new_queue(retry_delay="0", **options)
            self.push(*range(1, 151), partitions=partitions)
            self.work_off(self.runner(handle))
            self.assertEqual(
                sorted(finished, key=lambda pair: pair[0]), sorted(zip(partitions, range(1, 151)))
            )
            self.assertEqual((self.done(), self.stat("acked")), (sorted(writing), (150,)))

    def test_transaction_follows_the_earlier_ack_of_its_key(self):
        acked = []

        async def handle(job):
            if job.payload == 2:
                await self.db(job)
                acked.append(self.stat("acked"))

        self.push(1, 2, partitions=["k", "k"])
        self.work_off(self.runner(handle))
        self.assertEqual(acked, [(1,)])

    def test_partition_concurrency(self):
        started = []

        async def handle(job):
            started.append(job.payload)
            await self.block()

        self.new_queue(partition_concurrency=3)
        self.push(*range(5), partitions=["k"] * 5)
        with self.running(self.runner(handle)) as end:
            until(lambda: len(started) == 3)
            self.go.set()
            self.until_empty(end)

    def test_only_the_bad_messages_of_a_batch_die(self):
        sizes = []

        async def handle(batch):
            sizes.append(len(batch.jobs))
            numbers = [
                job.payload.pop() for job in batch.jobs
            ]  # The parts of a failed batch get whole payloads again.
            if 13 in numbers:
                raise Reject("unlucky")
            await self.execute(batch, "INSERT INTO done SELECT unnest(%s::int[])", numbers)

        for limit in 0, 1:
            self.new_queue(retry_limit=limit, retry_delay="0")
            self.push(
                *([-n if n == 7 else n] for n in range(1, 41)),
                partitions=["", "k"] * 20 if limit else None,
            )
            self.work_off(self.runner(handle, batch=40))
            dead = self.dead(2)
            self.assertEqual(
                (self.done(), self.stat("acked, dead")),
                ([n for n in range(1, 41) if n not in (7, 13)], (38, 2)),
            )
            self.assertEqual((sizes[0], dead["[13]"]), (40, "unlucky"))
            self.assertIn("CheckViolation", dead["[-7]"])

    def test_a_key_stops_at_the_failure_in_its_batch(self):
        handled = []

        async def handle(batch):
            if any(job.payload == 3 and job.attempt == 1 for job in batch.jobs):
                raise ValueError
            handled.extend((job.payload, job.attempt) for job in batch.jobs)

        self.push(*range(1, 9), partitions=["k"] * 8)
        self.work_off(self.runner(handle, batch=8))
        self.assertEqual(handled, [(n, 1 + (n == 3)) for n in range(1, 9)])

    def test_slow_jobs_are_popped_only_for_free_slots(self):
        started = []

        async def handle(job):
            started.append(job.payload)
            await self.block()

        self.push(*range(50))
        with (
            self.running(self.runner(handle, concurrency=2)) as end,
            self.running(self.runner(handle, concurrency=3)),
        ):
            until(lambda: len(started) == 5)
            self.assertEqual(self.stat("popped, ready"), (5, 45))
            self.go.set()
            self.until_empty(end)

    def test_jobs_behind_a_hung_handler_are_given_back(self):
        async def handle(job):
            if next(calls) == 300:
                await self.block()

        calls = itertools.count(1)
        self.new_queue(retry_limit=0)
        self.push(*range(1, 601))
        with self.running(self.runner(handle, concurrency=1)) as end:
            until(lambda: self.stat("acked, leased, ready") == (299, 1, 300))
            self.go.set()
            self.until_empty(end)
        self.assertEqual(self.stat("acked, dead"), (600, 0))

    def test_time_limit(self):
        late, hung = [], []

        async def handle(job):
            if job.payload > 2:
                return await self.execute(
                    job, "SELECT pg_advisory_xact_lock(324); " + INSERT % job.payload
                )
            hung.append(job)
            with contextlib.suppress(
                asyncio.CancelledError, psycopg.Error, RuntimeError
            ):  # On a slow machine, the limit comes at any step.
                await self.execute(
                    job, "SELECT pg_advisory_xact_lock(324); " + INSERT % job.payload
                )
                await (
                    self.block() if job.payload == 1 else self.execute(job, "SELECT pg_sleep(3600)")
                )
            try:
                await self.execute(job, INSERT, 9)
            except RuntimeError:
                late.append(job.payload)

        quick = self.queue
        self.push(3)
        self.new_queue(retry_limit=0)
        self.push(1, 2)
        with self.running(
            self.kind(
                "",
                {
                    self.queue: Handler(self.adapt(handle), timeout="300 ms"),
                    quick: self.adapt(handle),
                },
                concurrency=1,
            )
        ):
            until(self.done)
            self.assertEqual(
                self.dead(2),
                dict.fromkeys("12", "TimeoutError: the handler exceeded its time limit of 0.3 s"),
            )
            self.go.set()
            until(lambda: late and all(job.cancelled.is_set() for job in hung))
        self.assertEqual((self.done(), self.stat("acked, nacked")), ([3], (0, 2)))

    def test_shutdown_deadline(self):
        started = []

        async def handle(job):
            await self.execute(job, INSERT, job.payload)
            started.append(job)
            await self.block()

        self.push(1, 2, partitions=["k", "k"])
        with self.running(self.runner(handle, shutdown_timeout=timedelta(milliseconds=100))):
            until(lambda: started)
        self.assertTrue(started[0].cancelled.is_set())
        until(lambda: self.stat("leased") == (0,))
        self.assertEqual(
            (sql("SELECT payload, attempt FROM qlog.queue_pop(%s, 9)", self.queue), self.done()),
            ([(1, 1), (2, 1)], []),
        )

    def test_unfinished_work_is_not_acknowledged(self):
        async def handle(job):
            db = await self.db(job)
            await self.do(db.execute(INSERT, [job.payload]))
            if job.payload == 4:
                await self.do(db.commit())
            if job.payload == 5:
                raise SystemExit(1)
            if job.payload == 6:
                raise asyncio.CancelledError
            if job.payload == 7:
                raise Snooze("soon")
            with contextlib.suppress(*[psycopg.Error] * (job.payload == 1)):
                await self.do(
                    db.execute(
                        {
                            1: "SELECT 1/0",
                            2: "ROLLBACK; BEGIN",
                            3: f"SELECT {SCHEMA}.queue_ack(1, strict => true)",
                        }[job.payload]
                    )
                )

        self.new_queue(retry_limit=0)
        self.push(*range(1, 8))
        self.work_off(self.runner(handle))
        dead = self.dead(7)
        for number, reason in enumerate(
            [
                "caught an SQL error",
                "rolled its transaction back",
                "lease 1 ",
                "forbidden",
                "SystemExit",
                "Cancelled",
                "soon",
            ],
            1,
        ):
            self.assertIn(reason, dead[str(number)])
        self.assertEqual(self.done(), [])

    def test_session_does_not_leak(self):
        seen = []

        async def handle(job):
            seen.append(
                await self.do(
                    (
                        await self.execute(
                            job, "SELECT current_user, current_setting('work_mem') = '77kB'"
                        )
                    ).fetchone()
                )
            )
            (await self.db(job)).row_factory = psycopg.rows.dict_row
            await self.execute(
                job,
                "SET ROLE tenant; SET work_mem = '77kB'" + ("; COMMIT" if job.payload == 2 else ""),
            )

        self.push(1, 2, 3)
        self.work_off(self.runner(handle, concurrency=1))
        self.assertEqual((seen, self.stat("acked, nacked")), ([("app", False)] * 3, (3, 0)))

    def test_connections_have_a_name(self):
        names = []

        async def handle(job):
            names.append(
                *await self.do((await self.execute(job, "SHOW application_name")).fetchone())
            )

        for conninfo in "", "application_name=mine":
            self.push(1)
            self.work_off(self.runner(handle, conninfo))
        self.assertEqual(names, [f"qlog {socket.gethostname()[:48]}:{os.getpid()}", "mine"])

    def test_typed_payloads(self):
        @dataclasses.dataclass
        class Invoice:
            number: int
            note: str = ""

        seen = []

        async def handle(job):
            seen.append(job.payload)

        self.push({"number": 1, "newer": True}, {"note": "no number"})
        sql("SELECT qlog.queue_push(%s, repeat('[', 3000) || repeat(']', 3000))", self.queue)
        self.work_off(self.runner(handle, payload=Invoice))
        self.assertEqual((seen, self.stat("acked, nacked")), ([Invoice(1)], (1, 0)))
        self.assertRegex(
            sql(
                "SELECT reason FROM qlog.qlog_dead_letters "
                "WHERE queue = %s AND length(payload::text) < 99",
                self.queue,
            )[0][0],
            "does not parse: TypeError.*'number'",
        )

    def test_reason(self):
        def descend(depth):
            try:
                return descend(depth - 1) if depth else {}["customer_id"]
            except KeyError as error:
                raise ValueError("a\0\udc80'\\" + "€" * 2000) from error

        async def handle(job):
            descend(30)

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.runner(handle))
        self.assertRegex(
            self.dead(1)["1"],
            r"^ValueError: a\?'\\€+\ncaused by KeyError: 'customer_id'\n"
            r"  at descend \(tests/test_runner.py:\d+\)\n"
            r"(.*\n){3}  \.\.\.\n(.*\n){2,3}  at handle .*",
        )

    def test_hook(self):
        events = []

        @contextlib.contextmanager
        def around(job):
            if job.payload == 2:
                raise OSError("before")
            try:
                yield
            except psycopg.Error as error:
                events.append((job.payload, error.sqlstate))
            else:
                events.append((job.payload, job.payload in self.done()))
                raise OSError("after")

        async def handle(job):
            await self.execute(
                job,
                INSERT % job.payload
                + ("; INSERT INTO once VALUES (1), (1)" if job.payload == 3 else ""),
            )

        self.new_queue(retry_limit=0)
        self.push(1, 2, 3)
        self.log.addFilter(lambda record: 1 / 0)
        self.work_off(self.runner(handle, around=around))
        self.assertEqual(
            (sorted(events), self.done(), sorted(self.dead(2))),
            ([(1, True), (3, "23505")], [1], ["2", "3"]),
        )

    def test_hook_that_fails_gives_its_connection_back(self):
        def around(job):
            job.db.execute(INSERT, [job.payload - 1])
            yield

        async def around_async(job):
            await self.execute(job, INSERT, job.payload - 1)
            yield

        async def handle(job):
            pass

        hook = (
            contextlib.contextmanager(around)
            if self.kind is qlog_pg.Runner
            else contextlib.asynccontextmanager(around_async)
        )
        self.new_queue(retry_limit=0)
        self.push(1, 2)
        self.work_off(self.runner(handle, around=hook, concurrency=1))
        self.assertEqual((list(self.dead(1)), self.done()), (["1"], [1]))

    def test_retry_jitter(self):
        async def handle(job):
            raise ValueError

        self.new_queue(retry_jitter=50)
        self.push(*range(40))
        with self.running(self.runner(handle, retry_delay="1 day")):
            until(lambda: self.stat("nacked") == (40,))
        hours = sorted(
            hour
            for (hour,) in sql(
                "SELECT extract(epoch FROM visible_at - now()) / 3600 FROM qlog.qlog_messages "
                "WHERE queue = %s",
                self.queue,
            )
        )
        self.assertTrue(11 < hours[0] < 18 < hours[-1] <= 24, hours)

    def test_long_retry_delay(self):
        async def handle(job):
            raise ValueError

        self.new_queue()
        self.push(1)
        with self.running(self.runner(handle, retry_delay="3 h")):
            until(lambda: self.stat("nacked") == (1,))
        self.assertEqual(
            sql(
                "SELECT round(extract(epoch FROM visible_at - now()) / 3600) "
                "FROM qlog.qlog_messages WHERE queue = %s",
                self.queue,
            ),
            [(3,)],
        )

    def test_options(self):
        handler = self.adapt(asyncio.sleep)
        self.assertRaisesRegex(
            TypeError, "did you mean 'group'", self.kind, "", {"q": handler}, consumer_group="audit"
        )
        self.assertRaisesRegex(TypeError, "did you mean 'timeout'", Handler, handler, timout="1 s")
        for options in {"timeout": "soon"}, {"timeout": 0}, {"pool_size": 0}, {"concurrency": "2"}:
            self.assertRaisesRegex(ValueError, *options, self.kind, "", {"q": handler}, **options)
        self.assertRaises(
            psycopg.errors.UndefinedObject, self.run_runner, self.kind("", {"missing": handler})
        )
        qlog_pg.time.durations._warn_of_missing_unit.cache_clear()
        self.kind("", {"q": handler}, timeout=30000)
        self.assertRegex(self.logged(), 'timeout has no unit.*"30 s"')

    def test_locked_message_holds_up_no_other_ack(self):
        async def handle(job):
            if job.payload == 1:
                await self.block()

        self.push(1)
        with (
            self.running(self.runner(handle)) as end,
            psycopg.connect(prepare_threshold=None) as other,
        ):
            until(lambda: self.stat("leased") == (1,))
            other.execute(f"DELETE FROM {SCHEMA}.qlog_messages WHERE queue = '{self.queue}'")
            self.go.set()
            for number in range(2, 5):
                self.push(number)
                until(lambda: self.stat("acked") == (number - 1,))
            other.rollback()
            self.until_empty(end)
        self.assertEqual(self.stat("popped, acked"), (4, 4))


class Threads(Both, flavors.Threads, RunnerTest):
    def test_error_in_a_stream(self):
        def handle(db, message):
            rows = db.cursor().stream("SELECT generate_series(1, 3)")
            for _ in rows:
                if message.payload == 1:
                    raise ValueError("a bad row")
            db.execute(INSERT, [message.payload])

        self.new_queue(retry_limit=0)
        self.push(1, 3, 4)
        handlers = {self.queue: lambda job: handle(job.db, job)}
        self.work_off(qlog_pg.Runner("", handlers, concurrency=1))
        self.assertEqual((list(self.dead(1)), self.done()), (["1"], [3, 4]))

    def test_rollback_through_another_cursor(self):
        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(
            qlog_pg.Runner(
                "",
                {
                    self.queue: lambda job: psycopg.ClientCursor(job.db).execute(
                        INSERT % 1 + "; ROLLBACK"
                    )
                },
            )
        )
        self.assertIn("ended its transaction", self.dead(1)["1"])

    def test_last_attempt_never_waits_alone(self):
        """If the runner died, the server would let a message die that is alone in its lease."""
        held = []

        def handle(job):
            job.db
            held.append(
                sql("SELECT messages FROM qlog.qlog_leases WHERE lease_id = %s", job.lease_id)[0][0]
            )

        self.new_queue(retry_limit=0)
        self.push(1, 2, partitions=["k", "k"])
        self.work_off(qlog_pg.Runner("", {self.queue: handle}, concurrency=2))
        self.assertEqual((held, self.stat("acked")), ([1, 1], (2,)))

    def test_large_payloads_bound_the_pop(self):
        sizes = []
        sql(
            "SELECT qlog.queue_push(%s, to_json(repeat('x', 1000000))::text) "
            "FROM generate_series(1, 12)",
            self.queue,
        )
        self.work_off(
            qlog_pg.Runner(
                "",
                {self.queue: Handler(lambda batch: sizes.append(len(batch.jobs)), batch=100)},
                concurrency=1,
            )
        )
        self.assertEqual(sizes, [8, 4])


class Tasks(Both, flavors.Tasks, RunnerTest):
    def test_statement_that_is_cut_short(self):
        async def handle(job):
            db, same = await asyncio.gather(job.db(), job.db())
            await db.execute("SELECT pg_advisory_xact_lock(324)")
            if job.payload < 3:
                with contextlib.suppress(*[asyncio.TimeoutError] * (job.payload == 2)):
                    await asyncio.wait_for(db.execute("SELECT pg_sleep(3600)"), 0.1)
                return
            await same.execute(INSERT, [job.payload])
            if job.payload == 3:
                asyncio.ensure_future(db.execute("SELECT 1/0")).add_done_callback(
                    lambda task: task.exception()
                )

        self.new_queue(retry_limit=0)
        self.push(1, 2, 3, 4)
        self.work_off(self.runner(handle, concurrency=1))
        self.assertEqual((sorted(self.dead(3)), self.done()), (["1", "2", "3"], [4]))

    def test_task_that_has_kept_the_job_is_not_overtaken_by_the_ack(self):
        async def write(job):
            with contextlib.suppress(Exception):
                await (await job.db()).execute(INSERT, [job.payload])

        async def handle(job):
            if job.payload == 1:
                tasks.append(asyncio.create_task(write(job)))

        tasks = []
        self.new_queue(retry_limit=0)
        self.push(1, 2)
        self.work_off(self.runner(handle, concurrency=1))
        self.assertIn("still waiting for its connection", self.dead(1)["1"])
        self.assertEqual((self.stat("acked, dead"), self.done()), ((1, 1), []))

    def test_handler_that_cancels_its_task_fails(self):
        async def handle(job):
            if job.payload == 1:
                asyncio.current_task().cancel()

        self.new_queue(retry_limit=0)
        self.push(1, 2)
        self.work_off(self.runner(handle, concurrency=1))
        self.assertIn("CancelledError", self.dead(1)["1"])
        self.assertEqual(self.stat("acked, dead"), (1, 1))

    def test_task_that_outlives_a_failed_job_writes_nothing(self):
        async def write_late(db):
            await self.block()
            try:
                await db.execute(INSERT, [1])
            finally:
                ended.append(True)

        async def handle(job):
            db = await job.db()
            await asyncio.gather(write_late(db), db.execute("SELECT 1/0"))

        ended = []
        self.new_queue(retry_limit=0)
        self.push(1)
        with self.running(self.runner(handle)):
            self.dead(1)
            self.go.set()
            until(lambda: ended)
        self.assertEqual(self.done(), [])

    def test_cancelled_run_hands_its_jobs_back(self):
        async def main():
            started = asyncio.Event()

            async def handle(job):
                started.set()
                await self.block()

            self.task = asyncio.ensure_future(self.runner(handle).run())
            await started.wait()  # asyncio.run() then cancels all tasks.

        self.push(1)
        asyncio.run(main())
        until(lambda: self.stat("leased") == (0,))
        self.assertEqual((self.task.cancelled(), self.stat("ready, nacked")), (True, (1, 0)))

    def test_time_limit_in_a_blocked_loop(self):
        async def handle(job):
            until(lambda: self.stat("dead") == (1,))

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.runner(handle, timeout="100 ms"))
        self.assertIn("time limit", self.dead(1)["1"])
