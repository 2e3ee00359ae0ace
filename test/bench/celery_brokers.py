"""One Celery application (celery_app.py) on qlog and on Redis. A backlog consists of copies of one task, which load quickly."""
import json
import os
import re
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

from measure import RESULTS, SECS, in_turns, psql
from systems import has_redis, redis_server

HERE = Path(__file__).parent
COUNTDOWNS = 100000


class Broker(NamedTuple):
    url: str
    multiply: Callable[[int], object]  # makes so many tasks of the only one
    unfinished: Callable[[], int]
    held: Callable[[], int]  # by workers


@contextmanager
def on_qlog() -> Iterator[Broker]:
    def multiply(count: int) -> None:
        psql(f"""WITH one AS MATERIALIZED (SELECT payload, headers, (payload->'headers'->>'eta')::timestamptz AS eta FROM qlog_messages)
                 SELECT count(queue_push('celery', payload, headers => headers, deliver_at => eta)) FROM one, generate_series(2, {count})""")

    def figure(column: str) -> int:
        return int(psql(f"SELECT {column} FROM qlog_stat_queues WHERE queue = 'celery'"))

    yield Broker("postgresql://", multiply, partial(figure, "depth"), partial(figure, "leased"))
    psql("SELECT queue_drop(queue) FROM qlog_queues; DROP SCHEMA qlog_celery CASCADE")


@contextmanager
def on_redis() -> Iterator[Broker]:
    import redis

    def multiply(count: int) -> None:
        message = server.lpop("celery").decode()
        tag = json.loads(message)["properties"]["delivery_tag"]
        server.lpush("celery", *(message.replace(tag, str(uuid.uuid4())) for _ in range(count)))

    with redis_server() as address:
        server = redis.Redis(unix_socket_path=address)
        yield Broker(f"redis+socket://{address}", multiply, lambda: server.llen("celery") + server.hlen("unacked"), lambda: server.hlen("unacked"))


BROKERS = {"qlog": on_qlog, "redis": on_redis}


def command(broker: Broker, *arguments: object) -> list[str]:
    return ["env", f"PYTHONPATH={HERE / 'python'}", sys.executable, str(HERE / "celery_app.py"), broker.url, *map(str, arguments)]


def load(broker: Broker, count: int, countdown: int = 0) -> None:
    subprocess.run(command(broker, "one", countdown), check=True)
    broker.multiply(count)


@contextmanager
def worker(broker: Broker, has_begun: Callable[[], bool]) -> Iterator[int]:
    """Yield the process id of a worker with Celery's default pool."""
    with subprocess.Popen(command(broker, "work"), start_new_session=True) as process:
        try:
            while not has_begun():
                if process.poll() is not None:
                    sys.exit("The worker has ended early.")
                time.sleep(0.1)
            yield process.pid
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def run_rate(name: str, size: int) -> float:
    with BROKERS[name]() as broker:
        load(broker, size)
        with worker(broker, lambda: broker.unfinished() < size):
            time.sleep(1)
            began, first = time.monotonic(), broker.unfinished()
            time.sleep(SECS)
            ended, last = time.monotonic(), broker.unfinished()
    return (first - last) / (ended - began) if last else run_rate(name, 2 * size)


def send_rate(name: str) -> float:
    with BROKERS[name]() as broker:
        return float(subprocess.check_output(command(broker, "send", SECS)))


def memory(name: str, countdowns: int) -> tuple[int, int]:
    """Return the megabytes of a worker's main process some seconds after its start, and the tasks that it holds."""
    with BROKERS[name]() as broker:
        load(broker, countdowns, countdown=3000)
        with worker(broker, lambda: True) as pid:
            time.sleep(5 * SECS)
            return int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) >> 10, broker.held()


def available() -> list[str]:
    if not find_spec("celery"):
        print("This case is skipped, because Celery is not installed.")
        return []
    RESULTS["celery version"] = version("celery")
    return ["qlog", "redis"] if has_redis() and find_spec("redis") else ["qlog"]


def case_celery() -> None:
    """tasks a second of one Celery application, on qlog and on Redis"""
    if names := available():
        in_turns("celery: run", {name: partial(run_rate, name, (SECS + 2) * 2000) for name in names})
        in_turns("celery: send", {name: partial(send_rate, name) for name in names})


def case_celery_countdowns() -> None:
    """the memory of a Celery worker beside 100,000 countdowns, on qlog and on Redis"""
    if names := available():
        RESULTS["celery memory"] = {name: [memory(name, 1)[0], *memory(name, COUNTDOWNS)] for name in names}
        print("MB with one countdown, MB with all, and tasks in the worker:", RESULTS["celery memory"])
