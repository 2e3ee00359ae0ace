"""The priority of a job, from each way of pushing to the handler."""

import asyncio
import enum
import threading
import uuid

import libraries
import psycopg
import pytest
import qlog_pg
from django.db import connection
from qlog_pg import AsyncProducer, Producer, Queue, Runner, Schedule, flow_open, push, push_batch
from support import _db, sql, until

libraries.install_jobs()


class Plan(enum.IntEnum):
    PAID = 7


@pytest.fixture
def queue():
    return f"q{uuid.uuid4().hex}"


def drained(queue):
    """Return what the handler sees of each job, in the order of their runs."""
    seen = []

    def note(job):
        seen.append((job.payload_bytes or job.payload, job.priority, job.headers))

    Runner("", {queue: note}, concurrency=1).drain()
    return seen


@pytest.mark.parametrize("db", [_db, connection], ids=["psycopg", "django"])
def test_each_way_of_pushing(db, queue):
    push(db, queue, "low", priority=-100)
    push(db, queue, "plain", priority=0, headers=[1], dedup_id="a", on_duplicate="error")
    push(db, queue, b"bytes", priority=1, prepare=True)
    push_batch(db, queue, ["a", "b"], headers=[{"h": 1}, None], priority=2)
    push_batch(db, queue, [b"c"], priority=3, on_duplicate="error")
    Queue(queue).push(db, "typed", priority=Plan.PAID)
    with Producer() as producer:
        producer.push(queue, "shared", priority=100, partition="ann")
    assert drained(queue) == [
        ("shared", 100, None),
        ("typed", 7, None),
        (b"c", 3, None),
        ("a", 2, {"h": 1}),
        ("b", 2, None),
        (b"bytes", 1, None),
        ("plain", 0, [1]),
        ("low", -100, None),
    ]


@pytest.mark.parametrize("db", [_db, connection], ids=["psycopg", "django"])
def test_a_batch_has_mixed_priorities(db, queue):
    typed = Queue(queue, retry_limit=1)
    typed.push_batch(db, [1, 2, 3], headers=[{"h": 1}, None, [3]], priority=[-1, Plan.PAID, None])
    push_batch(db, queue, iter([b"a", b"b"]), priority=iter([2, 3]))
    assert push_batch(db, queue, [], priority=[]) == []
    for wrong in [1], [1, 2, 3], [1, 101], {1, 2}:
        with pytest.raises(ValueError, match="priority"):
            push_batch(db, queue, [1, 2], priority=wrong)
    for flow in None, uuid.uuid4():
        with pytest.raises(ValueError, match="priority"):
            push(db, queue, 1, priority=[1], flow=flow)
    with pytest.raises(Exception, match="headers"):
        push_batch(db, queue, [1], headers=[None, None], priority=[1])
    assert drained(queue) == [
        (2, 7, None),
        (b"b", 3, None),
        (b"a", 2, None),
        (3, 0, [3]),
        (1, -1, {"h": 1}),
    ]
    assert sql("SELECT options FROM qlog.qlog_queues WHERE queue = %s", queue) == [(typed.options,)]


def test_a_group_has_mixed_priorities_and_a_refusal_fails_only_its_own_push(queue):
    qlog_pg.ensure_queue(_db, f"{queue}.numbered", numbered=True)

    async def push_all():
        async with AsyncProducer() as producer:
            pushes = [producer.push(queue, n, priority=n) for n in (-1, 0, 2, 1)]
            refused = producer.push(f"{queue}.numbered", 0, priority=1)
            return await asyncio.gather(*pushes, refused, return_exceptions=True)

    assert asyncio.run(push_all())[-1].sqlstate == "0A000"
    assert drained(queue) == [(n, n, None) for n in (2, 1, 0, -1)]


def test_members_and_follow_ups(queue):
    with psycopg.connect(prepare_threshold=None) as db:
        flow = flow_open(db, queue, "end", headers={"h": 1}, priority=-3)
        push(db, queue, "plain", flow=flow)
        push(db, queue, "one", flow=flow, headers={"h": 2}, priority=1)
        push_batch(db, queue, ["a", "b"], flow=flow, priority=2)
        push_batch(db, queue, ["c", "d"], flow=flow, priority=[-1, 3])
    member = {"qlog_flow": str(flow)}
    assert drained(queue) == [
        ("d", 3, member),
        ("a", 2, member),
        ("b", 2, member),
        ("one", 1, {"h": 2, **member}),
        ("plain", 0, member),
        ("c", -1, member),
        ("end", -3, {"h": 1, "qlog_after_flow": str(flow)}),
    ]


def test_a_tick(queue):
    schedule = Queue(queue).schedule(queue, "* * * * * *", "tick", priority=9)
    seen = []
    runner = Runner("", {queue: seen.append}, schedules=[schedule])
    qlog_pg.ensure_queue(_db, queue)
    thread = threading.Thread(target=runner.run)
    thread.start()
    try:
        until(lambda: seen)
    finally:
        runner.stop()
        thread.join()
    assert (seen[0].priority, sorted(seen[0].headers)) == (9, ["schedule", "tick"])


def test_dead_letters_and_the_helpers_for_tests(queue):
    push(_db, queue, 1, headers={"h": 1}, priority=4)
    qlog_pg.assert_pushed(_db, queue, priority=4, headers={"h": 1})
    sql("SELECT qlog.queue_reject(lease_id) FROM qlog.queue_pop(%s)", queue)
    [letter] = qlog_pg.dead_letters(_db, queue)
    assert (letter.priority, letter.headers) == (4, {"h": 1})
    runner = Runner("", {queue: lambda job: (job.priority, job.headers)})
    assert runner.run_job(None, queue, 1, priority=5) == (5, None)
    assert runner.run_job(None, queue, 1) == (0, None)


@pytest.mark.parametrize(
    "options",
    [
        *({"priority": each} for each in (101, -101, 1.5, "1", True)),
        {"headers": {"qlog_priority": 1}},
    ],
    ids=str,
)
def test_a_refusal_changes_nothing(queue, options):
    of_batch = {name: [each] if name == "headers" else each for name, each in options.items()}
    typed = Queue(queue, retry_limit=1)
    with psycopg.connect(prepare_threshold=None) as db, Producer() as producer:
        calls = [
            lambda: typed.push(db, 1, **options),
            lambda: typed.push(db, 1, flow=uuid.uuid4(), **options),
            lambda: typed.push_batch(db, [1], **of_batch),
            lambda: producer.push(typed, 1, **options),
            lambda: flow_open(db, typed, 1, **options),
        ]
        if "priority" in options:
            calls.append(lambda: Schedule("s", "* * * * *", queue=typed, **options))
        for call in calls:
            with pytest.raises(ValueError, match="priority") as caught:
                call()
            assert caught.value.sqlstate == "22023"
        assert db.info.transaction_status != psycopg.pq.TransactionStatus.INERROR
    assert sql("SELECT 1 FROM qlog.qlog_queues WHERE queue = %s", queue) == []


def test_that_key_deeper_in_the_headers_is_data(queue):
    headers = {"from": {"qlog_priority": 9}, "name": "qlog_priority"}
    push(_db, queue, 1, headers=headers)
    assert drained(queue) == [(1, 0, headers)]
