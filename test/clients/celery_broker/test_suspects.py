"""Tasks that have lost their worker twice, beside other work. The test plays the worker, and sets the clock of the turns."""
import contextlib
import random
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import Shop, until
from kombu import Queue
from qlog_pg.celery import suspects
from qlog_pg.celery.database import Database


class Worker:
    def __init__(self, connection: Any) -> None:
        self.connection, self.now = connection, 1.0
        self.held: dict[str, Any] = {}
        self.got: list[str] = []

    def take(self, message: Any) -> None:
        name = message.payload[0][0]
        self.held[name] = message
        self.got.append(name)
        assert len(self.held) == 1 or not any(each.startswith("suspect") for each in self.held)

    def look(self, seconds: float = 0) -> None:
        self.now += seconds
        with contextlib.suppress(TimeoutError):
            self.connection.drain_events(timeout=0.02)

    def finish(self, name: str, seconds: float) -> None:
        self.now += seconds
        self.held.pop(name).ack()

    def finish_oldest(self, seconds: float) -> None:
        """Fill the worker's places as far as it wants to, and end one task."""
        until(lambda: self.look() or self.held)
        for _ in range(4):
            self.look()
        self.finish(next(iter(self.held)), seconds)


@pytest.fixture
def worker(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> Iterator[Worker]:
    with shop.app.connection() as connection:
        made = Worker(connection)
        monkeypatch.setattr(suspects, "time", SimpleNamespace(monotonic=lambda: made.now))
        monkeypatch.setattr(suspects, "random", random.Random(1))
        with connection.Consumer([Queue(shop.queue)], on_message=made.take, prefetch_count=4):
            yield made


def make_suspects(shop: Shop, count: int, losses: int = 4, name: str = "suspect") -> None:
    for n in range(count):
        shop.send("note", f"{name}{n}")
    for _ in range(losses):
        leases = [shop.sql("SELECT lease_id FROM qlog.queue_pop('QUEUE', lease => '1 h')")[0][0] for _ in range(count)]
        shop.sql(f"SELECT qlog.queue_renew(id, '1 ms') FROM unnest(ARRAY{leases}) AS id")
        until(lambda: shop.sql("SELECT ready FROM qlog.qlog_stat_queues WHERE queue = 'QUEUE'") == [(count,)])


def failures(shop: Shop) -> int:
    return shop.sql("SELECT sum(attempt) FROM qlog.qlog_messages WHERE queue = 'QUEUE' AND state <> 'leased'")[0][0]


def test_other_tasks_wait_for_one_suspect_and_not_for_all(shop: Shop, worker: Worker) -> None:
    make_suspects(shop, 3)
    for n in range(5):
        shop.send("note", f"quick{n}")
    worker.finish_oldest(600)
    for _ in range(7):
        worker.finish_oldest(1)

    # The last two did not wait for their turn, because there was nothing else to do.
    assert [name[:-1] for name in worker.got] == ["suspect"] + ["quick"] * 5 + ["suspect"] * 2


def test_a_long_task_and_a_suspect_do_not_stop_their_worker(shop: Shop, worker: Worker) -> None:
    shop.send("note", "long")
    until(lambda: worker.look() or worker.held)
    make_suspects(shop, 1)
    for n in range(5):
        shop.send("note", f"quick{n}")
        until(lambda n=n: worker.look(1 if n == 0 else 0) or len(worker.held) == 2)  # Only the first waits for a turn to end.
        worker.finish(f"quick{n}", 600)
    assert failures(shop) == 4
    worker.finish("long", 1)
    worker.finish_oldest(1)
    assert (worker.got[-1], shop.states()) == ("suspect0", [])


def test_a_backlog_does_not_starve_suspects(shop: Shop, worker: Worker) -> None:
    shop.send("note", "first")
    until(lambda: worker.look() or worker.held)
    make_suspects(shop, 2)
    for n in range(100):
        shop.send("note", f"backlog{n}")
    while not {"suspect0", "suspect1"} <= set(worker.got):
        worker.finish_oldest(20)
    assert "ready" in shop.states()


@pytest.mark.parametrize(("obstacle", "state"), [(None, "retrying"), ("privilege", "delayed")])
def test_a_passed_suspect_stays_a_retry(shop: Shop, worker: Worker, obstacle: str | None, state: str) -> None:
    shop.send("note", "long")
    until(lambda: worker.look() or worker.held)
    make_suspects(shop, 1)
    if obstacle:
        shop.sql("REVOKE UPDATE ON qlog.qlog_messages FROM PUBLIC")
    seen: list[Any] = []
    try:
        waits = "SELECT state, attempt FROM qlog.qlog_messages WHERE queue = 'QUEUE' AND state <> 'leased' AND visible_at > clock_timestamp()"
        until(lambda: worker.look(1) or seen.extend(shop.sql(waits)) or seen)
    finally:
        shop.sql("GRANT UPDATE ON qlog.qlog_messages TO PUBLIC")
    worker.finish("long", 1)
    worker.finish_oldest(1)
    assert (seen, worker.got) == ([(state, 4)], ["long", "suspect0"])


@pytest.mark.parametrize("losses", [2, 3])
def test_a_guest_holds_up_only_other_suspects_and_last_attempts(shop: Shop, worker: Worker, losses: int) -> None:
    shop.sql("SELECT qlog.queue_set('QUEUE', 'retry_limit', '5')")
    shop.send("note", "last")
    for _ in range(4):
        shop.sql("SELECT qlog.queue_nack(lease_id, retry_after => '0') FROM qlog.queue_pop('QUEUE', wait => '1 h')")
    ((lease,),) = shop.sql("SELECT lease_id FROM qlog.queue_pop('QUEUE', wait => '1 h', lease => '1 h')")
    make_suspects(shop, 2, losses, name="guest")
    until(lambda: worker.look() or worker.held)
    shop.sql(f"SELECT qlog.queue_nack({lease}, retry_after => '0')")
    for n in range(3):
        shop.send("note", f"mail{n}")
    until(lambda: worker.look() or len(worker.held) == 4)
    for n in range(3):
        worker.finish(f"mail{n}", 0.1)
    for _ in range(3):
        worker.finish_oldest(0.1)
        assert not worker.held
    assert [name[:4] for name in worker.got[:4]] == ["gues", "mail", "mail", "mail"]
    assert (len(worker.got), shop.states()) == (6, [])


@pytest.mark.parametrize(("obstacle", "state"), [(None, "retrying"), ("privilege", "delayed")])
def test_a_last_attempt_is_never_leased_beside_a_guest(
    shop: Shop, worker: Worker, monkeypatch: pytest.MonkeyPatch, obstacle: str | None, state: str
) -> None:
    """The guest could kill the worker after any statement."""
    shop.sql("SELECT qlog.queue_set('QUEUE', 'retry_limit', '3')")
    shop.send("note", "last")
    for _ in range(2):
        shop.sql("SELECT qlog.queue_nack(lease_id, retry_after => '0') FROM qlog.queue_pop('QUEUE', wait => '1 h')")
    ((lease, last),) = shop.sql("SELECT lease_id, message_id FROM qlog.queue_pop('QUEUE', wait => '1 h', lease => '1 h')")
    make_suspects(shop, 1, losses=2, name="guest")
    until(lambda: worker.look() or worker.held)
    run_after, seen = Database.run_after, []

    def run_and_look(*arguments: Any) -> list[Any]:
        rows = run_after(*arguments)
        seen.extend(shop.sql(f"SELECT state, visible_at > now() FROM qlog.qlog_messages WHERE queue = 'QUEUE' AND message_id = '{last}'"))
        return rows

    shop.sql(f"SELECT qlog.queue_nack({lease}, retry_after => '0')")
    if obstacle:
        shop.sql("REVOKE UPDATE ON qlog.qlog_messages FROM PUBLIC")
    try:
        with monkeypatch.context() as patch:
            patch.setattr(Database, "run_after", run_and_look)
            shop.send("note", "mail")
            until(lambda: worker.look(0.2) or ("mail" in worker.held and (state, True) in seen))
    finally:
        shop.sql("GRANT UPDATE ON qlog.qlog_messages TO PUBLIC")
    assert "leased" not in dict(seen)
    for _ in range(3):
        worker.finish_oldest(0.1)
    assert (worker.got, shop.states()) == (["guest0", "mail", "last"], [])


def test_one_crash_after_other_failures_makes_no_suspect(shop: Shop, worker: Worker) -> None:
    for n in range(3):
        shop.send("note", f"retry{n}")
    for _ in range(5):
        shop.sql("SELECT qlog.queue_nack(min(lease_id), retry_after => '0') FROM qlog.queue_pop('QUEUE', 3)")
    shop.sql("SELECT qlog.queue_renew(min(lease_id), '1 ms') FROM qlog.queue_pop('QUEUE', 3)")
    until(lambda: worker.look() or len(worker.held) == 3)


@pytest.mark.parametrize("retry_limit, failures_of_long_task", [(2, 0), (3, 3)])
def test_a_third_attempt_waits_if_a_crash_would_make_a_dead_letter(
    shop: Shop, worker: Worker, retry_limit: int, failures_of_long_task: int
) -> None:
    shop.send("note", "long")
    shop.sql(f"SELECT qlog.queue_set('QUEUE', 'retry_limit', '{retry_limit}')")
    for _ in range(failures_of_long_task):
        shop.sql("SELECT qlog.queue_nack(lease_id) FROM qlog.queue_pop('QUEUE', wait => '1 h')")
    until(lambda: worker.look() or worker.held)
    make_suspects(shop, 1, losses=2)
    shop.send("note", "mail")
    until(lambda: worker.look(1) or len(worker.held) == 2)

    # The mail ends first, because the suspect may join it once the long task has ended.
    worker.finish("mail", 1)
    until(lambda: shop.sql("SELECT ready FROM qlog.qlog_stat_queues WHERE queue = 'QUEUE'") == [(1,)])
    for _ in range(2):
        worker.finish_oldest(1)
    assert worker.got == ["long", "mail", "suspect0"]
