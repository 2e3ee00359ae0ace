"""Real workers, through their features and their troubles."""
import os
import signal
import threading
import uuid

import psycopg
import pytest
from celery import chord, group
from conftest import PATIENCE, Shop, direct_url, slow, until
from kombu import Queue
from kombu.asynchronous import Hub
from qlog_pg.celery.loop import Loop

PONG = {"w@test": {"ok": "pong"}}
CONTROL_QUEUES = "SELECT queue FROM qlog.qlog_queues WHERE queue LIKE '%QUEUE.pidbox'"
DEAD = "SELECT headers->>'task', reason FROM qlog.qlog_dead_letters WHERE queue = 'QUEUE' ORDER BY 1"


@pytest.mark.parametrize("order, runs", [("higher_first", ["9", "3", "0"]), ("lower_first", ["0", "3", "9"])])
def test_priorities(shop: Shop, order: str, runs: list[str]) -> None:
    shop.configure(broker_transport_options={"priorities": order})
    for priority in (3, 0, 9):
        shop.send("note", str(priority), priority=priority)
    shop.worker("solo")
    until(lambda: len(shop.runs()) == 3)
    assert (shop.folder / "runs").read_text().split() == runs


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo"])
def test_features(shop: Shop, pool: str) -> None:
    worker = shop.worker(pool)
    add, total = shop.app.tasks["add"], shop.app.tasks["total"]
    results = [(add.s(1, 2) | add.s(4)).delay(), group(add.s(n, n) for n in range(3)).delay(),
               chord([add.s(1, 1), add.s(2, 2)])(total.s()), shop.send("fail_twice")]
    assert [result.get(PATIENCE) for result in results] == [7, [0, 2, 4], 6, 2]

    expired = shop.send("note", "expired", countdown=0.2, expires=0.1)
    shop.app.control.revoke("doomed")
    assert shop.ping() == [PONG]  # Commands keep their order.
    revoked = shop.send("note", "revoked", task_id="doomed")
    shop.send("note", "topic", exchange=f"{shop.queue}.topics", routing_key="feed.news")
    shop.send("note", "unbound", exchange=f"{shop.queue}.topics", routing_key="food.news")
    shop.send("note", "broadcast", queue=f"{shop.queue}.all")
    shop.send("note", "tomorrow", countdown=86400)
    until(lambda: shop.states() == ["delayed"] and len(shop.runs()) >= 2)
    assert (expired.state, revoked.state, shop.runs()) == ("REVOKED", "REVOKED", ["broadcast", "topic"])

    # A warm shutdown acknowledges what has run, and gives the rest back at no cost.
    for _ in range(6):
        shop.send("hold", "last")
    until(lambda: "last" in shop.runs())
    if pool != "solo":
        # Let the worker come to rest. Celery can lose track of a task that it hands out during the signal.
        until(lambda: shop.runs().count("last") == 2 and "ready" not in shop.states())
        assert shop.ping() == [PONG]
    worker.terminate()
    until(lambda: "Warm shutdown" in shop.log())
    (shop.folder / "last").touch()
    assert worker.wait(PATIENCE) == 0
    assert shop.states() == ["delayed"] + ["ready"] * (6 - shop.runs().count("last"))
    assert shop.sql(CONTROL_QUEUES) == []


def test_beat_and_events(shop: Shop) -> None:
    shop.configure(beat_schedule={"often": {"task": "add", "schedule": 1, "args": [20, 22]}})
    shop.start("beat")
    shop.worker("prefork", "--task-events")
    events = []
    with shop.app.connection() as connection:
        for _ in shop.app.events.Receiver(connection, {"task-succeeded": events.append}).itercapture(limit=10 * PATIENCE, timeout=PATIENCE):
            if events:
                break
    assert events[0]["result"] == "42"


def test_results_by_rpc_and_a_dropped_queue(shop: Shop) -> None:
    shop.configure(result_backend="rpc://")
    shop.worker("solo")
    assert shop.send("add", 1, 2).get(PATIENCE) == 3
    shop.sql("SELECT qlog.queue_drop('QUEUE.feeds')")
    assert shop.send("add", 3, 4).get(PATIENCE) == 7


def test_a_worker_names_a_missing_default_group_and_waits_for_it(shop: Shop) -> None:
    shop.sql("SELECT qlog.queue_create('QUEUE'), qlog.queue_subscribe('QUEUE', 'audit'), qlog.queue_unsubscribe('QUEUE', '')")
    shop.sql("SELECT qlog.queue_grant('QUEUE', 'app', 'all')")
    shop.send("note", "kept")
    shop.worker("solo")
    until(lambda: "default consumer group" in shop.log())
    shop.sql("SELECT qlog.queue_subscribe('QUEUE', '', 'oldest')")
    until(lambda: shop.runs() == ["kept"])


def test_a_blocked_worker_renews_and_drops_abandoned_queues(shop: Shop) -> None:
    shop.configure(broker_transport_options={"lease": "20 s"})
    replies, events, with_task, for_tasks = f"{uuid.uuid4()}.reply.pidbox", f"celeryev.{uuid.uuid4()}", f"bcast.{uuid.uuid4()}", f"{shop.queue}.brief"
    names = (replies, events, with_task, for_tasks)
    with shop.app.connection() as connection:
        for name in names:
            Queue(name, durable=False, auto_delete=True, expires=1)(connection).declare()
        connection.Producer().publish("an event", routing_key=events)
    shop.send("note", "unread", queue=Queue(with_task, auto_delete=True))
    shop.sql(f"UPDATE qlog_celery.binding SET expires_at = now() WHERE queue IN {names}")
    for name in ("running", "prefetched"):
        shop.send("hold", name)
    shop.worker("solo")
    until(lambda: shop.sql("SELECT messages FROM qlog.qlog_leases WHERE queue = 'QUEUE' AND renewals > 0") == [(2,)])
    until(lambda: shop.sql(f"SELECT queue FROM qlog_celery.binding WHERE queue IN {names}") == [(for_tasks,)])
    with shop.app.connection() as connection:
        connection.Producer().publish("a late reply", routing_key=replies)
    until(lambda: shop.sql(f"SELECT queue FROM qlog.qlog_queues WHERE queue IN {names} ORDER BY 1") == [(with_task,), (for_tasks,)])
    assert len(shop.sql(CONTROL_QUEUES)) == 1


@pytest.mark.parametrize("pool, retry_limit", [("prefork", 3), ("threads", 1)])
def test_only_the_task_that_kills_its_worker_dies(shop: Shop, pool: str, retry_limit: int) -> None:
    # Tasks from several queues have a lease each, so the server cannot tell that they were held together.
    others = [f"{shop.queue}.{n}" for n in range(3)]
    shop.send("kill_worker")
    shop.send("note", "behind")
    for name in others:
        shop.send("linger", "beside", 1, queue=name)
    shop.sql(f"SELECT qlog.queue_set(queue, 'retry_limit', '{retry_limit}') FROM qlog.qlog_queues WHERE queue LIKE 'QUEUE%'")

    def is_settled() -> bool:
        return not shop.sql("SELECT 1 FROM qlog.qlog_messages WHERE queue LIKE 'QUEUE%' AND state <> 'dead'")

    while not is_settled():
        worker = shop.worker(pool, "--concurrency=4", "--without-mingle", "--queues", ",".join([shop.queue, *others]))
        until(lambda: is_settled() or worker.poll() is not None)
        assert worker.poll() in (None, -signal.SIGKILL)
        shop.sql("SELECT qlog.queue_renew(lease_id, '1 ms') FROM qlog.qlog_leases WHERE queue LIKE 'QUEUE%'")
    assert shop.sql("SELECT headers->>'task' FROM qlog.qlog_messages WHERE queue LIKE 'QUEUE%'") == [("kill_worker",)]
    assert "behind" in shop.runs() and shop.runs().count("beside") >= 3


def test_other_dead_letters(shop: Shop) -> None:
    shop.send("kill_child")
    shop.send("refuse")
    shop.app.send_task("unknown")
    shop.sql("SELECT qlog.queue_set('QUEUE', 'retry_limit', '1'), qlog.queue_push('QUEUE', '[1]')")
    shop.send("note", "innocent")
    shop.worker("prefork")
    until(lambda: len(shop.sql(DEAD)) == len(shop.states()))
    assert shop.sql(DEAD) == [("kill_child", "requeued by Celery"), ("refuse", "rejected by Celery"), ("unknown", "rejected by Celery"),
                              (None, "not a message of Celery")]
    assert shop.runs() == ["innocent", "killer", "killer"]


@slow
def test_a_task_that_old_workers_do_not_know_can_be_redriven(shop: Shop) -> None:
    old = shop.worker("solo")
    shop.app.send_task("novel", ["new"])
    until(lambda: shop.states() == ["dead"])
    old.terminate()
    assert old.wait(PATIENCE) == 0
    shop.configure(is_new_release=True)
    shop.worker("solo")
    shop.sql("SELECT qlog.queue_redrive('QUEUE')")
    until(lambda: shop.runs() == ["new"])


def test_a_role_without_create(shop: Shop) -> None:
    shop.sql("CREATE ROLE QUEUE LOGIN")
    shop.admin.execute(f"GRANT USAGE ON SCHEMA {os.environ['QLOG_SCHEMA']} TO {shop.queue}")
    shop.sql("SELECT qlog.queue_create('QUEUE'), qlog.queue_grant('QUEUE', 'QUEUE', 'push, pop')")
    shop.configure(broker_url=direct_url(shop.queue), task_queues=None)
    worker = shop.worker("prefork")
    assert shop.send("fail_twice").get(PATIENCE) == 2
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        shop.send("note", "unprepared", queue=f"{shop.queue}.new")
    with pytest.raises(LookupError, match="needs privileges on qlog_celery.binding"):
        shop.send("note", "unrouted", exchange="other", routing_key="key")
    assert shop.app.control.ping(timeout=0.1) == []
    worker.terminate()
    assert (worker.wait(PATIENCE), shop.log().count("remote control and events do not work")) == (0, 1)


def test_no_task_runs_twice_through_a_restart(shop: Shop) -> None:
    shop.configure(broker_url=direct_url("app"))
    results = {name: shop.send("hold", name) for name in ("ends_during", "ends_after", "prefetched")}
    shop.worker("prefork", "--task-events")
    until(lambda: len(shop.runs()) == 2)
    with shop.outage():
        (shop.folder / "ends_during").touch()
        until(lambda: results["ends_during"].ready() and "not available" in shop.log())
    shop.send("note", "new")
    for name in ("ends_after", "prefetched"):
        (shop.folder / name).touch()
    until(lambda: shop.states() == [])
    assert (shop.runs(), shop.ping()) == (["ends_after", "ends_during", "new", "prefetched"], [PONG])


def test_two_threads_hear_one_ring() -> None:
    """The workers that celery.contrib.testing starts in one process all poll the same hub."""
    def hear_in_another_thread() -> None:
        thread = threading.Thread(target=on_bell, daemon=True)
        thread.start()
        thread.join(PATIENCE)
        assert not thread.is_alive()

    def deliver() -> bool:
        steps.append("begin")
        if len(steps) == 1:
            hear_in_another_thread()
        steps.append("end")
        return False

    steps: list[str] = []
    hub, loop = Hub(), Loop(deliver, lambda: False)
    loop.attach(hub)
    ((on_bell, _),) = hub.readers.values()
    loop.wake()
    for _ in range(2):
        hear_in_another_thread()
    loop.detach()
    assert steps == ["begin", "end"] * 2
