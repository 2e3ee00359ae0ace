"""Several services share a queue: what is done to one consumer group leaves the others alone."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from typing import Any

import libraries
import psycopg
import pytest
import qlog_pg
from qlog_pg import Handler, Queue, QueueCounts, dead_letters, ensure_queue, job_cancel
from qlog_pg import job_reschedule, pause_queue, push, queue_counts, resume_queue
from qlog_pg.db.waiting import run_blocking
from support import _db, sql, until
from test_steering import connected, kill, new_name, options_of

libraries.install_jobs()


@pytest.fixture
def queue() -> str:
    return shared_queue()


def shared_queue() -> str:
    """Return a queue with a history, and only the groups billing and search."""
    name = new_name()
    ensure_queue(_db, Queue(name, consumed_retention="1 day", retry_delay="0"), group="billing")
    ensure_queue(_db, name, group="search", start_at="new")
    return name


def groups(queue: str) -> list[str]:
    statement = "SELECT consumer_group FROM qlog.qlog_stat_consumer_groups WHERE queue = %s"
    return sorted(name for (name,) in sql(statement, queue))


def own_options(queue: str) -> Any:
    return sql("SELECT group_options FROM qlog.qlog_queues WHERE queue = %s", queue)[0][0]


def take(queue: str, group: str) -> list[Any]:
    pop = "SELECT payload FROM qlog.queue_pop(%s, 99, %s, auto_ack => true)"
    return [payload for (payload,) in sql(pop, queue, group)]


def replay(queue: str, group: str) -> list[Any]:
    sql("SELECT qlog.queue_seek(%s, %s, to_position => 0)", queue, group)
    return take(queue, group)


@contextlib.contextmanager
def as_tenant(queue: str, privilege: str) -> Iterator[None]:
    sql("SELECT qlog.queue_grant(%s, 'tenant', %s)", queue, privilege)
    with _db.transaction(force_rollback=True):
        sql("SET LOCAL ROLE tenant")
        yield


@pytest.mark.parametrize("group", ["42", "null", "it's %s :a qlog. {}"])
@pytest.mark.parametrize("library", ["psycopg", "django", "sqlalchemy", "psycopg async", "asyncpg"])
def test_each_function_takes_a_group_in_each_library(library: str, group: str) -> None:
    if library == "asyncpg" and (libraries.IS_POOLED or libraries.DRIVER != "psycopg2"):
        pytest.skip("needs asyncpg, and a session of its own")
    queue = new_name()

    async def check(db: Any) -> None:
        async def call(name: str, *arguments: Any, **options: Any) -> Any:
            function = getattr(qlog_pg, name + "_async" * ("async" in library))
            result = function(db, queue, *arguments, **{"group": group, **options})
            return await result if inspect.isawaitable(result) else result

        assert await call("ensure_queue", retry_limit=3)
        with pytest.raises(LookupError, match="start_at='oldest'"):
            await call("ensure_queue", group="other")
        assert not await call("ensure_queue", group="other", start_at="oldest")
        assert not await call("ensure_queue", retry_limit=None, concurrency_limit=5)
        assert own_options(queue) == {group: {"concurrency_limit": 5}}

        first, second, _ = qlog_pg.push_batch(_db, queue, [1, 2, 3])
        assert [await call("job_cancel", first), await call("job_cancel", first)] == [True, False]
        assert await call("job_reschedule", second, delay="1 h")
        assert not await call("job_reschedule", first, delay="1 h")
        await call("pause_queue", side="pop")
        assert (take(queue, group), take(queue, "other")) == ([], [1, 2, 3])
        await call("resume_queue")
        assert take(queue, group) == [3]
        assert await call("queue_counts") == QueueCounts(0, 0, 0, 1, 0, None)
        assert await call("dead_letters") == []

    async def main() -> None:
        async with connected(library) as db:
            await check(db)

    asyncio.run(main()) if "async" in library else run_blocking(main())


def test_a_cancelled_dead_letter_stays_in_the_backlog_and_history_of_others(queue: str) -> None:
    finished = push(_db, queue, 1)
    assert take(queue, "search") == [1]
    waiting = push(_db, queue, 2)
    kill(queue, "billing")
    assert all(job_cancel(_db, queue, each, group="billing") for each in (finished, waiting))
    assert dead_letters(_db, queue, group="billing") == []
    assert (take(queue, "search"), replay(queue, "search")) == ([2], [1, 2])


def test_a_rescheduled_dead_letter_comes_back_only_to_its_group(queue: str) -> None:
    job = push(_db, queue, 1)
    assert take(queue, "search") == [1]
    kill(queue, "billing")
    assert job_reschedule(_db, queue, job, at=datetime.now(timezone.utc), group="billing")
    until(lambda: take(queue, "billing") == [1])
    assert take(queue, "search") == []


def test_without_a_group_all_are_meant(queue: str) -> None:
    first, second = qlog_pg.push_batch(_db, queue, [1, 2])
    assert queue_counts(_db, queue).ready == 4
    assert job_cancel(_db, queue, first) and job_reschedule(_db, queue, second, delay="1 h")
    assert (take(queue, "billing"), take(queue, "search")) == ([], [])


def test_a_delayed_push_is_not_changed_for_one_of_several_groups(queue: str) -> None:
    job = push(_db, queue, 1, delay="1 h")
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        job_cancel(_db, queue, job, group="billing")
    with pytest.raises(psycopg.errors.FeatureNotSupported):
        job_reschedule(_db, queue, job, delay="1 s", group="billing")
    assert queue_counts(_db, queue, group="search").delayed == 1


def test_a_restored_job_is_steered_by_its_old_id(queue: str) -> None:
    job, old_id = push(_db, queue, 1), uuid.uuid4()
    qlog_pg.job_send(_db, queue, job, "go", group="billing")
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=os.environ["PGDATABASE"]) as admin:
        # qlog_finish_move() does this after a restore.
        statement = "UPDATE _qlog_jobs.steps SET first_id = %s WHERE message_id = %s"
        admin.execute(statement, [old_id, job])
    assert job_reschedule(_db, queue, old_id, delay="1 h", group="billing")
    assert queue_counts(_db, queue, group="billing").delayed == 1
    assert [job_cancel(_db, queue, old_id, group="billing") for _ in range(2)] == [True, False]
    assert take(queue, "search") == [1]


def test_each_group_has_its_own_counts(queue: str) -> None:
    push(_db, queue, "dies")
    kill(queue, "billing")
    qlog_pg.push_batch(_db, queue, ["runs", "is blocked"], partitions=["a", "a"])
    sql("SELECT qlog.queue_pop(%s, 1, 'billing', lease => '1 h')", queue)
    push(_db, queue, "is retried", partition="b")
    pop = "qlog.queue_pop(%s, 1, 'billing', partition => 'b')"
    sql(f"SELECT qlog.queue_nack(lease_id, retry_after => '1 h') FROM {pop}", queue)
    job_reschedule(_db, queue, push(_db, queue, "is put off"), delay="1 h", group="billing")
    push(_db, queue, "is delayed", delay="1 h")
    billing, search = (queue_counts(_db, queue, group=each) for each in ("billing", "search"))
    assert billing == QueueCounts(0, 1, 1, 3, 1, billing.oldest_ready_age)
    assert search == QueueCounts(5, 0, 0, 1, 0, search.oldest_ready_age)
    assert search.oldest_ready_age is not None and search.oldest_ready_age > timedelta(0)


def test_the_pause_of_a_group_ends_only_with_its_own_resume(queue: str) -> None:
    push(_db, queue, 1)
    pause_queue(_db, queue, group="billing")
    resume_queue(_db, queue)
    resume_queue(_db, queue, group="search")
    assert (take(queue, "billing"), take(queue, "search")) == ([], [1])
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        pause_queue(_db, queue, side="push", group="search")
    resume_queue(_db, queue, side="pop", group="billing")
    assert take(queue, "billing") == [1]


@pytest.mark.parametrize("group", ["Billing", ""])
def test_an_unknown_group_is_an_error(queue: str, group: str) -> None:
    job = push(_db, queue, 1)
    for call in (
        lambda: job_cancel(_db, queue, job, group=group),
        lambda: job_reschedule(_db, queue, job, delay="1 h", group=group),
        lambda: queue_counts(_db, queue, group=group),
        lambda: dead_letters(_db, queue, group=group or None),
    ):
        with pytest.raises(LookupError, match=r"has no .*one of \['billing', 'search'\]") as raised:
            call()
        assert isinstance(raised.value, psycopg.errors.UndefinedObject)
    for function in pause_queue, resume_queue:
        with pytest.raises(psycopg.errors.UndefinedObject):
            function(_db, queue, group=group)
    assert (take(queue, "billing"), take(queue, "search")) == ([1], [1])


def test_a_missing_queue_has_no_dead_letters_and_no_job_to_cancel() -> None:
    queue = new_name()
    assert dead_letters(_db, queue) == dead_letters(_db, queue, group="billing") == []
    with pytest.raises(LookupError, match="does not exist"):
        job_cancel(_db, queue, uuid.uuid4(), group="billing")
    with _db.transaction(force_rollback=True):
        push(_db, queue, 1)
        assert dead_letters(_db, queue) == []


@libraries.direct_only
def test_a_role_that_may_only_push_is_not_told_that_the_job_is_over(queue: str) -> None:
    job = push(_db, queue, 1)
    with as_tenant(queue, "push"), pytest.raises(PermissionError, match="pop or manage"):
        job_cancel(_db, queue, job, group="billing")
    for privilege in "pop", "manage":
        other = shared_queue()
        job = push(_db, other, 1)
        with as_tenant(other, privilege):
            assert [job_cancel(_db, other, job, group="billing") for _ in "12"] == [True, False]


def test_a_group_is_the_only_one_of_a_new_queue() -> None:
    orders = Queue[int](new_name(), lease="1 h", retry_limit=9)
    assert [ensure_queue(_db, orders, group="billing", retry_limit=3) for _ in "12"] == [
        True,
        False,
    ]
    assert groups(orders.name) == ["billing"]
    assert own_options(orders.name) == {"billing": {"retry_limit": 3}}

    # Another service has another idea of the queue, which must not reach the first.
    ensure_queue(_db, Queue(orders.name, lease="1 s"), group="search", start_at="new")
    assert options_of(orders.name) == {"lease": "3600 s", "retry_limit": 9}

    plain = new_name()
    assert ensure_queue(_db, plain, group="") and groups(plain) == [""]


def test_a_further_group_needs_a_start(queue: str) -> None:
    push(_db, queue, 1)
    ((between,),) = sql("SELECT clock_timestamp()")
    push(_db, queue, 2)
    with pytest.raises(LookupError, match="start_at='oldest'.*start_at='new'"):
        ensure_queue(_db, queue, group="oldest", retry_limit=1)
    assert (groups(queue), own_options(queue)) == (["billing", "search"], {})
    for group, start_at in {"oldest": "oldest", "new": "new", "time": between}.items():
        assert not ensure_queue(_db, queue, group=group, start_at=start_at)
    ensure_queue(_db, queue, group="new", start_at="oldest")  # This moves no existing group.
    assert [take(queue, each) for each in ("oldest", "new", "time")] == [[1, 2], [], [2]]


def test_a_migration_sees_its_own_groups(queue: str) -> None:
    new = new_name()
    with _db.transaction():
        for each in queue, new:
            ensure_queue(_db, each, group="audit", start_at="oldest", retry_limit=1)
            ensure_queue(_db, each, group="audit", retry_limit=None, rate_limit=5)
        sql("SELECT qlog.queue_unsubscribe(%s, 'search')", queue)
        ensure_queue(_db, queue, group="search", start_at="oldest")
    assert (groups(queue), groups(new)) == (["audit", "billing", "search"], ["audit"])
    assert own_options(queue) == own_options(new) == {"audit": {"rate_limit": 5}}


def test_a_bad_declaration_changes_nothing(queue: str) -> None:
    new = new_name()
    for each in queue, new:
        for value in "1 h", None:
            with pytest.raises(TypeError, match="cannot have lease.*without group"):
                ensure_queue(_db, each, group="audit", start_at="new", lease=value)
        with pytest.raises(psycopg.DataError):
            ensure_queue(_db, each, group="audit", start_at="new", rate_limit=1, retry_limit="x")
        with pytest.raises(psycopg.DataError):
            ensure_queue(_db, each, group="audit", start_at="first")
        with pytest.raises(ValueError, match="time zone"):
            ensure_queue(_db, each, group="audit", start_at=datetime(2020, 1, 1))
        with pytest.raises(TypeError, match="needs a group"):
            ensure_queue(_db, each, start_at="new")
    assert (groups(queue), own_options(queue), groups(new)) == (["billing", "search"], {}, [])


@libraries.direct_only
def test_only_a_change_needs_the_privilege_manage(queue: str) -> None:
    options: dict[str, Any] = {"retry_limit": 3, "rate_limit": 5, "rate_period": "2 min"}
    ensure_queue(_db, queue, group="billing", **options)
    with as_tenant(queue, "pop"):
        for start_at in None, "oldest":
            ensure_queue(_db, queue, group="billing", start_at=start_at, **options)
        ensure_queue(_db, queue, group="search", retry_limit=None)
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            ensure_queue(_db, queue, group="billing", retry_limit=4)
    with as_tenant(queue, "pop"), pytest.raises(psycopg.errors.InsufficientPrivilege):
        ensure_queue(_db, queue, group="audit", start_at="new")
    with as_tenant(queue, "pop"), pytest.raises(LookupError, match="has no consumer group"):
        ensure_queue(_db, queue, group="audit")


@pytest.mark.parametrize("autocommit", [True, False])
def test_services_declare_their_groups_at_the_same_moment(autocommit: bool) -> None:
    queue, names = new_name(), ["billing", "search", "audit"] * 2
    together = threading.Barrier(len(names))

    def declare(group: str) -> bool:
        with psycopg.connect(autocommit=autocommit, prepare_threshold=None) as db:
            together.wait()
            return ensure_queue(db, queue, group=group, start_at="oldest", retry_limit=len(group))

    with ThreadPoolExecutor(len(names)) as threads:
        assert sum(threads.map(declare, names)) == 1
    assert groups(queue) == sorted(set(names))
    assert own_options(queue) == {name: {"retry_limit": len(name)} for name in names}


class Runners(libraries.Library):
    __test__ = False

    def setUp(self) -> None:
        super().setUp()
        self.queue = shared_queue()
        self.seen: list[Any] = []

    async def note(self, job: Any) -> None:
        self.seen.append(job.payload)

    def service(self, group: str | None, create: bool = False, conninfo: str = "") -> Any:
        handler = Handler(self.adapt(self.note), create=create)
        return self.kind(conninfo, {self.queue: handler}, group=group, concurrency=1)

    def drain(self, runner: Any, **options: Any) -> None:
        if inspect.iscoroutine(result := runner.drain(**options)):
            asyncio.run(result)

    def test_create_subscribes_a_missing_group_from_the_oldest_message(self) -> None:
        self.queue = new_name()
        self.drain(self.service("billing", create=True))
        assert self.logged() == ""
        self.push(1, 2)
        for group in "billing", "search", "search":
            self.drain(self.service(group, create=True))
        assert (self.seen, groups(self.queue)) == ([1, 2, 1, 2], ["billing", "search"])
        assert self.logged().count('added the consumer group "search"') == 1

    @libraries.direct_only
    def test_create_needs_no_privilege_manage_for_a_group_that_is_there(self) -> None:
        tenant = "options='-c role=tenant'"
        sql("SELECT qlog.queue_grant(%s, 'tenant', 'pop')", self.queue)
        self.push(1)
        subscribe = f"EXECUTE ON FUNCTION {os.environ['QLOG_SCHEMA']}.queue_subscribe"
        database = os.environ["PGDATABASE"]
        with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=database, autocommit=True) as admin:
            admin.execute(f"REVOKE {subscribe} FROM PUBLIC")
            try:
                self.drain(self.service("billing", True, tenant))
            finally:
                admin.execute(f"GRANT {subscribe} TO PUBLIC")
        with pytest.raises(psycopg.errors.UndefinedObject, match="audit"):
            self.drain(self.service("audit", True, tenant))
        ensure_queue(_db, self.queue, auto_subscribe=True)
        self.drain(self.service("audit", True, tenant))
        assert self.seen == [1, 1]

    def test_a_misspelled_or_forgotten_group_stops_the_runner(self) -> None:
        self.push(1)
        for group, create in ("Billing", False), (None, False), (None, True):
            for start in self.run_runner, self.drain:
                with pytest.raises(psycopg.errors.UndefinedObject, match="consumer group"):
                    start(self.service(group, create))
        assert (self.seen, groups(self.queue)) == ([], ["billing", "search"])

    def test_a_runner_stops_when_its_group_is_dropped(self) -> None:
        async def work(job: Any) -> None:
            self.seen.append(job.payload)
            await self.block()

        self.push(1)
        runner = self.kind(
            "", {self.queue: Handler(self.adapt(work), create=True)}, group="billing"
        )
        with pytest.raises(psycopg.errors.UndefinedObject, match="billing"):
            with self.running(runner) as end:
                until(lambda: self.seen)
                sql("SELECT qlog.queue_unsubscribe(%s, 'billing', force => true)", self.queue)
                self.go.set()
                until(end.done)
        assert (groups(self.queue), take(self.queue, "search")) == (["search"], [1])

    def test_a_runner_knows_the_last_attempt_of_its_group(self) -> None:
        async def fail(job: Any) -> None:
            self.seen.append(job.is_last_attempt)
            raise ValueError("no tax rate")

        async def on_death(job: Any, error: BaseException) -> None:
            self.seen.append(f"died in attempt {job.attempt}")

        ensure_queue(_db, self.queue, retry_limit=1)
        ensure_queue(_db, self.queue, group="audit", start_at="new", retry_limit=0)
        ensure_queue(_db, self.queue, group="billing", retry_limit=2)
        self.push(1)
        for group, limit in {"audit": 0, "search": 1, "billing": 2}.items():
            self.seen.clear()
            self.drain(self.runner(fail, group=group, on_death=self.adapt(on_death)))
            assert self.seen == [False] * limit + [True, f"died in attempt {limit + 1}"]

    def test_drain_leaves_the_jobs_of_a_paused_group(self) -> None:
        self.push(1)
        pause_queue(_db, self.queue, group="billing")
        self.drain(self.service("billing"))
        assert self.seen == []
        self.drain(self.service("search"))
        assert self.seen == [1]

    def test_drain_names_the_limit_of_its_group(self) -> None:
        ensure_queue(_db, self.queue, group="billing", rate_limit=1, rate_period="1 h")
        self.push(1, 2)
        with pytest.raises(TimeoutError, match="held back by rate_limit"):
            self.drain(self.service("billing"), timeout="3 s")
        assert self.seen == [1]


class TestThreads(Runners, libraries.Db):
    __test__ = True


class TestTasks(Runners, libraries.AsyncDb):
    __test__ = True
