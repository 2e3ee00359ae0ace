"""How the CPU time of a call for each message grows with the number of messages. Ten times as many should take ten times as long."""
import statistics
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from gaps import seconds_of
from measure import REPS, RESULTS, psql

# Prepares n messages on a connection, and returns the statement that is measured.
Prepare = Callable[[Any, int], str]


def for_each(call: str, order: str = "md5(i::text)") -> str:
    return f"DO $$ DECLARE job record; BEGIN FOR job IN SELECT * FROM extra ORDER BY {order} LOOP {call}; END LOOP; END $$"


def push(n: int, arguments: str = "") -> str:
    return f"SELECT i, queue_push('q', to_json(i){arguments}) AS message_id FROM generate_series(1, {n}) i"


def answer_late(db: Any, n: int, function: str) -> str:
    db.execute(push(n))
    db.execute(f"CREATE TABLE extra AS SELECT position AS i, lease_id, message_id FROM queue_pop('q', {n}, lease => '0.1 s')")
    while db.execute("SELECT FROM qlog_stat_queues WHERE leased > 0").rowcount:
        time.sleep(0.05)
    return for_each(f"PERFORM {function}(job.lease_id, ARRAY[job.message_id])")


def cancel(db: Any, n: int, order: str) -> str:
    db.execute(f"CREATE TABLE extra AS {push(n)}")
    return for_each("PERFORM queue_delete('q', ARRAY[job.message_id])", order)


def delete_rejected(db: Any, n: int) -> str:
    db.execute(push(n))
    db.execute(f"CREATE TABLE extra AS SELECT lease_id, message_id FROM generate_series(1, {n}) i, queue_pop('q', 1 + 0 * i)")
    return "SELECT count(queue_reject(lease_id)) FROM extra; SELECT count(*) FROM queue_delete('q', ARRAY(SELECT message_id FROM extra))"


def push_duplicates(db: Any, n: int) -> str:
    db.execute("""SELECT queue_drop('q'); SELECT queue_create('q', '{"dedup_window": "1 ms"}')""")
    db.execute(f"CREATE TABLE extra AS {push(n, ', dedup_id => i::text')}")
    return for_each("PERFORM queue_push('q', '0', dedup_id => job.i::text)")


def pop_under_old_snapshot(db: Any, n: int) -> str:
    """Another session pushes to n keys after the snapshot was taken."""
    db.execute(f"CREATE TABLE extra AS SELECT generate_series(1, {n}) AS i")
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    psql(push(n, ", i::text"))
    return for_each("PERFORM queue_pop('q')")


# Each row has the smaller of its two sizes.
ROWS: dict[str, tuple[Prepare, int]] = {
    "late ack": (partial(answer_late, function="queue_ack"), 500),
    "late nack": (partial(answer_late, function="queue_nack"), 500),
    "cancel, in order": (partial(cancel, order="i"), 2000),
    "cancel, in random order": (partial(cancel, order="md5(i::text)"), 2000),
    "reject and delete": (delete_rejected, 1000),
    "duplicate beyond the window": (push_duplicates, 1000),
    "empty pop under an old snapshot": (pop_under_old_snapshot, 500),
}


def measure_size(prepare: Prepare, n: int) -> float:
    """Return the CPU time of the session, in seconds."""
    import psycopg

    psql("SET client_min_messages = error; DROP TABLE IF EXISTS extra; SELECT queue_drop(queue) FROM qlog_queues; SELECT queue_create('q')")
    with psycopg.connect(autocommit=True) as db:
        statement = prepare(db, n)
        before = seconds_of(db.info.backend_pid)
        db.execute(statement)
        return seconds_of(db.info.backend_pid) - before


def case_growth() -> None:
    """the CPU time of late answers, cancels, duplicates and empty pops, at one size and at ten times that"""
    RESULTS["growth"] = {}
    print(f"{'a call for each message':32} {'n':>6} {'ms for n':>9} {'for 10 n':>9} {'ratio':>6}")
    for name, (prepare, n) in ROWS.items():
        small, large = (statistics.median(measure_size(prepare, size) for _ in range(REPS)) for size in (n, 10 * n))
        RESULTS["growth"][name] = [small, large]
        print(f"{name:32} {n:6} {small * 1000:9.1f} {large * 1000:9.1f} {large / small:6.1f}")
