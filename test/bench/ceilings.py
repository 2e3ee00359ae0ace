"""The most that any number of cores could reach: the rate at which exclusive holds of the state lock would follow each other without a gap."""
import re
import sys
import time
from collections import Counter
from pathlib import Path

from costs import last_session, read_profile, restart_counting
from handlers import FUNCTIONS, WORKERS
from holds import METER
from measure import REPS, RESULTS, SECS, WORK, array, doc, pgbench, psql, script
from systems import QLOG

PUSH = f"SELECT queue_push('q0', '{doc(0)}'%s);\n"
WITH_ROW = "BEGIN;\nINSERT INTO done VALUES (1);\n%sCOMMIT;\n"
TAKE, ACK = QLOG.pop(1).splitlines(keepends=True)

# This shape has no client. The workers of a handler take its jobs.
HANDLER = "SELECT handler_set('q0', 'handle', workers => %d, batch => 1)"

# The holds of so many runs of a shape are counted.
COUNTED = 300

# A lone client keeps its caches warm, and many clients share the work of the background.
CLIENTS = (1, 16)

# The script of each shape, its messages, and the keys of its backlog.
SHAPES = {"push": (PUSH % "", 1, 0),
          "push with a row": (WITH_ROW % (PUSH % ""), 1, 0),
          "push with a new key each time": ("\\set n random(1, 1000000000)\n" + PUSH % ", 'k' || :n", 1, 0),
          "push of 100": (QLOG.push_batch(array(100)), 100, 0),
          "pop 1 and ack": (TAKE + ACK, 1, 0),
          "pop 1, and ack with a row": (TAKE + WITH_ROW % ACK, 1, 0),
          "a handler's job, singly": (HANDLER, 1, 0),
          "pop 100 and ack": (QLOG.pop(100), 100, 0),
          "the same over 1,000 keys": (QLOG.pop(100), 100, 1000)}


def handle_all(workers: int) -> list[str]:
    """Let a handler empty the queue. Then end its processes, and return their ids."""
    import psycopg

    with psycopg.connect(autocommit=True) as db:
        db.execute(HANDLER % workers)
        pids: set[int] = set()
        while True:
            is_empty = db.execute("SELECT FROM qlog_stat_queues WHERE depth > 0").rowcount == 0
            pids.update(pid for pid, in db.execute("SELECT pid FROM pg_stat_activity WHERE backend_type = 'qlog handler'"))
            if is_empty:
                break
            time.sleep(0.1)
        db.execute("SELECT handler_drop('q0')")
        db.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'qlog handler'")
    return [str(pid) for pid in pids]


def held(text: str, messages: int, keys: int, clients: int) -> Counter[str]:
    """Return the microseconds for which each function holds the lock, for one run of the script. The background workers count too."""
    runs = SECS * (640 if messages == 1 else 160)

    # A pop at the end of the backlog would not be full.
    with QLOG.fresh(0 if "queue_push" in text else round(1.5 * runs * messages) + 1000, keys=keys):
        before = QLOG.backlog()
        psql(METER + "SELECT FROM pg_temp.holds()")
        if text == HANDLER:
            handle_all(min(clients, WORKERS))
        else:
            pgbench(script("ceiling", text), clients, runs // clients)
        rows = psql(METER + "SELECT caller, exclusive_ns FROM pg_temp.holds()")
        done = abs(QLOG.backlog() - before) / messages
    return Counter({caller: int(ns) / 1000 / done for caller, ns in (row.split("|") for row in rows.splitlines())})


def counts_of(pid: str) -> tuple[int, int]:
    """Return the holds of an ended process, shared ones included, and the instructions in them."""
    path = Path(WORK, "profile." + pid)
    instructions = read_profile(str(path))[0]
    holds = sum(map(int, re.findall(r"^cfn=qlog_meter_end\ncalls=(\d+)", path.read_text(), re.MULTILINE)))
    return holds, instructions


def counted(text: str, messages: int, keys: int) -> tuple[float, float]:
    """Return the holds and their instructions for one run of the script. The background is left out, because its work depends on time."""
    if text == HANDLER:
        with QLOG.fresh():
            psql(f"SELECT count(queue_push('q0', doc)) FROM pool WHERE n < {COUNTED}")
            pids = handle_all(1)
    else:
        with QLOG.fresh(0 if "queue_push" in text else round(1.5 * COUNTED * messages) + 1000, keys=keys):
            pgbench(script("ceiling", text), 1, COUNTED)
            pids = [last_session()]
    holds, instructions = map(sum, zip(*map(counts_of, pids)))
    if holds == 0:
        sys.exit("No holds were counted, because qlog was built before valgrind was installed. Run make clean.")
    return holds / COUNTED, instructions / COUNTED


def case_ceilings() -> None:
    """how long each main shape holds the state lock, the rate that this allows, and the holds and their instructions (needs valgrind)"""
    psql(FUNCTIONS)
    RESULTS["ceilings"] = {}
    for name, (text, messages, keys) in SHAPES.items():
        medians = [sorted((held(text, messages, keys, clients) for _ in range(REPS)), key=Counter.total)[REPS // 2] for clients in CLIENTS]
        shortest = min(medians, key=Counter.total)
        figures = RESULTS["ceilings"][name] = [*map(Counter.total, medians), messages * 1e6 / shortest.total()]
        print("{}: {:.1f} us alone, {:.1f} us among many, so at most {:,.0f} messages a second".format(name, *figures),
              *(f"  {us:8.2f}  {caller}" for caller, us in shortest.most_common(5)), sep="\n", flush=True)

    restart_counting(valgrind_options=["--collect-atstart=no"])
    RESULTS["ceiling counts"] = {}
    print(f"\n{'under the lock':32} {'holds':>6} {'instructions':>12}")
    for name, shape in SHAPES.items():
        holds, instructions = RESULTS["ceiling counts"][name] = counted(*shape)
        print(f"{name:32} {holds:6.1f} {instructions:12,.0f}", flush=True)
