"""A report in plain text from a machine of any size: whole jobs a second by the number of clients, and the waits for qlog's serial sections.

It has three parts:

- The machine: its processor, memory, kernel, file system, versions and settings, but no host name or user name.
- Jobs a second, beside the table, for each number in CLIENTS. A job is a push, a pop and an ack, each committed.
- For each section, the holds and the waits for each job, the longest wait, and the share of the time in which it was held.
"""
import os
import resource
import statistics
from pathlib import Path
from typing import NamedTuple

from holds import SECTIONS_METER, Section, parse_sections
from measure import REPS, RESULTS, SECS, load, psql, ratio, restart, script, warm_rate
from shapes import SMALLEST_COMMIT, check_backlog
from systems import DRAW, FILL_BATCH, QLOG, TABLE, TAIL, System

CORES = len(os.sched_getaffinity(0))
CLIENTS = sorted({1, 16, 64, 256, CORES, 2 * CORES, 4 * CORES})
SETTINGS = ("shared_buffers", "huge_pages", "wal_sync_method", "synchronous_commit", "max_connections")

# A new session may be slow to start beside the clients. So one session reads the meter twice, and counts the time and the jobs in between.
WATCH = SECTIONS_METER + f"""SELECT sum(acked) AS acked FROM qlog_stat_queues \\gset
    SELECT count(*), clock_timestamp() AS began FROM pg_temp.sections(false) \\gset
    SELECT pg_sleep({SECS}) \\gset
    SELECT * FROM pg_temp.sections(false);
    SELECT date_part('epoch', clock_timestamp() - :'began'), sum(acked) - :acked FROM qlog_stat_queues;"""


class Watch(NamedTuple):
    seconds: float
    jobs: int
    sections: dict[str, Section]


class Run(NamedTuple):
    rate: float
    watch: Watch | None


def watch_sections() -> Watch:
    rows, _, last = psql(WATCH).rpartition("\n")
    seconds, jobs = last.split("|")
    return Watch(float(seconds), int(jobs), parse_sections(rows))


def run_jobs(system: System, clients: int) -> Run:
    """Each client pushes, pops and acknowledges in three transactions. The backlog exceeds the clients, so that every pop is full."""
    backlog = FILL_BATCH * (1 + 2 * clients // FILL_BATCH)
    threads = min(clients, max(2, CORES // 2))
    path = script("job", DRAW + system.push() + system.pop(1))
    with system.fresh(backlog):
        with load([path], clients, system.db, "-j", str(threads), "-D", "tail=" + TAIL) as seconds:
            # Seconds without a job pass while the clients connect. The first one with jobs warms up.
            while next(seconds) == 0:
                pass
            watch = watch_sections() if system is QLOG else None
            rate = statistics.mean(next(seconds) for _ in range(SECS))
        check_backlog(system, backlog)
    return Run(rate, watch)


def allow_clients() -> None:
    """pgbench needs a file descriptor for each client."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    psql(f"ALTER SYSTEM SET max_connections = {CLIENTS[-1] + 20}")
    restart("stop")
    QLOG.drop()


def print_machine() -> None:
    setup, system = RESULTS["setup"], Path("/sys/devices/system")
    clock = system / "clocksource/clocksource0/current_clocksource"
    facts = {"processor": setup["cpu"], "cores": CORES, "NUMA nodes": len(list(system.glob("node/node[0-9]*"))) or "unknown",
             "memory": f"{setup['memory']} GB", "kernel": f"{os.uname().release} {os.uname().machine}",
             "clock source": clock.read_text().strip() if clock.exists() else "unknown",
             "load at the start": f"{os.getloadavg()[0]:.1f}", "file system": setup["file system"],
             "commits of one client": f"{warm_rate([script('commit', SMALLEST_COMMIT)], 1):,.0f} a second",
             "qlog": f"{setup['qlog']}, built with the meter", "PostgreSQL": setup["postgres"],
             **{name: psql(f"SHOW {name}") for name in SETTINGS},
             "runs": f"{REPS} of {SECS} s for each figure, with pgbench on the same machine"}
    for name, value in facts.items():
        print(f"{name + ':':23} {value}", flush=True)


def print_sections(watches: dict[int, list[Watch]]) -> None:
    for name in watches[1][0].sections:
        print(f"\nThe {name}\n{'clients':>7} {'holds a job':>12} {'held, us a job':>15} {'share of time':>14} {'waits, us a job':>16} {'longest wait, ms':>17}")
        for clients, turns in watches.items():
            seconds, jobs = sum(watch.seconds for watch in turns), sum(watch.jobs for watch in turns)
            holds, held, waited, longest = zip(*(watch.sections[name] for watch in turns))
            print(f"{clients:7} {sum(holds) / jobs:12.1f} {sum(held) / jobs:15.1f} {sum(held) / 1e6 / seconds:14.0%} "
                  f"{sum(waited) / jobs:16,.1f} {max(longest) / 1000:17,.1f}")


def case_report() -> None:
    """a report to send in: whole jobs a second by the number of clients, beside the table, with the waits for each serial section"""
    allow_clients()
    print("qlog beside a table, by the number of clients (make bench CASES=report)\n")
    print_machine()
    print("\nJobs a second. A job is a push, a pop and an ack, each committed. The table is read with SKIP LOCKED.")
    print(f"{'clients':>7} {'qlog':>9} {'table':>9}  ratio [smallest..largest]", flush=True)
    watches: dict[int, list[Watch]] = {}
    for clients in CLIENTS:
        runs: dict[System, list[Run]] = {QLOG: [], TABLE: []}
        for rep in range(REPS):
            for system in reversed(runs) if rep % 2 else runs:
                runs[system].append(run_jobs(system, clients))
        watches[clients] = [run.watch for run in runs[QLOG] if run.watch]
        ours, theirs = ([run.rate for run in runs[system]] for system in (QLOG, TABLE))
        RESULTS[f"report {clients}"] = {"qlog": ours, "table": theirs}
        print(f"{clients:7} {statistics.median(ours):9,.0f} {statistics.median(theirs):9,.0f}  {ratio(ours, theirs)}", flush=True)
    print("\nqlog's serial sections in the same runs. Times are elapsed times, added up over all processes.")
    print_sections(watches)
