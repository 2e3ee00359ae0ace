"""The Celery application of the tests. Each run of a task adds a line to the file "runs" in the current folder."""
import json
import os
import signal
import time
from pathlib import Path
from typing import Any

import qlog_pg.celery  # noqa: F401 (it registers the scheme postgresql)
from celery import Celery
from celery.exceptions import Ignore, Reject
from kombu import Exchange, Queue
from kombu.common import Broadcast
from kombu.exceptions import OperationalError


def note(name: str) -> None:
    with open("runs", "a") as runs:
        runs.write(name + "\n")


def add(a: int, b: int) -> int:
    return a + b


def total(numbers: list[int]) -> int:
    return sum(numbers)


def hold(name: str) -> None:
    """Run until a file of this name exists."""
    note(name)
    while not Path(name).exists():
        time.sleep(0.05)


def linger(name: str, seconds: float) -> None:
    time.sleep(seconds)
    note(name)


def kill_worker() -> None:
    linger("killer", 0.2)
    os.killpg(0, signal.SIGKILL)  # Each worker has a session of its own.


def kill_child() -> None:
    linger("killer", 1)  # Celery must first hear which child has the task.
    os.kill(os.getpid(), signal.SIGKILL)


def refuse() -> None:
    raise Reject(requeue=False)


def fail_twice(task: Any) -> int:
    if task.request.retries < 2:
        # Store no state RETRY, because the next run could write the same result file at the same time.
        task.retry(countdown=0.1, throw=False)
        raise Ignore()
    return task.request.retries


def step(task: Any, name: str, gate: str, retries: int = 0) -> None:
    hold(gate)
    if task.request.retries < retries:
        raise task.retry(countdown=0)
    note(name)


def try_to_send(task: Any, queue: str, url: str | None = None, gate: str | None = None) -> None:
    """Note the queue, and whether the send has failed."""
    if gate:
        hold(gate)
    try:
        task.app.send_task("note", ["sent"], queue=queue, retry=False, connection=url and task.app.connection(url, connect_timeout=0.1))
    except OperationalError:
        note(f"failed:{queue}")
    else:
        note(f"sent:{queue}")


def make_app(queue: str, folder: str, is_new_release: bool = False, is_no_ack: bool = False, **settings: Any) -> Celery:
    """All names begin with `queue`, so that tests do not meet."""
    made = Celery(fixups=[])
    made.conf.update({
        "broker_transport": "qlog_pg.celery:Transport", "broker_url": "postgresql://", "result_backend": f"file://{folder}",
        "task_acks_late": True, "task_reject_on_worker_lost": True, "worker_lost_wait": 0.1,
        "task_default_queue": queue, "control_exchange": queue, "event_exchange": f"{queue}.events",
        "task_queues": [Queue(queue, no_ack=is_no_ack), Queue(f"{queue}.feeds", Exchange(f"{queue}.topics", "topic"), "feed.#"), Broadcast(f"{queue}.all")],
        **settings})
    for function in (note, add, total, hold, linger, kill_worker, kill_child, refuse, fail_twice, step, try_to_send):
        made.task(function, name=function.__name__, bind=function in (fail_twice, step, try_to_send), shared=False)
    if is_new_release:
        made.task(note, name="novel", shared=False)
    return made


if "SHOP" in os.environ:
    app = make_app(**json.loads(os.environ["SHOP"]))
