"""What a consumer reads of a backlog that is not in the page cache. The counters are those of the whole device, so nothing else may use it."""
import os
import time
from pathlib import Path

from light_load import device_counters
from measure import LARGEST, POOL, RESULTS, SERVER_LOG, in_earlier_release, pgbench, psql, run, script
from systems import QLOG, TABLE, System

BACKLOG = LARGEST // 2
BATCH, POPS = 100, 200
KEY_COUNTS = (1000, 100_000)


def push_singly(keys: int) -> None:
    """Each message has its own transaction, and so its own record in the log."""
    key = f", 'k' || floor(random() * {keys})" if keys else ""
    psql(f"""SET synchronous_commit = off;
        DO $$ DECLARE docs text[] = ARRAY(SELECT doc FROM pool); BEGIN
            FOR n IN 1 .. {BACKLOG} LOOP PERFORM queue_push('q0', docs[1 + n % {POOL}]{key}); COMMIT; END LOOP; END $$""")


def empty_caches() -> None:
    """A restart empties PostgreSQL's buffers. The kernel then forgets the server's files, and no others."""
    run("pg_ctl", "-l", str(SERVER_LOG), "restart")
    psql("SELECT qlog_checkpoint()")

    # After a start, the checkpointer reads the logs to index them, which would cache them again.
    while psql("SELECT state FROM qlog_stat_workers WHERE role = 'checkpointer'") != "idle":
        time.sleep(0.2)
    os.sync()
    for path in Path(os.environ["PGDATA"]).rglob("*"):
        if path.is_file():
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def reads_a_message(system: System) -> float:
    empty_caches()
    before = device_counters().reads
    pgbench(script("pop", system.pop(BATCH)), 1, POPS)
    return (device_counters().reads - before) / (BATCH * POPS)


def qlog_reads(keys: int) -> float:
    with QLOG.fresh():
        push_singly(keys)
        return reads_a_message(QLOG)


def case_cold_backlog() -> None:
    """the reads from the disk for each message of a backlog that is not cached, with keys and without"""
    with TABLE.fresh(BACKLOG):
        reads = {"a table": reads_a_message(TABLE)}
    for keys in (0, *KEY_COUNTS):
        reads[f"qlog with {keys:,} keys" if keys else "qlog without keys"] = qlog_reads(keys)
    before = in_earlier_release(lambda: qlog_reads(KEY_COUNTS[0]))
    RESULTS["cold backlog"] = reads | {f"{release} with {KEY_COUNTS[0]:,} keys": figure for release, figure in before.items()}
    print(RESULTS["cold backlog"])
