"""Millions of sleeping jobs, retries and delayed messages with default settings, beside a table with SKIP LOCKED."""
import os
import re
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from measure import LARGEST, REPS, RESULTS, SERVER_LOG, WORK, kill_all, load, psql, run, script, warm_rate

STEP = 1000  # messages of one transaction
PAYLOADS = f"array_fill('1'::text, ARRAY[{STEP}])"
KEYS = f"ARRAY(SELECT 'user' || n FROM generate_series(i, i + {STEP - 1}) n)"
SLEEP = f"COMMIT; PERFORM queue_release(min(lease_id), delay => '30 days') FROM queue_pop('q', {STEP})"
FRESH_JOB = "SELECT queue_push('q', '1', {key}); \nSELECT queue_ack(lease_id) FROM queue_pop('q');"
TABLE_POP = "DELETE FROM jobs WHERE id = (SELECT id FROM jobs WHERE run_at <= now() ORDER BY run_at LIMIT 1 FOR UPDATE SKIP LOCKED);"


@dataclass
class Kind:
    """A kind of waiting work."""

    count: int
    step: str  # PL/pgSQL that adds STEP of them, numbered from i
    fresh: str = FRESH_JOB.format(key="NULL::text")
    pop: str = "SELECT FROM queue_pop('q')"
    purge: str = "SELECT queue_purge('q')"
    held: str = "SELECT delayed FROM qlog_stat_queues WHERE queue = 'q'"


KINDS = {
    "sleeping jobs with keys": Kind(LARGEST * 37 // 10, f"PERFORM queue_push_batch('q', {PAYLOADS}, {KEYS}); {SLEEP}",
                                    FRESH_JOB.format(key="'fresh' || (random() * 1000)::int")),
    "sleeping jobs without keys": Kind(LARGEST * 10, f"PERFORM queue_push_batch('q', {PAYLOADS}); {SLEEP}"),
    "delayed messages": Kind(LARGEST * 20, f"PERFORM queue_push_batch('q', {PAYLOADS}, delay => '30 days')"),
    "rows of a table": Kind(LARGEST * 37 // 10, f"INSERT INTO jobs (key, run_at) SELECT unnest({KEYS}), now() + '30 days'",
                            f"INSERT INTO jobs DEFAULT VALUES;\n{TABLE_POP}", TABLE_POP, "DELETE FROM jobs WHERE run_at <= now()",
                            "SELECT count(*) FROM jobs WHERE run_at > now()"),
}


def create() -> None:
    psql("SELECT queue_create('q'), queue_create('other');"
         "CREATE TABLE jobs (id bigserial PRIMARY KEY, key text, payload text DEFAULT '1', run_at timestamptz DEFAULT now());"
         "CREATE INDEX ON jobs (run_at)")


def pile_up(kind: Kind) -> None:
    psql(f"SET synchronous_commit = off; DO $$ BEGIN FOR i IN 1 .. {kind.count} BY {STEP} LOOP {kind.step}; COMMIT; END LOOP; END $$;"
         "VACUUM ANALYZE jobs; SELECT qlog_checkpoint(); CHECKPOINT")


def fresh_rate(kind: Kind) -> float:
    return statistics.median(warm_rate([script("fresh", kind.fresh)], 4) for _ in range(REPS))


def touched_mb() -> float:
    """Return the shared memory that the server's processes have touched."""
    postmaster = Path(os.environ["PGDATA"], "postmaster.pid").read_text().split()[0]
    total = 0
    for pid in [postmaster, *Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()]:
        try:
            total += sum(map(int, re.findall(r"Pss_Shmem:\s+(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())))
        except OSError:
            continue  # The process has ended.
    return total / 1024


def longest_pop_ms(work: Callable[[], object]) -> float:
    """Return the longest pop of another queue during the work."""
    with load([script("other", "SELECT FROM queue_pop('other');\n\\sleep 1 ms")], 1, "postgres", "--log", f"--log-prefix={WORK}/pops") as seconds:
        next(seconds)
        began = time.time()
        work()
        time.sleep(0.1)
    log = next(Path(WORK).glob("pops.*"))
    pops = [[int(field) for field in line.split()] for line in log.read_text().splitlines()]
    log.unlink()
    return max(us for _, _, us, _, second, fraction in pops if second + fraction / 1e6 > began) / 1000 - 1


def start_seconds(kind: Kind) -> float:
    kill_all()
    began = time.monotonic()
    run("pg_ctl", "-l", str(SERVER_LOG), "-t", "120", "start")
    psql(kind.pop)
    return time.monotonic() - began


def measure_beside(kind: Kind, empty_rate: float) -> dict[str, float]:
    return {"fresh": fresh_rate(kind) / empty_rate, "purge": longest_pop_ms(lambda: psql(kind.purge)), "start": start_seconds(kind),
            "count": int(psql(kind.held))}


def measure_all_due(count: int, lead: float) -> dict[str, float]:
    """Let keyed retries, each with a reason of its own, fall due together after `lead` seconds."""
    due = time.time() + lead
    pile_up(Kind(count, f"PERFORM queue_push_batch('q', {PAYLOADS}, {KEYS}); COMMIT; PERFORM queue_nack(lease_id, ARRAY[message_id], "
                        f"to_timestamp({due}) - clock_timestamp(), 'HTTP 503 for ' || partition) FROM queue_pop('q', {STEP})"))
    time.sleep(max(due - 2 - time.time(), 0))

    def await_all() -> None:
        while psql("SELECT delayed FROM qlog_stat_queues WHERE queue = 'q'") != "0":
            time.sleep(0.2)
    return {"count": count, "pop": longest_pop_ms(await_all), "seconds": time.time() - due,
            "reasons": int(psql("SELECT objects FROM qlog_stat_memory WHERE kind = 'reason_use'"))}


def case_waiting() -> None:
    """millions of sleeping jobs and delayed messages; it needs 24 GB of RAM, or a smaller LARGEST"""
    print(f"An idle server has touched {touched_mb():.0f} MB of shared memory.")
    RESULTS["waiting"] = {}
    for name, kind in KINDS.items():
        create()
        empty_rate = fresh_rate(kind)
        psql("SELECT queue_purge('q')")
        pile_up(kind)
        RESULTS["waiting"][name] = measure_beside(kind, empty_rate)
        print(name, RESULTS["waiting"][name], flush=True)
        psql("SELECT queue_drop('q'), queue_drop('other'); DROP TABLE jobs")
        while int(psql("SELECT state_memory_used FROM qlog_stat_log")) > 1 << 20:
            time.sleep(1)
        run("pg_ctl", "-l", str(SERVER_LOG), "-t", "300", "restart")
    create()
    RESULTS["all due"] = measure_all_due(LARGEST, 5 + LARGEST / 5000)
    print("retries that fall due together", RESULTS["all due"])
