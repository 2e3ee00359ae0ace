"""What the cases have in common: SQL, pgbench, payloads, and taking turns."""
import json
import os
import random
import re
import shutil
import signal
import statistics
import string
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

SECS = int(os.environ.get("SECS", "3"))
REPS = int(os.environ.get("REPS", "3"))
LARGEST = int(os.environ.get("LARGEST", "1000000"))
NODE_PROGRAM = os.environ.get("QLOG_NODE", "node")
WORK = tempfile.gettempdir()  # run.sh gives each case its own
SERVER_LOG = Path(WORK, "server.log")
PAYLOAD_BYTES, POOL = 300, 10000
WORDS = ["".join(chance.choices(string.ascii_lowercase, k=chance.randint(3, 9))) for chance in map(random.Random, range(3000))]

# What a case has measured, for page.py.
RESULTS: dict[str, Any] = {}


def doc(i: int) -> str:
    """Return the i-th payload: an event with random values and words, which compresses about as real ones do."""
    chance = random.Random(i)
    event = {"id": "%032x" % chance.getrandbits(128), "type": "order.created", "tenant": chance.randrange(1000),
             "amount": chance.randrange(100000) / 100, "note": ""}
    event["note"] = " ".join(chance.choices(WORDS, k=50))[:PAYLOAD_BYTES - len(json.dumps(event))]
    return json.dumps(event)


def array(n: int, first: int = 0) -> str:
    """Return the SQL literal of an array of n payloads."""
    return "'{%s}'" % ",".join(json.dumps(doc(first + i)) for i in range(n))


def run(*command: str) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def psql(text: str, db: str = "postgres") -> str:
    done = subprocess.run(["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", db], input=text, text=True, capture_output=True)
    if done.returncode:
        sys.exit(f"SQL failed: {text[:300]}\n{done.stderr}")
    return done.stdout.strip()


def configure(**settings: str) -> None:
    psql("".join(f"ALTER SYSTEM SET {name} = '{value}';" for name, value in settings.items()) + "SELECT pg_reload_conf();")


def install(extension: str = "qlog", db: str = "postgres") -> None:
    """Give a database the extension, and the table "pool" of payloads."""
    rows = "".join(f"{n}\t{doc(n)}\n" for n in range(POOL))
    psql(f"CREATE EXTENSION {extension} CASCADE; CREATE TABLE pool (n int PRIMARY KEY, doc text); COPY pool FROM stdin;\n{rows}\\.\nVACUUM ANALYZE;", db)


def fill(queue: str, total: int, step: int = POOL) -> None:
    psql("".join(f"SELECT count(*) FROM queue_push_batch('{queue}', ARRAY(SELECT doc FROM pool LIMIT {min(step, total - first)}));"
                 for first in range(0, total, step)))


@contextmanager
def old_snapshot(db: str = "postgres") -> Iterator[None]:
    """Another session holds a snapshot meanwhile."""
    with subprocess.Popen(["psql", "-XqAt", db], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        assert session.stdin and session.stdout
        print("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;", file=session.stdin, flush=True)
        if session.stdout.readline() != "1\n":
            sys.exit("No snapshot was taken.")
        yield


def script(name: str, text: str) -> str:
    path = Path(WORK, name + ".sql")
    path.write_text(text)
    return str(path)


def pgbench_command(paths: Sequence[str], clients: int, db: str, *more: str) -> list[str]:
    return ["pgbench", "-n", "-M", "prepared", "-c", str(clients), "-j", str(min(2, clients)), *more, *(f"--file={path}" for path in paths), db]


@contextmanager
def load(paths: Sequence[str], clients: int, db: str = "postgres", *more: str) -> Iterator[Iterator[float]]:
    """Run pgbench meanwhile, and yield an iterator over the transactions of each second. At the end, the clients finish their scripts."""
    command = pgbench_command(paths, clients, db, "-T", "86400", "-P", "1", *more)
    with subprocess.Popen(command, text=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        def seconds() -> Iterator[float]:
            for line in process.stderr or ():
                progress = re.match(r"progress: \S+ s, (\S+) tps", line)
                if not progress:
                    sys.exit(line)
                yield float(progress[1])
            sys.exit("pgbench has ended early.")
        try:
            yield seconds()
        finally:
            process.send_signal(signal.SIGALRM)
            last_words = process.communicate()[1]
    if process.returncode:
        sys.exit(last_words)


def warm_rate(paths: Sequence[str], clients: int, db: str = "postgres", *more: str) -> float:
    """Return the transactions a second of SECS seconds, after one second of warming up."""
    with load(paths, clients, db, *more) as seconds:
        next(seconds)
        return statistics.mean(next(seconds) for _ in range(SECS))


def pgbench(path: str, clients: int, each: int | None = None, db: str = "postgres") -> float:
    """Return the transactions a second of a timed run, or of one with `each` transactions a client."""
    if each is None:
        return warm_rate([path], clients, db)
    done = subprocess.run(pgbench_command([path], clients, db, "-t", str(each)), text=True, capture_output=True)
    if done.returncode:
        sys.exit(done.stderr)
    return float(re.findall(r"tps = (\S+)", done.stdout)[0])


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> str:
    """Return the median and the range of the ratios of paired rates."""
    ratios = [a / b for a, b in zip(ours, theirs)]
    return f"{statistics.median(ratios):.2f} [{min(ratios):.2f}..{max(ratios):.2f}]"


def report(name: str, rates: dict[str, list[float]]) -> None:
    """Keep and print the rates of several sides, and the ratios of the first to the others."""
    RESULTS[name] = rates
    first = next(iter(rates.values()))
    print(name)
    for side, theirs in rates.items():
        print(f"  {side:28} {statistics.median(theirs):11,.0f}/s  {'' if theirs is first else ratio(first, theirs)}", flush=True)


def in_turns(name: str, sides: dict[str, Callable[[], float]]) -> None:
    """Measure each side REPS times. The order alternates, so that a drift of the machine favours none."""
    rates: dict[str, list[float]] = {side: [] for side in sides}
    for rep in range(REPS):
        for side in reversed(sides) if rep % 2 else sides:
            rates[side].append(sides[side]())
    report(name, rates)


def kill_all() -> None:
    """kill -9 of the whole server."""
    data = os.environ["PGDATA"]
    with open(os.path.join(data, "postmaster.pid")) as f:
        pid = int(f.readline())
    children = [int(p) for p in subprocess.run(["pgrep", "-P", str(pid)], text=True,
                                               stdout=subprocess.PIPE).stdout.split()]
    for p in [pid] + children:
        subprocess.run(["kill", "-9", str(p)], stderr=subprocess.DEVNULL)
    time.sleep(0.5)
    os.unlink(os.path.join(data, "postmaster.pid"))

    # The lock of the socket may name a zombie, which would pass for a running server.
    for name in os.listdir(os.environ["PGHOST"]):
        if name.startswith(".s.PGSQL."):
            os.unlink(os.path.join(os.environ["PGHOST"], name))


def restart(how: str = "kill") -> float:
    """Stop the server or kill it, and start it. Return qlog's part of the start in milliseconds, as the server's log tells it."""
    if how == "kill":
        kill_all()
    else:
        run("pg_ctl", "-t", "300", "stop")
    run("pg_ctl", "-l", str(SERVER_LOG), "-t", "120", "start")
    psql("SELECT queue_push('bench', '{}')")
    return float(re.findall(r"qlog: ready.*?after ([\d.]+)", SERVER_LOG.read_text(errors="replace"))[-1])


@contextmanager
def earlier_cluster(programs: str) -> Iterator[None]:
    """Meanwhile a new cluster of these programs takes the place of the server, with the same settings."""
    own = {name: os.environ[name] for name in ("PATH", "PGDATA")}
    data = str(Path(WORK, "earlier"))
    run("pg_ctl", "-t", "300", "stop")
    os.environ.update(PATH=f"{programs}:{own['PATH']}", PGDATA=data)
    run("initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8")
    for name in ("postgresql.conf", "postgresql.auto.conf"):
        shutil.copy(Path(own["PGDATA"], name), data)
    run("pg_ctl", "-l", str(SERVER_LOG), "start")
    install()
    yield
    run("pg_ctl", "-m", "immediate", "stop")
    shutil.rmtree(data)
    os.environ.update(own)
    run("pg_ctl", "-l", str(SERVER_LOG), "start")


def in_earlier_release(measure: Callable[[], Any]) -> dict[str, Any]:
    """Return the figures of the release that QLOG_BEFORE names, under its name, or nothing if that variable is not set."""
    if not (programs := os.environ.get("QLOG_BEFORE")):
        return {}
    with earlier_cluster(programs):
        return {psql("SELECT 'qlog ' || extversion FROM pg_extension WHERE extname = 'qlog'"): measure()}
