"""The functions that steer queues and jobs, declared queues, and typed ones."""

import asyncio
import contextlib
import dataclasses
import inspect
import os
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import ANY
from datetime import datetime, timedelta, timezone

import libraries
import psycopg
import pytest
import qlog_pg
import sqlalchemy.ext.asyncio
from django.db import connection
from qlog_pg import Handler, Queue, QueueCounts, Runner, ensure_queue, push
from qlog_pg.db.waiting import run_blocking
from support import _db, sql, until

libraries.install_jobs()


def new_name():
    return f"q{uuid.uuid4().hex}"


def options_of(queue):
    return sql("SELECT options FROM qlog.qlog_queues WHERE queue = %s", queue)[0][0]


def kill(queue, group=""):
    statement = "SELECT DISTINCT lease_id FROM qlog.queue_pop(%s, batch => 9, consumer_group => %s)"
    for (lease,) in sql(statement, queue, group):
        sql("SELECT qlog.queue_reject(%s, reason => 'no')", lease)


@contextlib.asynccontextmanager
async def connected(library):
    """Yield a db in autocommit mode."""
    autocommit = {"isolation_level": "AUTOCOMMIT", "poolclass": sqlalchemy.pool.NullPool}
    if library == "psycopg":
        yield _db
    elif library == "django":
        yield connection
    elif library == "sqlalchemy":
        with sqlalchemy.create_engine("postgresql+psycopg2://", **autocommit).connect() as db:
            yield db
    elif library == "psycopg async":
        async with await psycopg.AsyncConnection.connect(autocommit=True) as db:
            yield db
    else:
        engine = sqlalchemy.ext.asyncio.create_async_engine("postgresql+asyncpg://", **autocommit)
        async with engine.connect() as db:
            yield db


@pytest.mark.parametrize("queue", ["42", "true", "null", "{a}", "it's %s :a qlog."])
@pytest.mark.parametrize("library", ["psycopg", "django", "sqlalchemy", "psycopg async", "asyncpg"])
def test_each_function_with_a_name_that_looks_like_a_value(library, queue):
    if library == "asyncpg" and (libraries.IS_POOLED or libraries.DRIVER != "psycopg2"):
        pytest.skip("needs asyncpg, and a session of its own")

    async def check(db):
        async def call(name, *arguments, **options):
            function = getattr(qlog_pg, name + "_async" * ("async" in library))
            result = function(db, queue, *arguments, **options)
            return await result if inspect.isawaitable(result) else result

        assert await call("ensure_queue", lease=timedelta(minutes=2), ordered=True, delay=None)
        assert not await call("ensure_queue", {"retry_limit": 7, "ordered": True}, ordered=None)
        assert options_of(queue) == {"lease": "120 s", "retry_limit": 7}

        first, second = await call("push_batch", [1, {"n": 2}], headers=[None, {"a": 1}])
        third = await call("push", b"\0\xff", partition="7")
        for group in None, "":
            await call("pause_queue", partition=7, group=group)
            status = await call("job_status", third)
            assert (status.state, status.visible_at) == ("paused", None)
            await call("resume_queue", partition=7, group=group)
            assert (await call("job_status", third)).state == "ready"
        for wrong in {}, {"side": "pop", "partition": 7}:
            with pytest.raises(TypeError):
                await call("pause_queue", **wrong)
        await call("pause_queue", side="pop")
        kill(queue)
        assert (await call("queue_counts")).dead == 0
        await call("resume_queue")
        kill(queue)
        assert await call("queue_counts") == QueueCounts(0, 0, 0, 0, 3, None)
        letters = {each.message_id: each for each in await call("dead_letters")}
        assert (letters[second].payload, letters[second].headers) == ({"n": 2}, {"a": 1})
        assert (letters[third].payload_bytes, letters[third].partition) == (b"\0\xff", "7")
        assert (letters[first].reason, letters[first].attempts) == ("no", 1)
        assert letters[first].died_at <= datetime.now(timezone.utc)
        assert len(await call("dead_letters", limit=2)) == 2

        assert [await call("redrive", *ids) for ids in ([[]], [[first]], [])] == [0, 1, 2]
        past = await call("history", third)
        dead, redriven = past.events
        assert (dead.outcome, dead.detail, redriven.outcome) == ("dead", "no", "redriven")
        assert (dead.queue, dead.message_id, past.complete) == (queue, third, True)
        assert [(job.message_id, job.state) for job in past.unfinished] == [(third, "ready")]
        assert await call("history", partition=7, since=dead.pushed_at) == past
        assert (await call("history", partition=7, limit=1)).events == [redriven]
        assert (await call("history", third, until=redriven.ended_at)).events == [dead]
        assert (await call("history", dedup_id=queue)).events == []
        with pytest.raises(TypeError):
            await call("history", None)
        with pytest.raises(ValueError):
            await call("history", third, since=datetime(2000, 1, 1))
        assert await call("job_reschedule", third, delay="1 h")
        assert await call("job_reschedule", second, at=datetime(2100, 1, 1, tzinfo=timezone.utc))
        counts = await call("queue_counts")
        assert (counts.ready, counts.delayed, counts.dead) == (1, 2, 0)
        assert counts.oldest_ready_age >= timedelta(0)
        assert await call("job_send", first, queue) == "sent"
        assert [step.name for step in await call("job_steps", first)] == [queue]
        assert [await call("job_cancel", first), await call("job_cancel", first)] == [True, False]
        assert not await call("job_reschedule", first, delay="1 s")

    async def main():
        async with connected(library) as db:
            await check(db)

    try:
        # Django refuses to work in an event loop, and the blocking libraries need none.
        asyncio.run(main()) if "async" in library else run_blocking(main())
    finally:
        sql("SELECT qlog.queue_drop(%s, true)", queue)


def test_the_options_of_ensure_queue_may_be_a_dict():
    queue, options = f"q{uuid.uuid4().hex}", {"group": "billing", "retry_limit": 2}
    assert qlog_pg.ensure_queue(_db, queue, options)
    assert not qlog_pg.ensure_queue(_db, queue, options={"group": "mail", "start_at": "new"})
    groups = "SELECT consumer_group FROM qlog.qlog_stat_consumer_groups WHERE queue = %s ORDER BY 1"
    assert sql(groups, queue) == [("billing",), ("mail",)]
    assert options == {"group": "billing", "retry_limit": 2}
    with pytest.raises(TypeError, match="options must be a dict, not 'billing'"):
        qlog_pg.ensure_queue(_db, queue, "billing")


@pytest.mark.parametrize("library", ["psycopg", "psycopg async"])
def test_a_restored_job_is_steered_by_its_old_id(library):
    queue, old_id = new_name(), uuid.uuid4()
    job = push(_db, queue, 1)
    qlog_pg.job_send(_db, queue, job, "go")
    kill(queue)
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=os.environ["PGDATABASE"]) as admin:
        # qlog_finish_move() does this after a restore.
        statement = "UPDATE _qlog_jobs.steps SET first_id = %s WHERE message_id = %s"
        admin.execute(statement, [old_id, job])

    async def call(name, *arguments, **options):
        async with connected(library) as db:
            function = getattr(qlog_pg, name + "_async" * ("async" in library))
            result = function(db, queue, *arguments, **options)
            return await result if inspect.isawaitable(result) else result

    assert asyncio.run(call("redrive", [old_id])) == 1
    assert asyncio.run(call("job_reschedule", old_id, delay="1 h"))
    assert qlog_pg.job_status(_db, queue, job).state == "delayed"
    assert [asyncio.run(call("job_cancel", old_id)) for _ in range(2)] == [True, False]
    assert qlog_pg.job_status(_db, queue, job).state == "unknown"


def test_a_redrive_goes_only_to_the_group_that_failed():
    queue = new_name()
    ensure_queue(_db, queue)
    sql("SELECT qlog.queue_subscribe(%s, '1'), qlog.queue_subscribe(%s, '2')", queue, queue)
    push(_db, queue, 1)
    kill(queue, "1")
    kill(queue, "2")
    assert qlog_pg.redrive(_db, queue, group="1") == 1
    assert [len(qlog_pg.dead_letters(_db, queue, group=each)) for each in "12"] == [0, 1]
    pop = "SELECT payload FROM qlog.queue_pop(%s, consumer_group => %s)"
    assert [sql(pop, queue, each) for each in "12"] == [[(1,)], []]


def test_all_happens_in_the_transaction_of_the_caller():
    queue = new_name()
    ensure_queue(_db, queue, retry_limit=1)
    job = push(_db, queue, 1)
    with _db.transaction(force_rollback=True):
        ensure_queue(_db, queue, retry_limit=2)
        assert qlog_pg.job_cancel(_db, queue, job)
        qlog_pg.pause_queue(_db, queue, side="both")
    assert (options_of(queue), qlog_pg.queue_counts(_db, queue).ready) == ({"retry_limit": 1}, 1)


def test_the_same_options_can_be_ensured_again():
    for options in {"numbered": True, "lease": "1 min"}, {"numbered": False, "ordered": False}:
        queue = new_name()
        assert [ensure_queue(_db, queue, **options) for _ in range(2)] == [True, False]


@pytest.mark.skipif(libraries.IS_POOLED, reason="tenant may not use that schema")
def test_only_a_change_of_an_option_needs_the_privilege_manage():
    queue = new_name()
    options = {"lease": "2 min", "delay": timedelta(hours=1), "max_bytes": "1 MB", "ordered": "yes"}
    ensure_queue(_db, queue, **options, retention_bytes=1)
    sql("SELECT qlog.queue_grant(%s, 'tenant', 'pop')", queue)
    with _db.transaction(force_rollback=True):
        sql("SET LOCAL ROLE tenant")
        assert not ensure_queue(_db, queue, **options, retention="off", retry_delay=None)
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            ensure_queue(_db, queue, lease="3 min")
    ensure_queue(_db, queue, retention_bytes="off")
    assert options_of(queue).keys() == {*options, "retry_limit"}


def test_mistakes():
    queue, job = new_name(), uuid.uuid4()
    with pytest.raises(LookupError, match="does not exist"):
        qlog_pg.queue_counts(_db, queue)
    with pytest.raises(psycopg.Error, match="retry_limt"):
        ensure_queue(_db, queue, retry_limt=1)
    with pytest.raises(TypeError, match="lease must be"):
        ensure_queue(_db, queue, lease=[1])
    with pytest.raises(TypeError, match="either at or delay"):
        qlog_pg.job_reschedule(_db, queue, job)
    with pytest.raises(ValueError, match="time zone"):
        qlog_pg.job_reschedule(_db, queue, job, at=datetime(2100, 1, 1))
    with pytest.raises(TypeError, match="list of ids"):
        qlog_pg.redrive(_db, queue, str(job))
    with pytest.raises(TypeError, match="omit it"):
        qlog_pg.redrive(_db, queue, None)
    with pytest.raises(TypeError, match="create must be"):
        Handler(print, create="yes")
    with pytest.raises(ValueError, match="only one handler"):
        Runner("", [Queue(queue).handler(print)] * 2)
    with pytest.raises(TypeError, match="must be a dict"):
        Runner("", [Handler(print)])
    with pytest.raises(TypeError, match="must be a connection string, not a Connection"):
        Runner(_db, {queue: print})
    assert Runner(None, {queue: lambda job: job.payload + 1}).run_job(None, queue, 1) == 2
    with pytest.raises(psycopg.Error, match="retry_limt"):
        Runner("", {queue: Handler(print, create={"retry_limt": 1})}).run()


@dataclasses.dataclass
class Order:
    id: int


def test_assert_pushed_compares_what_a_push_would_store():
    orders = Queue[Order](new_name())
    job = orders.push(_db, Order(1), partition=7, headers={"ids": (1, 2)})
    for queue in orders, orders.name:
        for payload in Order(1), Order(ANY), {"id": ANY}:
            qlog_pg.assert_pushed(_db, queue, payload, count=1)
        qlog_pg.assert_pushed(_db, queue, Order(2), count=0)
        qlog_pg.assert_pushed(_db, queue, partition=7, message_id=str(job), headers={"ids": (1, 2)})


@pytest.mark.parametrize("library", ["psycopg", "psycopg async"])
def test_each_function_takes_a_typed_queue(library):
    orders = Queue[Order](new_name(), payload=Order, retry_limit=9, lease="1 h")

    async def check(db):
        async def call(name, *arguments, **options):
            function = getattr(qlog_pg, name + "_async" * ("async" in library))
            result = function(db, orders, *arguments, **options)
            return await result if inspect.isawaitable(result) else result

        job = await call("push", Order(1))
        assert not await call("ensure_queue", lease="5 s")
        assert options_of(orders.name) == {"retry_limit": 9, "lease": "5 s"}
        await call("push_batch", [Order(2)])
        with pytest.raises(RuntimeError, match="needs a transaction"):
            await call("flow_open", Order(3))
        flows = "SELECT count(*) FROM qlog.job_flows WHERE queue = %s"
        assert sql(flows, orders.name) == [(0,)]
        if "async" in library:
            async with db.transaction():
                await call("flow_open", Order(3))
        else:
            with db.transaction():
                await call("flow_open", Order(3))
        assert sql(flows, orders.name) == [(1,)]
        await call("pause_queue", side="pop")
        await call("resume_queue")
        assert await call("job_send", job, "go") == "sent"
        assert len(await call("job_steps", job)) == 1
        assert await call("job_reschedule", job, delay="1 h")
        assert (await call("job_status", job)).state == "delayed"
        assert (await call("queue_counts")).delayed == 1
        assert not await call("job_restart", job)
        assert (await call("dead_letters"), await call("redrive")) == ([], 0)
        assert await call("job_cancel", job)
        assert (await call("job_wait", job)).state == "unknown"

    async def main():
        async with connected(library) as db:
            await check(db)

    async def echo(job):
        return job.payload

    asyncio.run(main())
    seen = []
    Runner("", [orders.handler(lambda job: seen.append(job.payload.id))]).drain()
    assert sorted(seen) == [2, 3]
    runner = Runner("", [orders.handler(lambda job: job.payload)])
    assert runner.run_job(None, orders, Order(4)) == Order(4)
    async_runner = qlog_pg.AsyncRunner("", [orders.handler(echo)])
    assert asyncio.run(async_runner.run_job(None, orders, Order(4))) == Order(4)


def test_each_kind_of_push_creates_a_typed_queue_with_its_options():
    def in_a_flow(queue):
        with _db.transaction():
            queue.push(_db, 1, flow=qlog_pg.flow_open(_db, new_name(), 0))

    def after_a_flow(queue):
        with _db.transaction():
            qlog_pg.flow_open(_db, queue, 0)

    def after_a_rollback(queue):
        with _db.transaction(force_rollback=True):
            queue.push(_db, 1)
        queue.push(_db, 2)

    def as_a_tick(queue):
        runner = Runner("", {}, schedules=[queue.schedule("s", "* * * * * *", 1)])
        with ThreadPoolExecutor() as threads:
            threads.submit(runner.run)
            try:
                until(lambda: sql("SELECT 1 FROM qlog.qlog_messages WHERE queue = %s", queue.name))
            finally:
                runner.stop()

    async def in_a_group(queue):
        async with qlog_pg.AsyncProducer("") as producer:
            await asyncio.gather(*[producer.push(each, 1) for each in (new_name(), queue) * 3])

    with qlog_pg.Producer("") as producer:
        for use in (
            lambda queue: queue.push(_db, 1),
            lambda queue: push(_db, queue, b"1", dedup_id="a", on_duplicate="replace"),
            lambda queue: queue.push_batch(_db, [1, 2]),
            lambda queue: producer.push(queue, 1),
            lambda queue: asyncio.run(in_a_group(queue)),
            in_a_flow,
            after_a_flow,
            after_a_rollback,
            as_a_tick,
        ):
            queue = Queue(new_name(), rate_limit=1, delay=None)
            use(queue)
            assert options_of(queue.name)["rate_limit"] == 1
            use(Queue(queue.name, rate_limit=2))
            assert options_of(queue.name)["rate_limit"] == 1


def test_a_runner_warns_until_the_declared_options_are_set(caplog):
    limits = {"max_bytes": "10 MB", "retention": "none", "dedup_window": "off"}
    orders = Queue(new_name(), lease="2 min", ordered="yes", dedup_until="DONE", **limits)
    push(_db, orders.name, 1)
    runner = Runner("", [orders.handler(lambda job: None)])
    runner.drain()
    ensure_queue(_db, orders, lease="3 min")
    runner.drain()
    ensure_queue(_db, orders)
    runner.drain()
    assert [text.split("declared ")[1].split(";")[0] for text in caplog.messages] == [
        "dedup_until, dedup_window, lease, max_bytes, ordered",
        "lease",
    ]


def test_the_id_of_a_push_is_a_result():
    queue, other = Queue(new_name()), new_name()

    def handle(job):
        return [job.step("push", lambda: push(job.db, other, 1)), push(job.db, other, 2)]

    job = queue.push(_db, 0)
    Runner("", [queue.handler(handle, outcomes=True)]).drain()
    pushed = [qlog_pg.assert_pushed(_db, other, n)[0]["message_id"] for n in (1, 2)]
    assert qlog_pg.job_status(_db, queue.name, job).result == list(map(str, pushed))


def test_a_follow_up_in_run_job_has_no_flow():
    runner = Runner("", {"sums": lambda job: qlog_pg.flow_members(job.db, job.flow_id)})
    with pytest.raises(TypeError, match="flow is None.*drain"):
        runner.run_job(_db, "sums", 1)


class Declared:
    def test_runners_that_start_together_create_only_the_missing_queues(self):
        async def handle(job):
            pass

        before, missing = options_of(self.queue), [new_name() for _ in range(5)]
        handler = Handler(self.adapt(handle), create={"retry_limit": 9, "delay": None})
        runners = [self.kind("", dict.fromkeys([self.queue, *missing], handler)) for _ in range(3)]
        with contextlib.ExitStack() as stack:
            ends = [stack.enter_context(self.running(runner)) for runner in runners]
            until(lambda: self.stat("waiting") == (3,) or any(end.done() for end in ends))
        assert [options_of(queue) for queue in missing] == [{"retry_limit": 9}] * 5
        assert options_of(self.queue) == before
        warning = f'queue "{self.queue}" exists without the declared retry_limit; ensure_queue()'
        assert self.logged().split("\n") == [f"{warning} sets its options"] * 3

    @libraries.direct_only
    def test_a_typed_queue_with_a_schedule_under_the_guard(self):
        seen = []

        async def handle(job):
            seen.append(job.payload)

        orders = Queue[Order](new_name(), payload=Order, retry_limit=9)
        tick = orders.schedule(new_name(), "* * * * * *", Order(0))
        self.guard_the_role()
        with self.running(self.kind("", [orders.handler(self.adapt(handle))], schedules=[tick])):
            until(lambda: seen)
            orders.push(_db, Order(1))
            orders.push_batch(_db, [Order(2), Order(3)])
            until(lambda: {order.id for order in seen} == {0, 1, 2, 3})
        assert options_of(orders.name) == {"retry_limit": 9}


class TestThreads(Declared, libraries.Db):
    pass


class TestTasks(Declared, libraries.AsyncDb):
    pass
