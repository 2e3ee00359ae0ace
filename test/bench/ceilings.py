"""Upper bounds for any number of cores: the rate at which the holds of the busiest serial section would follow each other without a gap."""
import re
import statistics
import sys
import time
from collections import Counter
from pathlib import Path

from costs import last_session, read_profile, restart_counting
from handlers import FUNCTIONS, WORKERS
from holds import METER, SECTIONS_METER, parse_sections
from measure import REPS, RESULTS, SECS, WORK, array, doc, pgbench, psql, script
from shapes import check_backlog
from systems import QLOG

PUSH = f"SELECT queue_push('q0', '{doc(0)}'%s);\n"
WITH_ROW = "BEGIN;\nINSERT INTO done VALUES (1);\n%sCOMMIT;\n"
TAKE, ACK = QLOG.pop(1).splitlines(keepends=True)
JOB = PUSH % "" + TAKE + ACK
STATE_LOCK = "state lock"

# This shape has no client. The workers of a handler take its jobs.
HANDLER = "SELECT handler_set('q0', 'handle', workers => %d, batch => 1)"

# The holds of so many runs of a shape are counted.
COUNTED = 300

# A lone client keeps its caches warm, and many clients share the work of the background.
CLIENTS = (1, 16)

# The script of each shape, its messages, and the keys of its backlog.
SHAPES = {"a whole job: push, pop and ack": (JOB, 1, 0),
          "push": (PUSH % "", 1, 0),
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


def backlog_for(text: str, messages: int) -> int:
    """Return the backlog with which a script begins that moves so many messages. A pop at the end of the backlog would not be full."""
    if text == JOB:
        return 1000
    return 0 if "queue_push" in text else round(1.5 * messages) + 1000


def held(text: str, messages: int, keys: int, clients: int) -> tuple[dict[str, float], Counter[str]]:
    """Return the microseconds that one run of the script holds each section, and those of the state lock by function. The background counts too."""
    runs = SECS * (640 if messages == 1 else 160)
    with QLOG.fresh(backlog_for(text, runs * messages), keys=keys):
        before = QLOG.backlog()
        psql(METER + SECTIONS_METER + "SELECT FROM pg_temp.holds(); SELECT FROM pg_temp.sections(true)")
        if text == HANDLER:
            handle_all(min(clients, WORKERS))
        else:
            pgbench(script("ceiling", text), clients, runs // clients)
        rows = psql(METER + "SELECT caller, exclusive_ns FROM pg_temp.holds()")
        sections = parse_sections(psql(SECTIONS_METER + "SELECT * FROM pg_temp.sections(true)"))
        if text == JOB:
            check_backlog(QLOG, before)
        done = runs if text == JOB else abs(QLOG.backlog() - before) / messages
    callers = Counter({caller: int(ns) / 1000 / done for caller, ns in (row.split("|") for row in rows.splitlines())})

    # The state lock's own section includes the system calls of the meter by function, which that meter leaves out.
    return {name: section.held / done for name, section in sections.items()} | {STATE_LOCK: callers.total()}, callers


def ceiling_of(name: str, text: str, messages: int, keys: int) -> None:
    """Each section counts with the shorter of its times, alone and among many. The section with the longest such time sets the ceiling."""
    runs = [[held(text, messages, keys, clients) for _ in range(REPS)] for clients in CLIENTS]
    times = {section: [statistics.median(sections[section] for sections, _ in turns) for turns in runs] for section in runs[0][0][0]}
    first = max(times, key=lambda section: min(times[section]))
    ceiling = messages * 1e6 / min(times[first])
    RESULTS["sections"][name] = {"us": times, "first": first, "ceiling": ceiling}
    print(f"{name}: the {first} allows at most {ceiling:,.0f} messages a second")
    for section, (alone, among_many) in times.items():
        print(f"  {section:16} {alone:6.1f} us alone, {among_many:6.1f} us among many")
        if section == STATE_LOCK:
            shortest = min((callers for turns in runs for _, callers in turns), key=Counter.total)
            print(*(f"    {us:8.2f}  {caller}" for caller, us in shortest.most_common(5)), sep="\n")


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
        with QLOG.fresh(backlog_for(text, COUNTED * messages), keys=keys):
            pgbench(script("ceiling", text), 1, COUNTED)
            pids = [last_session()]
    holds, instructions = map(sum, zip(*map(counts_of, pids)))
    if holds == 0:
        sys.exit("No holds were counted, because qlog was built before valgrind was installed. Run make clean.")
    return holds / COUNTED, instructions / COUNTED


def case_ceilings() -> None:
    """how long each main shape holds the three serial sections, the rate that this allows, and the instructions under the state lock (needs valgrind)"""
    psql(FUNCTIONS)
    RESULTS["sections"] = {}
    for name, shape in SHAPES.items():
        ceiling_of(name, *shape)

    restart_counting(valgrind_options=["--collect-atstart=no"])
    RESULTS["ceiling counts"] = {}
    print(f"\n{'under the state lock':32} {'holds':>6} {'instructions':>12}")
    for name, shape in SHAPES.items():
        holds, instructions = RESULTS["ceiling counts"][name] = counted(*shape)
        print(f"{name:32} {holds:6.1f} {instructions:12,.0f}", flush=True)
