"""The rate of a healthy queue beside one that has taken its whole share of the default state memory."""
import subprocess
import time

from measure import REPS, pgbench, psql, report, script

# Pushes with keys and dedup ids, a reminder that is cancelled, and a batch that is retried once.
HEALTHY = """SELECT count(queue_push('bench', '1', :client_id || '-' || i, dedup_id => gen_random_uuid()::text))
    FROM generate_series(1, 10) i;
SELECT queue_push('bench', '2', delay => '1 day') AS reminder \\gset
SELECT queue_cancel('bench', :reminder);
SELECT coalesce(max(lease_id), 0) AS lease FROM queue_pop('bench', 10) \\gset
SELECT queue_nack(:lease);
SELECT coalesce(max(lease_id), 0) AS lease FROM queue_pop('bench', 20) \\gset
SELECT queue_ack(:lease);
"""

PUSHES = """DO $$ BEGIN FOR k IN 0 .. %d LOOP
    PERFORM queue_push('bad', '1', %s) FROM generate_series(k * 5000, k * 5000 + 4999) i; COMMIT; END LOOP; END $$;"""
CONSUMER = """DO $$ DECLARE l int8; BEGIN LOOP SELECT min(lease_id) INTO l FROM queue_pop('bad', 5000, lease => '1 h');
    EXIT WHEN l IS NULL; %s COMMIT; END LOOP; END $$;"""

FLOODS = {
    "retries": PUSHES % (259, "NULL") + CONSUMER % "PERFORM queue_nack(l, retry_after => '1 h');",
    "leases": PUSHES % (259, "NULL") + CONSUMER % "",
    "reminders": PUSHES % (599, "delay => '7 days'"),
    "keys": PUSHES % (199, "'k' || i"),
    "dedup ids": PUSHES % (399, "dedup_id => 'd' || i"),
}


def flood(sql: str) -> None:
    """Run a flood in the other database. It may end with the error that the share is reached."""
    run = subprocess.run(["psql", "-XqAt", "-d", "neighbour"], input=sql, text=True, capture_output=True, check=True)
    if run.stderr and "has reached its share" not in run.stderr:
        raise SystemExit(run.stderr)


def rates(path: str, n: int) -> list[float]:
    """Measure the healthy queue n times, once the checkpointer has caught up."""
    psql("SELECT qlog_checkpoint(); CHECKPOINT")
    return [pgbench(path, 4) for _ in range(n)]


def case_neighbours() -> None:
    """a healthy queue beside a flood in another database, against the same queue alone"""
    path = script("healthy", HEALTHY)
    psql("CREATE DATABASE neighbour; SELECT queue_create('bench')")
    flood("CREATE EXTENSION qlog")
    for name, sql in FLOODS.items():
        alone = rates(path, REPS // 2)
        flood(sql)
        beside = rates(path, REPS)
        flood("SELECT queue_drop('bad')")
        while psql("SELECT objects FROM qlog_stat_memory WHERE kind = 'queue'") != "1":
            time.sleep(0.5)
        report("a flood of " + name, {"beside it": beside, "alone": alone + rates(path, REPS - REPS // 2)})
