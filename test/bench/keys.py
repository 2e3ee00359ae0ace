"""Work over very many keys, at two sizes beside a table.

The state memory is the default at a million keys, and in proportion at another LARGEST.
"""
import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from measure import LARGEST, REPS, RESULTS, SERVER_LOG, kill_all, psql, restart, run

STEP, PER_KEY = 1000, 5
PAYLOAD = """'{"user": ' || i || ', "kind": "reminder", "token": "' || md5(i::text) || '"}'"""
BURY = """DO $$ DECLARE lease bigint; BEGIN LOOP
    SELECT min(lease_id) INTO lease FROM queue_pop('q', 1000, max_partitions => 1000);
    EXIT WHEN lease IS NULL; PERFORM queue_reject(lease); COMMIT; END LOOP; END $$"""
CREATE = """SELECT queue_create('q'); CREATE TABLE twin (id bigserial PRIMARY KEY, queue text DEFAULT 'q', key text, dead boolean DEFAULT true,
    pushed_at timestamptz DEFAULT now(), payload json) WITH (autovacuum_enabled = off); CREATE INDEX ON twin (queue, key, id)"""
ODD = "queue = 'q' AND (payload->>'user')::int % 2 = 1"
HEAD = f"{'size':>9} {'':44} {'qlog':>10} {'table':>10}"


def show(size: int, figure: str, ours: float, table: float) -> None:
    """Print a pair of figures, and add it to those of the earlier runs."""
    RESULTS.setdefault(f"{figure}, {size}", []).append([ours, table])
    print(f"{size:9,} {figure:44} {ours:10,.2f} {table:10,.2f}", flush=True)


def server_cpu(without: str | None = None) -> float:
    """Return the CPU seconds of the server since its start, except for the running processes with this word in their title."""
    postmaster = Path(os.environ["PGDATA"], "postmaster.pid").read_text().split()[0]

    def children() -> list[str]:
        return subprocess.run(["pgrep", "-P", postmaster], text=True, capture_output=True).stdout.split()

    def ticks(pid: str) -> int:
        return sum(map(int, Path("/proc", pid, "stat").read_text().rpartition(")")[2].split()[11:15]))

    # The time of a process that has ended moves to the postmaster, so the sum is right only if none ends meanwhile.
    while True:
        with suppress(FileNotFoundError, ProcessLookupError):
            pids = children()
            total = ticks(postmaster) + sum(ticks(pid) for pid in pids if without is None or without not in Path("/proc", pid, "cmdline").read_text())
            if pids == children():
                return total / os.sysconf("SC_CLK_TCK")


def check(sql: str, expected: str) -> None:
    if (got := psql(sql)) != expected:
        raise SystemExit(f"{sql} gives {got}, not {expected}")


def timed(sql: str, expected: str) -> float:
    """Run statements once qlog has stored its earlier work, and return the server's CPU seconds."""
    psql("SELECT qlog_checkpoint()")
    before = server_cpu()
    check(sql, expected)
    return server_cpu() - before


def start_after_kill(first: str, expected: str) -> float:
    """Kill the server, and return the seconds from its start to the result of the first statement."""
    kill_all()
    began = time.monotonic()
    run("pg_ctl", "-l", str(SERVER_LOG), "-t", "600", "start")
    check(first, expected)
    return time.monotonic() - began


def drop_all() -> None:
    """Drop the queue and the table, and wait until the partitions are gone, lest that work count for the next figure."""
    psql("SELECT queue_drop('q'); DROP TABLE twin")
    while int(psql("SELECT sum(objects) FROM qlog_stat_memory WHERE kind IN ('partition', 'sleeping_partition')")) > 100:
        time.sleep(0.5)


def in_steps(statement: str, first: int, end: int) -> None:
    """Run a statement over the numbers i from `first` up to `end`, with a commit after each STEP."""
    series = f"generate_series(low, least(low + {STEP}, {end}) - 1) i"
    psql(f"DO $$ BEGIN FOR low IN {first} .. {end - 1} BY {STEP} LOOP {statement} FROM {series}; COMMIT; END LOOP; END $$")


def fill(keys: int, first: int, end: int) -> None:
    key = f"'user-' || i % {keys}"
    in_steps(f"PERFORM queue_push('q', {PAYLOAD}, {key})", first, end)
    in_steps(f"INSERT INTO twin (key, payload) SELECT {key}, ({PAYLOAD})::json", first, end)


def megabytes(*patterns: str) -> float:
    return sum(path.stat().st_size for pattern in patterns for path in Path(os.environ["PGDATA"], "qlog").glob(pattern)) / 1e6


def disk_and_start(keys: int) -> None:
    """This comes first, because the checkpoint's file never shrinks."""
    psql(CREATE)
    fill(keys, 0, PER_KEY * keys)
    psql("SELECT qlog_checkpoint(true); CHECKPOINT; SELECT queue_push('q', '1'); SELECT qlog_checkpoint(true); SELECT queue_push('q', '1')")
    log = max(Path(os.environ["PGDATA"], "qlog", "qlog").glob("q*"), key=lambda path: int(path.name[1:].split(".")[0])).name
    parts = {"log or heap": (megabytes(f"qlog/{log}/*.qlog"), float(psql("SELECT pg_table_size('twin') / 1e6"))),
             "indexes": (megabytes(*(f"qlog/{log}/*.{suffix}" for suffix in ("qidx", "qids", "qdx"))), float(psql("SELECT pg_indexes_size('twin') / 1e6"))),
             "checkpoint": (megabytes("store/*"), 0), "snapshots": (megabytes("snapshots/*"), 0)}
    show(keys, "disk, MB", *map(sum, zip(*parts.values())))
    for part, sizes in parts.items():
        show(keys, f"  {part}", *sizes)

    for rep in range(REPS):
        start_after_kill(f"SELECT count(*) FROM queue_pop('q', 1, partition => 'user-{rep}')", "1")

        # A table needs only PostgreSQL's own part of the start.
        show(keys, "start, CPU s", server_cpu(), server_cpu("qlog "))
    drop_all()


def redrive_and_delete(keys: int) -> None:
    psql(CREATE)
    fill(keys, 0, keys)
    psql(BURY)
    show(keys, "redrive, CPU s",
         timed("SET client_min_messages = error; DO $$ BEGIN WHILE queue_redrive('q') > 0 LOOP COMMIT; END LOOP; END $$;"
               "SELECT ready FROM qlog_stat_queues WHERE queue = 'q'", str(keys)),
         timed("UPDATE twin SET dead = false; SELECT count(*) FROM twin WHERE NOT dead", str(keys)))
    show(keys, "DELETE, CPU s",
         *(timed(f"DELETE FROM {table} WHERE {ODD};\n\\echo :ROW_COUNT", str(keys // 2)) for table in ("qlog_messages", "twin")))
    drop_all()


def case_keys() -> None:
    """the disk, a start, a redrive and a DELETE, with LARGEST keys and with a tenth"""
    print(HEAD)
    psql(f"ALTER SYSTEM SET qlog.state_memory = {max(4096, 256 * 1024 * LARGEST // 1000000)}; ALTER SYSTEM SET qlog.preallocate = 0")
    restart("stop")
    RESULTS["key counts"] = [LARGEST // 10, LARGEST]
    for keys in RESULTS["key counts"]:
        disk_and_start(keys)
        for _ in range(REPS):
            redrive_and_delete(keys)
