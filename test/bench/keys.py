"""Work over very many keys, delayed messages and queues, at two sizes beside a table.

The state memory is to the larger size as the default is to a million keys, so LARGEST=4000000 runs with the default.
"""
import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from measure import LARGEST, RESULTS, SERVER_LOG, kill_all, psql, restart, run

LARGE = LARGEST // 4
STEP, PER_KEY = 1000, 5
PAYLOAD = """'{"user": ' || i || ', "kind": "reminder", "token": "' || md5(i::text) || '"}'"""
BURY = """DO $$ DECLARE lease bigint; BEGIN LOOP
    SELECT min(lease_id) INTO lease FROM queue_pop('q', 1000, max_partitions => 1000);
    EXIT WHEN lease IS NULL; PERFORM queue_reject(lease); COMMIT; END LOOP; END $$"""
CREATE = """SELECT queue_create('q'); CREATE TABLE twin (id bigserial PRIMARY KEY, queue text DEFAULT 'q', key text, dead boolean DEFAULT true,
    pushed_at timestamptz DEFAULT now(), payload json) WITH (autovacuum_enabled = off); CREATE INDEX ON twin (queue, key, id)"""
ODD = "queue = 'q' AND (payload->>'user')::int % 2 = 1"


def show(size: int, figure: str, ours: object, table: object) -> None:
    RESULTS[f"{figure}, {size}"] = {"qlog": ours, "table": table}
    print(f"{size:9,} {figure:44} {ours!s:>16} {table!s:>16}", flush=True)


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


def timed(sql: str, expected: str) -> str:
    """Run statements once qlog has stored its earlier work, and return the server's CPU seconds and those on the clock."""
    psql("SELECT qlog_checkpoint()")
    cpu, began = server_cpu(), time.monotonic()
    check(sql, expected)
    took = time.monotonic() - began
    return f"{server_cpu() - cpu:.2f} ({took:.2f})"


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


def megabytes(*patterns: str) -> str:
    return f"{sum(path.stat().st_size for pattern in patterns for path in Path(os.environ['PGDATA'], 'qlog').glob(pattern)) / 1e6:.1f}"


def disk_and_start(keys: int) -> None:
    """This comes first, because the checkpoint's file never shrinks."""
    psql(CREATE)
    fill(keys, 0, PER_KEY * keys)
    psql("SELECT qlog_checkpoint(true); CHECKPOINT; SELECT queue_push('q', '1'); SELECT qlog_checkpoint(true); SELECT queue_push('q', '1')")
    log = max(Path(os.environ["PGDATA"], "qlog", "qlog").glob("q*"), key=lambda path: int(path.name[1:].split(".")[0])).name
    show(keys, f"disk for {PER_KEY} messages a key: log or heap, MB", megabytes(f"qlog/{log}/*.qlog"), psql("SELECT round(pg_table_size('twin') / 1e6, 1)"))
    show(keys, "  indexes, MB", megabytes(*(f"qlog/{log}/*.{suffix}" for suffix in ("qidx", "qids", "qdx"))),
         psql("SELECT round(pg_indexes_size('twin') / 1e6, 1)"))
    show(keys, "  checkpoint, MB", megabytes("store/*"), "-")
    show(keys, "  snapshots, MB", megabytes("snapshots/*"), "-")

    # A table needs only PostgreSQL's own part of the start.
    took = start_after_kill("SELECT count(*) FROM queue_pop('q', 1, partition => 'user-7')", "1")
    show(keys, "from kill -9 to the first pop", f"{server_cpu():.2f} ({took:.2f})", f"{server_cpu('qlog '):.2f}")
    drop_all()


def redrive_and_delete(keys: int) -> None:
    psql(CREATE)
    fill(keys, 0, keys)
    psql(BURY)
    show(keys, "redrives of a letter for each key",
         timed("SET client_min_messages = error; DO $$ BEGIN WHILE queue_redrive('q') > 0 LOOP COMMIT; END LOOP; END $$;"
               "SELECT ready FROM qlog_stat_queues WHERE queue = 'q'", str(keys)),
         timed("UPDATE twin SET dead = false; SELECT count(*) FROM twin WHERE NOT dead", str(keys)))
    show(keys, "one DELETE in half of the keys",
         *(timed(f"DELETE FROM {table} WHERE {ODD};\n\\echo :ROW_COUNT", str(keys // 2)) for table in ("qlog_messages", "twin")))
    drop_all()


def many_queues(queues: int) -> None:
    """PostgreSQL syncs each file at a start after a crash, unless recovery_init_sync_method is syncfs."""
    def files() -> int:
        return sum(1 for _ in Path(os.environ["PGDATA"]).rglob("*"))

    def for_each(statement: str) -> None:
        psql(f"SET synchronous_commit = off; SELECT format('{statement}', i) FROM generate_series(1, {queues}) i \\gexec\nSELECT qlog_checkpoint(); CHECKPOINT")

    def measure(create: str, first: str, drop: str) -> tuple[int, str, str]:
        before = files()
        for_each(create)
        figures = files() - before, f"{start_after_kill(first, '1'):.2f}", psql("SELECT status FROM qlog_check_setup() WHERE name = 'start_sync'")
        for_each(drop)
        return figures

    tables = measure("CREATE TABLE t%s (id bigint PRIMARY KEY, payload json)", "SELECT 1 + count(*) FROM t1", "DROP TABLE t%s")
    ours = measure("SELECT queue_push(''q%s'', ''1'')", "SELECT count(*) FROM queue_pop('q1')", "SELECT queue_drop(''q%s'')")
    show(queues, "files for so many queues or tables", ours[0], tables[0])
    show(queues, "  start after kill -9, s on the clock", ours[1], tables[1])
    show(queues, "  qlog_check_setup() on their sync", ours[2], "-")


def delayed(memory_kb: int) -> None:
    """Fill three queues with delayed messages until each refuses more, and create a fourth."""
    psql(f"ALTER SYSTEM SET qlog.state_memory = {memory_kb}")
    restart("stop")
    for queue in "abc":
        push = f"queue_push_batch('{queue}', array_fill('1'::text, ARRAY[{STEP}]), delay => '1 day')"
        psql(f"\\set ON_ERROR_STOP off\nDO $$ BEGIN LOOP PERFORM {push}; COMMIT; END LOOP; END $$;")
    count = int(psql("SELECT sum(delayed) FROM qlog_stat_queues"))
    show(count, "queue_create beside so many delayed", timed("SELECT queue_create('d')", "t"), timed("CREATE TABLE d (); DROP TABLE d", ""))
    psql("SELECT queue_drop(queue) FROM qlog_queues")


def case_keys() -> None:
    """a redrive, a DELETE, the disk and a start with 25,000 and 250,000 keys; many queues; a memory full of delayed messages"""
    memory_kb = max(4096, 256 * 1024 * LARGE // 1000000)
    print(f"{'size':>9} {'times are CPU s (s on the clock)':44} {'qlog':>16} {'table':>16}")
    psql(f"ALTER SYSTEM SET qlog.state_memory = {memory_kb}; ALTER SYSTEM SET qlog.preallocate = 0")
    restart("stop")
    for keys in (LARGE // 10, LARGE):
        disk_and_start(keys)
        redrive_and_delete(keys)
    for queues in (LARGE // 2500, LARGE // 250):
        many_queues(queues)
    for size_kb in (max(4096, memory_kb // 10), memory_kb):
        delayed(size_kb)
