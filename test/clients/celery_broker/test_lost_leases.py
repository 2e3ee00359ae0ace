"""Tasks that wait in a worker while it loses its leases. The test plays the other worker."""
import contextlib
import os
import random
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import ADMIN, PATIENCE, Shop, direct_url, slow, until

SEED = os.environ.get("QLOG_SEED", "1")
DROPPED = "has lost its lease before its start"
POOLS = ["prefork", "threads", "solo", "gevent"]


class Network:
    """The worker reaches the server through a link to the folder of its socket."""

    def __init__(self, shop: Shop, link: Path) -> None:
        self.shop, self.link = shop, link
        self.url = direct_url("app", host=link, application_name=shop.queue)
        link.symlink_to(ADMIN["host"])

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        self.link.unlink()
        until(lambda: not self.shop.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'QUEUE'"))
        yield
        self.link.symlink_to(ADMIN["host"])


@pytest.fixture
def network(shop: Shop, tmp_path_factory: pytest.TempPathFactory) -> Network:
    return Network(shop, tmp_path_factory.mktemp("s") / "s")  # The path of a socket must be short.


def start_busy_worker(shop: Shop, pool: str, waiting: int, *more: str) -> Any:
    """Return a worker that runs the task "gate", and holds the tasks "0", "1" and so on."""
    if pool == "gevent":
        pytest.importorskip("gevent")
    shop.send("hold", "gate")
    for number in range(waiting):
        shop.send("note", str(number))
    worker = shop.worker(pool, "--concurrency=1", "--without-mingle", *more)
    until(lambda: shop.runs() == ["gate"] and "ready" not in shop.states())
    return worker


def end_leases(shop: Shop) -> None:
    shop.sql("SELECT qlog.queue_renew(lease_id, '1 ms') FROM qlog.qlog_leases WHERE queue = 'QUEUE'")
    until(lambda: "leased" not in shop.states())


def run_elsewhere(shop: Shop) -> None:
    def is_empty() -> bool:
        while shop.sql("SELECT 1 FROM qlog.queue_pop('QUEUE', 1000, auto_ack => true)"):
            pass
        return not shop.states()

    until(is_empty)


def work_off(shop: Shop) -> list[str]:
    """Return all runs, once the worker has run a new task and holds no other."""
    shop.send("note", "new")
    until(lambda: "new" in shop.runs() and not shop.states())
    until(lambda: shop.app.control.inspect(limit=1, timeout=PATIENCE).reserved() == {"w@test": []})
    assert "Traceback" not in shop.log()
    return shop.runs()


def open_gate_in_outage(shop: Shop, pool: str) -> None:
    # Two pools block the worker's loop. Solo learns of the outage from the ack of "gate", and gevent from a renewal.
    if pool != "solo":
        until(lambda: ("could not renew" if pool == "gevent" else "the broker is not available") in shop.log())
    (shop.folder / "gate").touch()
    until(lambda: "the broker is not available" in shop.log())
    time.sleep(0.5)


@pytest.mark.parametrize("pool", POOLS)
def test_a_task_that_another_worker_has_run_does_not_start(shop: Shop, network: Network, pool: str) -> None:
    options = {"lease": "8 s"} if pool == "gevent" else {}
    shop.configure(broker_url=network.url, broker_transport_options=options, task_acks_late=False, task_reject_on_worker_lost=False)
    waiting = random.Random(f"{SEED} {pool}").randint(2, 3)
    start_busy_worker(shop, pool, waiting)
    with network.cut():
        open_gate_in_outage(shop, pool)
        end_leases(shop)
        run_elsewhere(shop)
    assert work_off(shop) == ["gate", "new"], f"QLOG_SEED={SEED}"
    assert shop.log().count(DROPPED) == waiting


@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_nor_does_it_start_if_its_turn_comes_after_the_outage(shop: Shop, network: Network, pool: str) -> None:
    """So many tasks would overflow the stack, if each that is dropped called the next."""
    shop.configure(broker_url=network.url, task_acks_late=False)
    start_busy_worker(shop, pool, 300, "--prefetch-multiplier=400")
    until(lambda: len(shop.states()) == 300)
    with network.cut():
        until(lambda: "the broker is not available" in shop.log())
        end_leases(shop)
        run_elsewhere(shop)
    assert shop.ping()
    (shop.folder / "gate").touch()
    assert work_off(shop) == ["gate", "new"]


@pytest.mark.parametrize("pool, outlasts_lease", [
    ("threads", False), ("solo", False), ("prefork", True), ("threads", True), pytest.param("solo", True, marks=slow),
])
def test_a_task_that_nobody_else_has_taken_runs_once(shop: Shop, network: Network, pool: str, outlasts_lease: bool) -> None:
    shop.configure(broker_url=network.url)
    start_busy_worker(shop, pool, 2)
    with network.cut():
        open_gate_in_outage(shop, pool)
        assert shop.runs() == ["gate"]
        if outlasts_lease:
            end_leases(shop)
    assert [name for name in work_off(shop) if name != "gate"] == ["0", "1", "new"]
    assert outlasts_lease or shop.runs().count("gate") == 1
    assert shop.log().count(DROPPED) == (2 if outlasts_lease else 0)


def test_a_task_that_waits_for_its_rate_limit(shop: Shop, network: Network) -> None:
    shop.configure(broker_url=network.url, task_acks_late=False, task_annotations={"linger": {"rate_limit": "10/m"}})
    for name in "first", "second":
        shop.send("linger", name, 0)
    shop.worker("prefork", "--without-mingle")
    until(shop.runs)
    with network.cut():
        until(lambda: "the broker is not available" in shop.log())
        end_leases(shop)
        run_elsewhere(shop)
    until(lambda: DROPPED in shop.log() or "second" in shop.runs())
    assert work_off(shop) == ["first", "new"]


@pytest.mark.parametrize("pool", ["prefork", pytest.param("threads", marks=slow), pytest.param("solo", marks=slow)])
def test_a_stopped_worker_notices_without_a_failed_statement(shop: Shop, pool: str) -> None:
    shop.configure(broker_url=direct_url("app"), broker_transport_options={"lease": "5 s"})
    worker = start_busy_worker(shop, pool, 3)
    worker.send_signal(signal.SIGSTOP)
    (shop.folder / "gate").touch()
    run_elsewhere(shop)
    worker.send_signal(signal.SIGCONT)
    assert work_off(shop) == ["gate", "new"]


def test_a_warm_shutdown_in_an_outage_leaves_the_waiting_tasks_to_the_queue(shop: Shop, network: Network) -> None:
    shop.configure(broker_url=network.url, task_acks_late=False)
    worker = start_busy_worker(shop, "threads", 2)
    until(lambda: len(shop.states()) == 2)
    with network.cut():
        open_gate_in_outage(shop, "threads")
        worker.terminate()
        assert worker.wait(PATIENCE) == 0
    assert (shop.runs(), len(shop.states())) == (["gate"], 2)


def test_a_task_of_a_queue_with_no_ack_needs_no_lease(shop: Shop, network: Network) -> None:
    shop.configure(broker_url=network.url, is_no_ack=True)
    start_busy_worker(shop, "threads", 2)
    until(lambda: not shop.states())
    with network.cut():
        open_gate_in_outage(shop, "threads")
        until(lambda: shop.runs() == ["0", "1", "gate"])
