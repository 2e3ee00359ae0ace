"""Jobs a second through our packages, and through the libraries that their users would pick instead.

A worker is a process of its own (worker_node.mjs, worker_python.py). The rate is read off the backlog, so a job counts once its ack has committed.
"""
import json
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path

from measure import LARGEST, NODE_PROGRAM, POOL, REPS, RESULTS, SECS, in_turns, psql
from systems import QLOG, has_redis, redis_server

HERE = Path(__file__).parent
CONNECTIONS = "SELECT count(*) - 1 FROM pg_stat_activity WHERE backend_type = 'client backend'"


def command(system: str, *arguments: object) -> list[str]:
    program = [NODE_PROGRAM, str(HERE / "worker_node.mjs")] if system in NODE else [sys.executable, str(HERE / "worker_python.py")]
    return [*program, system, *map(str, arguments)]


@contextmanager
def worker(system: str, job: str, handlers: int) -> Iterator["subprocess.Popen[bytes]"]:
    process = subprocess.Popen(command(system, job, handlers), env={**os.environ, "PYTHONPATH": str(HERE / "python")}, stdout=subprocess.DEVNULL)
    try:
        yield process
        if process.poll() is not None:
            sys.exit(f"The worker {system} has ended early.")
    finally:
        process.terminate()
        process.wait()


@contextmanager
def qlog_backlog(system: str, size: int, keys: int = 0, priorities: int = 0) -> Iterator[Callable[[], int]]:
    """Like those below, load `size` jobs, and yield a function that counts those that are left. So many `priorities` take turns."""
    with QLOG.fresh(0 if priorities else size, keys=keys):
        for first in range(0, size if priorities else 0, POOL):
            psql(f"SELECT count(queue_push('q0', doc, priority => n % {priorities})) FROM pool WHERE n < {size - first}")
        yield QLOG.backlog


@contextmanager
def graphile_backlog(system: str, size: int, keys: int = 0, priorities: int = 0) -> Iterator[Callable[[], int]]:
    priority = f"i % {priorities}" if priorities else "NULL"
    key = f"'k' || i % {keys}" if keys else "NULL"
    subprocess.run(command(system, "install"), check=True)
    psql(f"""SELECT count(*) FROM graphile_worker.add_jobs(ARRAY(
                 SELECT ('q0', doc::json, {key}, NULL, NULL, NULL, {priority}, NULL)::graphile_worker.job_spec
                 FROM generate_series(1, {size}) i JOIN pool ON n = i % {POOL}));
             VACUUM ANALYZE; CHECKPOINT""")
    yield lambda: int(psql("SELECT count(*) FROM graphile_worker._private_jobs"))
    psql("DROP SCHEMA graphile_worker CASCADE")


@contextmanager
def boss_backlog(system: str, size: int, priorities: int = 0) -> Iterator[Callable[[], int]]:
    """A job's row commits with its end, and the rows are cheaper to count."""
    subprocess.run(command(system, "fill", size, priorities), check=True)
    psql("TRUNCATE done; VACUUM ANALYZE; CHECKPOINT")
    yield lambda: size - int(psql("SELECT count(*) FROM done"))
    psql("DROP SCHEMA pgboss CASCADE")


@contextmanager
def redis_backlog(system: str, size: int) -> Iterator[Callable[[], int]]:
    counts = "LLEN bull:q0:wait\nLLEN bull:q0:active" if system == "bullmq" else "LLEN celery\nHLEN unacked"
    with redis_server() as address:
        os.environ["REDIS_SOCKET"] = address
        subprocess.run(command(system, "fill", size), check=True)
        yield lambda: sum(map(int, subprocess.check_output(["redis-cli", "-s", address], input=counts, text=True).split()))


@contextmanager
def no_backlog(system: str, size: int) -> Iterator[Callable[[], int]]:
    """The loop that only inserts and commits has no queue, so each row counts as a job."""
    psql("TRUNCATE done")
    yield lambda: size - int(psql("SELECT count(*) FROM done"))


Backlog = Callable[..., AbstractContextManager[Callable[[], int]]]
NODE: dict[str, Backlog] = {"qlog": qlog_backlog, "graphile": graphile_backlog, "graphile, batching": graphile_backlog, "bullmq": redis_backlog,
                            "pg-boss": boss_backlog}
PYTHON: dict[str, Backlog] = {"threads": qlog_backlog, "asyncio": qlog_backlog, "celery": redis_backlog,
                              "loop": no_backlog, "asyncio loop": no_backlog}


def rate(name: str, system: str, job: str, handlers: int, size: int, **options: int) -> float:
    """Return the jobs a second of SECS seconds, after one of warming up. A backlog that runs out is loaded again, twice as large."""
    with {**NODE, **PYTHON}[system](system, size, **options) as left, worker(system, job, handlers) as process:
        while left() == size and process.poll() is None:
            time.sleep(0.1)
        time.sleep(1)
        began, first = time.monotonic(), left()
        time.sleep(SECS)
        ended, last = time.monotonic(), left()
        RESULTS.setdefault(f"{name}, connections", {})[system] = int(psql(CONNECTIONS))
    return (first - last) / (ended - began) if last > size // 50 else rate(name, system, job, handlers, 2 * size, **options)


def node_version() -> str:
    return subprocess.check_output([NODE_PROGRAM, "--version"], text=True).strip("v\n")


def compare(name: str, job: str, handlers: int, guesses: dict[str, int], **options: int) -> None:
    """Take turns among the systems that are to be had. The size of each backlog follows from a guess of the rate."""
    missing = {"bullmq": not has_redis(), "celery": not (has_redis() and find_spec("celery") and find_spec("redis"))}
    in_turns(name, {system: partial(rate, name, system, job, handlers, (SECS + 2) * guess, **options)
                    for system, guess in guesses.items() if not missing.get(system)})
    print("  connections to PostgreSQL:", RESULTS[f"{name}, connections"], flush=True)


def latencies() -> None:
    """The milliseconds from sending a push's COMMIT to the start of an idle worker's handler."""
    systems = ["qlog", "graphile"]
    seen: dict[str, list[float]] = {system: [] for system in systems}
    for rep in range(REPS):
        for system in reversed(systems) if rep % 2 else systems:
            with NODE[system](system, 0):
                seen[system] += json.loads(subprocess.check_output(command(system, "latency", 100 * SECS)))
    RESULTS["latency"] = {system: {"median": statistics.median(times), "p99": statistics.quantiles(times, n=100)[-1]} for system, times in seen.items()}
    print("latency in ms:", RESULTS["latency"], flush=True)


def case_workers() -> None:
    """jobs a second in Node.js beside graphile-worker, BullMQ and pg-boss, and the latency of an idle worker"""
    psql("CREATE TABLE done (n int)")
    RESULTS["jobs setup"] = {**RESULTS["setup"], "node": node_version(), **{
        name: json.loads((HERE / "node_modules" / name / "package.json").read_text())["version"] for name in ("graphile-worker", "bullmq", "pg-boss")}}
    compare("job: nothing", "nothing", 24, {"qlog": 110000, "graphile": 2500, "graphile, batching": 22000, "bullmq": 6000})
    compare("job: row", "row", 24, {"qlog": 6000, "graphile": 2000, "graphile, batching": 6000, "bullmq": 3000, "pg-boss": 1000})
    in_turns("job: loose", {"qlog": partial(rate, "job: loose", "qlog", "loose", 24, (SECS + 2) * 8000),
                            "graphile, batching": partial(rate, "job: loose", "graphile, batching", "row", 24, (SECS + 2) * 6000)})
    in_turns("job: rows", {"qlog": partial(rate, "job: rows", "qlog", "rows", 24, (SECS + 2) * 60000),
                           "graphile, batching": partial(rate, "job: rows", "graphile, batching", "row", 24, (SECS + 2) * 6000)})
    compare("job: wait", "wait", 100, dict.fromkeys(("qlog", "graphile", "graphile, batching", "bullmq"), 5000))
    latencies()


def case_worker_keys() -> None:
    """jobs in order for each of 10,000 keys; BullMQ has no keys, and graphile-worker's batching does not keep their order"""
    compare("job: keys", "nothing", 24, {"qlog": 160000, "graphile": 12000}, keys=10000)


def case_python_workers() -> None:
    """jobs a second in Python beside Celery"""
    compare("job: Python", "nothing", 24, {"threads": 40000, "asyncio": 40000, "celery": 2000})


def case_python_rows() -> None:
    """jobs that insert a row in Python, beside loops in threads and in asyncio that only insert and commit"""
    psql("CREATE TABLE done (n int)")
    compare("job: Python row", "row", 10, {"threads": 8000, "loop": 100000, "asyncio": 8000, "asyncio loop": 100000})


def watch_memory(name: str, system: str) -> None:
    """Print a worker's resident memory in the first and in the last third of 3 * SECS seconds."""
    before = QLOG.backlog()
    megabytes = []
    with worker(system, "nothing", 24) as process:
        while len(megabytes) < 30 * SECS:
            time.sleep(0.1)
            megabytes.append(int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0]) >> 10)
    print(f"{name}, {system}: at most {max(megabytes[:10 * SECS])} MB at first and {max(megabytes[-10 * SECS:])} MB at the end, "
          f"over {before - QLOG.backlog():,} of {before:,} jobs", flush=True)


def case_worker_memory() -> None:
    """the memory of a worker under a backlog of ten times LARGEST, and with payloads of a megabyte"""
    for name, batches, payloads in (("small payloads", LARGEST // 1000, "array_fill('{\"n\": 1}'::text, '{10000}')"),
                                    ("a megabyte", 300 * SECS, "array_fill(to_json(repeat('x', 1000000))::text, '{10}')")):
        psql("SELECT queue_create('q0');" + f"SELECT count(*) FROM queue_push_batch('q0', {payloads});" * batches)
        for system in ("threads", "asyncio", "qlog"):
            watch_memory(name, system)
        QLOG.drop()
