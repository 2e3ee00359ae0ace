"""The CPU time of many ordinary uses, divided by that of an indexed table.

The time is that of all processes of the server. It includes a checkpoint of both systems, and the table's VACUUM if the work leaves dead rows.
GAPS chooses rows by a regular expression. SCALE multiplies the number of messages, and SEED changes them.
"""
import os
import random
import re
import statistics
import sys
import time
from pathlib import Path

from gap_rows import ROWS, Row
from gap_sides import SCALE, SEED, Side
from measure import REPS, RESULTS, configure, in_earlier_release, psql


def server_processes() -> list[int]:
    postmaster = int(Path(os.environ["PGDATA"], "postmaster.pid").read_text().partition("\n")[0])
    return [postmaster, *map(int, Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split())]


def seconds_of(pid: int) -> float:
    try:
        return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9
    except OSError:
        return 0


def server_seconds() -> float:
    """Return the CPU time of the server, with that of its ended processes."""
    pids = server_processes()
    ticks_of_children = Path(f"/proc/{pids[0]}/stat").read_text().rpartition(") ")[2].split()[13:15]
    return sum(map(seconds_of, pids)) + sum(map(int, ticks_of_children)) / os.sysconf("SC_CLK_TCK")


def measure_side(row: Row, is_qlog: bool) -> tuple[float, object]:
    """Return the seconds and the answer of a row's work."""
    import psycopg

    with psycopg.connect(autocommit=True, user="app") as db, psycopg.connect(autocommit=True) as admin:
        side = Side(db, is_qlog, random.Random(SEED))
        side.sql("DROP TABLE IF EXISTS jobs, extra; DROP FOREIGN TABLE IF EXISTS loading; SELECT queue_drop(queue) FROM qlog_queues")
        side.begin(row.payload_type)
        work = row.prepare(side)
        admin.execute("SELECT qlog_checkpoint(); CHECKPOINT")
        known, wal, before = set(server_processes()), admin.execute("SELECT pg_current_wal_insert_lsn()").fetchone(), server_seconds()
        answer = work()

        # A few bytes may come from a background process.
        has_written = admin.execute("SELECT pg_current_wal_insert_lsn() - %s::pg_lsn > 10000", wal).fetchone() == (True,)
        if side.needs_vacuum and not is_qlog:
            side.sql("VACUUM jobs")
        if has_written:
            admin.execute("SELECT qlog_checkpoint(); CHECKPOINT")

        # The session of a program counts only once it has ended.
        deadline = time.monotonic() + 1
        while set(server_processes()) - known and time.monotonic() < deadline:
            time.sleep(0.01)
        return server_seconds() - before, answer


def measure_row(name: str) -> list[float]:
    ratios = []
    for _ in range(REPS):
        (theirs, expected), (ours, answer) = measure_side(ROWS[name], False), measure_side(ROWS[name], True)
        if answer != expected:
            sys.exit(f"{name}: qlog's answer is {answer!r:.200}, and the table's is {expected!r:.200}.")
        ratios.append(ours / theirs)
    return ratios


def measure_rows() -> dict[str, list[float]]:
    psql("""CREATE EXTENSION qlog_jobs; DROP TABLE pool; CREATE ROLE app LOGIN;
            GRANT CREATE ON DATABASE postgres TO app; GRANT CREATE ON SCHEMA public TO app; GRANT USAGE ON FOREIGN SERVER queue_copy TO app""")
    version = psql("SELECT extversion FROM pg_extension WHERE extname = 'qlog'")
    print(f"the CPU time of qlog {version} divided by a table's, with seed {SEED} and scale {SCALE:g}")
    rows = {}
    for name in filter(re.compile(os.environ.get("GAPS", "")).search, ROWS):
        ratios = rows[name] = measure_row(name)
        print(f"{name:38} {statistics.median(ratios):8.2f} [{min(ratios):.2f}..{max(ratios):.2f}]")
    return rows


def case_gaps() -> None:
    """the CPU time of many ordinary uses, beside that of an indexed table"""
    configure(autovacuum="off", max_parallel_workers_per_gather="0", default_toast_compression="lz4", client_min_messages="error")
    RESULTS["gaps"] = measure_rows()
    RESULTS["gaps before"] = in_earlier_release(measure_rows)
