"""Tasks that send while the server is away, and connections that break."""
import contextlib
import os
import random
import signal
import socket
import time
from types import SimpleNamespace
from unittest import mock

import pytest
from celery import chain, chord
from celery.signals import task_received
from celery.worker.heartbeat import Heart
from conftest import ADMIN, IS_RELEASE_RUN, PATIENCE, Shop, direct_url, slow, until
from kombu.asynchronous import Hub
from kombu.asynchronous.semaphore import LaxBoundedSemaphore
from kombu.exceptions import OperationalError
from qlog_pg.celery import full_server, outages
from qlog_pg.celery.loop import Loop
from qlog_pg.celery.urls import is_same_broker

SEED = os.environ.get("QLOG_SEED", "1")
WAITS = "a task waits for the broker"


def send_wave(shop: Shop, gate: str, chance: random.Random) -> set[str]:
    """Send a retry, a chain and a chord. Three tasks wait at the gate. Return the names of all steps."""
    names = []

    def step(kind: str, retries: int):
        names.append(f"{gate}:{kind}{len(names)}")
        return shop.app.tasks["step"].si(names[-1], gate, retries)

    step("retry", chance.randint(1, 3)).delay()
    chain(step("link", 0), *[step("link", chance.randint(0, 1)) for _ in range(chance.randint(1, 3))]).delay()
    chord([step("header", chance.randint(0, 1))])(step("callback", chance.randint(0, 1)), interval=0.1)
    until(lambda: shop.runs().count(gate) >= 3)
    return set(names)


@pytest.mark.parametrize("pool, acks_late", [("prefork", False), pytest.param("prefork", True, marks=slow), pytest.param("threads", True, marks=slow)])
def test_restarts_lose_nothing_that_a_calm_twin_runs(shop: Shop, pool: str, acks_late: bool) -> None:
    # Kombu's own retries would only call for longer outages.
    shop.configure(broker_url=direct_url("app"), task_acks_late=acks_late, task_publish_retry=False, result_chord_retry_interval=0.1)
    shop.worker(pool, "--concurrency=4", "--without-mingle")

    def run_wave(gate: str, chance: random.Random) -> set[str]:
        names = send_wave(shop, gate, chance)
        if gate.startswith("calm"):
            (shop.folder / gate).touch()
        else:
            with shop.outage(chance.choice(["fast", "immediate"])):
                (shop.folder / gate).touch()
                time.sleep(chance.uniform(0.5, 1.5))
        give_up_at = time.monotonic() + PATIENCE / 2
        until(lambda: names <= set(shop.runs()) or time.monotonic() > give_up_at)
        return {name.removeprefix(gate) for name in names & set(shop.runs())}

    for wave in range(3 if IS_RELEASE_RUN else 1):
        calm, restarted = (run_wave(f"{twin}{wave}", random.Random(f"{SEED} {pool} {wave}")) for twin in ("calm", "restarted"))
        assert len(calm) >= 5
        assert restarted == calm, f"QLOG_SEED={SEED}"
    until(lambda: shop.states() == [])


@pytest.mark.parametrize("pool", ["threads", pytest.param("prefork", marks=slow), pytest.param("solo", marks=slow)])
def test_a_cold_shutdown_ends_the_wait_and_keeps_the_task(shop: Shop, pool: str) -> None:
    shop.configure(broker_url=direct_url("app"))
    shop.send("step", "done", "gate", 1)
    worker = shop.worker(pool, "--without-mingle", "--task-events")
    until(shop.runs)
    with shop.outage():
        (shop.folder / "gate").touch()
        until(lambda: WAITS in shop.log())
        worker.send_signal(signal.SIGQUIT)
        worker.wait(PATIENCE)
    assert shop.states() == ["leased"]


@slow
def test_a_task_that_a_cold_shutdown_interrupts_runs_again(shop: Shop) -> None:
    shop.send("step", "done", "gate")
    worker = shop.worker("prefork", "--without-mingle")
    until(shop.runs)
    worker.send_signal(signal.SIGQUIT)
    worker.wait(PATIENCE)
    (shop.folder / "gate").touch()
    shop.worker("solo", "--without-mingle")
    until(lambda: shop.states() == [])
    assert shop.runs() == ["done", "gate", "gate"]


@slow
def test_a_warm_shutdown_waits_for_the_send(shop: Shop) -> None:
    shop.configure(broker_url=direct_url("app"), task_acks_late=False)
    shop.send("step", "done", "gate", 1)
    worker = shop.worker("prefork", "--without-mingle")
    until(lambda: shop.runs() and not shop.states())
    with shop.outage():
        (shop.folder / "gate").touch()
        until(lambda: WAITS in shop.log())
        worker.terminate()
    assert worker.wait(PATIENCE) == 0
    assert shop.states() == ["ready"] or "done" in shop.runs()


def test_time_limits_end_the_wait(shop: Shop) -> None:
    shop.configure(broker_url=direct_url("app"))
    shop.send("step", "soft", "gate", 1, soft_time_limit=5)
    shop.send("step", "hard", "gate", 1, time_limit=5)
    shop.worker("prefork", "--without-mingle")
    until(lambda: len(shop.runs()) >= 2)
    with shop.outage():
        (shop.folder / "gate").touch()
        until(lambda: "SoftTimeLimitExceeded" in shop.log() and "Hard time limit" in shop.log())


def test_prefetched_tasks_wait_for_the_end_of_an_outage(shop: Shop) -> None:
    """Only the four running tasks meet the outage. The worker finds its transport by the URL."""
    shop.configure(broker_transport=None, broker_url=direct_url("app"))
    for _ in range(28):
        shop.send("step", "done", "gate")
    shop.worker("prefork", "--concurrency=4", "--without-mingle")
    until(lambda: len(shop.runs()) == 4 and shop.states().count("leased") == 16)
    with shop.outage():
        until(lambda: "the broker is not available" in shop.log())
        time.sleep(2)  # The worker tries a new connection after half a second.
        (shop.folder / "gate").touch()
        until(lambda: shop.runs().count("done") >= 4)
        time.sleep(1)
        assert shop.runs().count("gate") == 4
    until(lambda: shop.states() == [])
    assert shop.runs().count("done") == 28


@pytest.mark.parametrize("prefetch, expected", [(2, [0, 1]), (3, [0, 1, 2])])
def test_held_tasks_start_first_and_without_a_pop(shop: Shop, prefetch: int, expected: list[int]) -> None:
    """The test plays a worker without remote control, whose last renewal has found no server."""
    semaphore, started = LaxBoundedSemaphore(0), []

    class Request(SimpleNamespace):
        def execute_using_pool(self, _: object) -> None:
            started.extend(self.message.decode()[0])

    def receive(message: object) -> None:
        request = Request(message=message)
        task_received.send(sender=consumer, request=request)
        consumer.on_task_request(request)

    consumer = mock.Mock(pool=mock.Mock(is_green=False), controller=mock.Mock(semaphore=semaphore))
    consumer.on_task_request = lambda request: semaphore.acquire(lambda: request.execute_using_pool(consumer.pool))
    shop.configure(broker_transport_options={"lease": "1 h"})
    for number in range(3):
        shop.send("note", number)
    with shop.app.connection() as connection:
        channel, transport = connection.channel(), connection.transport
        channel.basic_qos(prefetch_count=2)
        channel.basic_consume(shop.queue, False, receive, "tag")
        for _ in range(2):
            until(channel.deliver)
        transport.database.away_at = time.monotonic()
        for _ in range(3):
            semaphore.grow()
        assert started == []
        channel.basic_qos(prefetch_count=prefetch)
        time.sleep(0.02)  # A worker with few free places pauses between two pops.
        transport._deliver_next()
        assert started == expected


def test_a_task_waits_only_for_its_own_broker(shop: Shop) -> None:
    shop.configure(broker_url=direct_url("app"), broker_transport_options={"max_retries": 0})
    for _ in range(2):
        shop.send("try_to_send", "other", direct_url("app", host=shop.folder, dbname="other"))
    for _ in range(10):
        shop.send("note", "mail")
    shop.worker("threads", "--concurrency=1", "--without-mingle")
    until(lambda: shop.states() == [] or WAITS in shop.log())
    assert shop.runs() == ["failed:other"] * 2 + ["mail"] * 10

    shop.send("try_to_send", shop.queue, direct_url("app", application_name="respelled"), "gate")
    until(lambda: "gate" in shop.runs())
    with shop.outage():
        (shop.folder / "gate").touch()
        until(lambda: WAITS in shop.log() or f"failed:{shop.queue}" in shop.runs())
    until(lambda: shop.states() == [])
    assert f"sent:{shop.queue}" in shop.runs()


@pytest.mark.parametrize("is_own, waited, states", [(True, 3600, ["ready"]), (False, 0, [])])
def test_a_send_outlasts_an_outage_of_an_hour_only_at_its_own_broker(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory,
    is_own: bool, waited: int, states: list[str],
) -> None:
    """The test sends as a task would. Each pause takes a minute, and the server's socket appears after an hour."""
    sockets, pauses = tmp_path_factory.mktemp("s") / "s", []  # The path of a socket must be short.

    def sleep(_: float) -> None:
        pauses.append(60)
        if sum(pauses) == 3600:
            sockets.symlink_to(ADMIN["host"])

    monkeypatch.setattr(outages, "time", SimpleNamespace(monotonic=lambda: sum(pauses), sleep=sleep))
    monkeypatch.setattr(outages, "is_send_of_running_task", lambda: True)
    monkeypatch.setattr("celery._state.get_current_worker_task", lambda: shop.app.tasks["note"])
    url = direct_url("app", host=sockets)
    shop.configure(broker_url=url if is_own else direct_url("app", dbname="other"))
    with shop.app.connection(url, transport_options={"max_retries": 0}) as connection:
        with contextlib.nullcontext() if is_own else pytest.raises(OperationalError):
            shop.send("note", "next", connection=connection, retry=False)
    assert (sum(pauses), shop.states()) == (waited, states)


def test_a_heartbeat_does_not_wait_for_the_end_of_an_outage(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    """It runs in the event loop, which must go on to enforce time limits."""
    shop.configure(broker_url=direct_url("app"))
    with shop.app.connection() as connection, shop.app.events.Dispatcher(connection) as events:
        heart = Heart(mock.Mock(), events)
        heart.start()
        (_, beat, arguments), _ = heart.timer.call_repeatedly.call_args
        monkeypatch.setattr("kombu.utils.functional.sleep", lambda _: pytest.fail("the heartbeat waits"))
        with shop.outage():
            began_at = time.monotonic()
            beat(*arguments)
            assert connection.transport.database.away_at > began_at


@pytest.mark.parametrize("url, is_same", [
    ("postgres://web:100%@localhost/shop?sslmode=require", True),
    ("qlog_pg.celery:Transport+postgresql://127.0.0.1/shop", True),
    ("postgresql:///shop?host=/run/postgresql", True),
    ("postgresql://127.0.0.2,127.0.0.1/shop", True),
    ("postgresql://", True),
    ("postgresql://127.0.0.1:5433/shop", False),
    ("postgresql://127.0.0.2/shop", False),
    ("postgresql://127.0.0.1/bank", False),
    ("redis://127.0.0.1:5432/shop", False),
])
def test_spellings_of_a_broker(monkeypatch: pytest.MonkeyPatch, url: str, is_same: bool) -> None:
    monkeypatch.delenv("PGPORT")
    monkeypatch.setenv("PGDATABASE", "shop")
    assert is_same_broker("postgresql://app@127.0.0.1:5432/shop", url) == is_same


@pytest.mark.parametrize("full_for, is_sent", [(4, True), (3600, False)])
def test_a_send_waits_briefly_for_a_full_server(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, full_for: int, is_sent: bool
) -> None:
    """The test sends as a task would, with Kombu's retries, and sets the clock of the wait."""
    role, pauses = shop.queue, []

    def sleep(seconds: float) -> None:
        pauses.append(seconds)
        if sum(pauses) > full_for:
            shop.sql(f"ALTER ROLE {role} CONNECTION LIMIT -1")

    clock = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=sleep)
    for module in outages, full_server:
        monkeypatch.setattr(module, "time", clock)
        monkeypatch.setattr(module, "random", random.Random(SEED))
    monkeypatch.setattr(outages, "is_send_of_running_task", lambda: True)
    shop.send("note", "first")
    shop.sql(f"CREATE ROLE {role} LOGIN IN ROLE app CONNECTION LIMIT 0")
    shop.configure(broker_url=direct_url(role), broker_transport_options={"max_retries": 0})
    with contextlib.nullcontext() if is_sent else pytest.raises(OperationalError, match="too many connections"):
        shop.send("note", "second")
    assert 4 < sum(pauses) < 11
    assert len(shop.states()) == 1 + is_sent

    # The sender leaves its place to other processes.
    until(lambda: not shop.sql(f"SELECT 1 FROM pg_stat_activity WHERE usename = '{role}'"))


def test_each_spike_of_a_full_server_gets_a_new_wait(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    role, pauses = shop.queue, []

    def outlast_spike(_: float) -> None:
        pauses.append(2)
        shop.sql(f"ALTER ROLE {role} CONNECTION LIMIT -1")

    for module in outages, full_server:
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: sum(pauses), sleep=outlast_spike))
    monkeypatch.setattr(outages, "is_send_of_running_task", lambda: True)
    shop.send("note", "first")
    shop.sql(f"CREATE ROLE {role} LOGIN IN ROLE app")
    shop.configure(broker_url=direct_url(role), broker_transport_options={"max_retries": 0})
    for _ in range(7):
        shop.sql(f"ALTER ROLE {role} CONNECTION LIMIT 0")
        shop.send("note", "spike")
    assert (len(pauses), len(shop.states())) == (7, 8)


@pytest.mark.parametrize("is_consumer", [False, True])
def test_a_refusal_costs_a_sender_one_connection_and_a_consumer_none(shop: Shop, is_consumer: bool) -> None:
    """With a pool of threads, tasks send on the connections that also renew the leases."""
    shop.configure(broker_url=direct_url("app", application_name=shop.queue))
    shop.send("note", "first")
    with shop.app.connection() as connection:
        channel, database = connection.channel(), connection.transport.database
        if is_consumer:
            channel.basic_get(shop.queue)
        database.wait_for_room.note_refusal()
        sessions = set()
        for _ in range(4):
            sessions.update(database.run("SELECT pg_backend_pid()"))
            shop.send("note", "next")
        assert len(sessions) == (1 if is_consumer else 2)


def test_beat_waits_with_a_due_task_until_the_server_is_back_or_it_is_stopped(shop: Shop) -> None:
    schedule = {"often": {"task": "note", "args": ["tick"], "schedule": 0.5}}
    shop.configure(broker_url=direct_url("app"), beat_schedule=schedule)
    beat = shop.start("beat", "--loglevel=info")
    until(shop.states)
    with shop.outage():
        until(lambda: WAITS in shop.log() or "Message Error" in shop.log())
        due = shop.log().count("Sending due task")
    until(lambda: len(shop.states()) > due + 1)
    waits = shop.log().count(WAITS)
    assert "Message Error" not in shop.log()
    with shop.outage():
        until(lambda: shop.log().count(WAITS) > waits)
        beat.terminate()
        assert beat.wait(PATIENCE) == 0


def test_a_task_does_not_wait_after_other_errors(shop: Shop) -> None:
    full, paused, other = (f"{shop.queue}.{name}" for name in ("full", "paused", "other"))
    for name in (full, paused):
        shop.send("note", "first", queue=name)
        shop.send("try_to_send", name)
    shop.send("try_to_send", other, direct_url("nobody"))
    shop.sql("SELECT qlog.queue_set('QUEUE.full', 'max_bytes', '1'), qlog.queue_pause('QUEUE.paused', 'both')")
    shop.worker("solo", "--without-mingle")
    until(lambda: len(shop.runs()) == 3 or WAITS in shop.log())
    assert shop.runs() == [f"failed:{name}" for name in (full, other, paused)]


def test_no_send_waits_outside_a_worker(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shop.folder)
    shop.configure(broker_url=direct_url("app", host=shop.folder), broker_connection_timeout=0.1, broker_transport_options={"max_retries": 0})
    with pytest.raises(OperationalError):
        shop.send("note", "lost", retry=False)
    shop.app.tasks["try_to_send"].apply(["eager"])
    assert shop.runs() == ["failed:eager"]


def test_a_broken_socket_that_a_child_has_inherited_leaves_the_event_loop() -> None:
    hub, loop = Hub(), Loop(lambda: False, lambda: False)
    loop.attach(hub)
    ours, servers = socket.socketpair()
    number = ours.fileno()
    loop.watch(number)
    with ours.dup():  # as a fork does
        servers.close()
        assert len(hub.poller.poll(0)) == 1
        ours.close()  # as libpq does
        loop.unwatch(number)
        assert not hub.poller.poll(0)
    loop.detach()
    hub.close()
