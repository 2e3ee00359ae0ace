"""The start of a server with very many partitions or logs, the first pops after it, and the removal of the logs."""
import os
import statistics
import subprocess
import time

from keys import server_cpu
from measure import LARGEST, REPS, RESULTS, in_earlier_release, psql, restart

PARTITIONS = LARGEST
QUEUES = LARGEST // 100


def starts(case):
    """Prints qlog's part of a start, after a stop and after kill -9."""
    psql("SELECT qlog_checkpoint()")
    subprocess.run(["sync"], check=True)
    for how in ("stop", "kill"):
        times = [restart(how) for _ in range(REPS)]
        print("%s, after %s: qlog is ready in %.0f ms [%.0f..%.0f]" % (
            case, how, statistics.median(times), min(times), max(times)), flush=True)


def repeat(times, call, per_commit):
    """Runs the call for i from 1 to `times`, and returns the seconds."""
    begin = time.time()
    psql("DO $$ BEGIN FOR i IN 1 .. %d LOOP PERFORM %s; IF i %% %d = 0 THEN COMMIT; END IF; END LOOP; END $$" % (times, call, per_commit))
    return time.time() - begin


def case_start_partitions():
    """start with 1,000,000 partitions and 10,000,000 waiting messages, and the first pop in a partition"""
    psql("ALTER SYSTEM SET qlog.state_memory = '1GB'")
    restart("stop")
    repeat(PARTITIONS // 1000, "count(*) FROM queue_push_batch('keys', array_fill('1'::text, array[10000]), "
           "(SELECT array_agg('customer-' || (i - 1) * 1000 + k / 10) FROM generate_series(0, 9999) k))", 1)
    starts("%d partitions" % PARTITIONS)
    took = repeat(1000, "count(*) FROM queue_pop('keys', 10, partition => 'customer-' || i * 618033 %% %d)" % PARTITIONS, 1000)
    print("first pop in a partition: %.3f ms" % took, flush=True)
    psql("SELECT queue_drop('keys')")


def start_after_changes() -> dict[str, float]:
    """A sixth of the keys change. With a million keys, their deltas stay below the size that causes a fold."""
    push_and_pop = ("count(*) FROM queue_push_batch('keys', array_fill('1'::text, '{1000}'), "
                    "ARRAY(SELECT 'customer-' || %s FROM generate_series(0, 999) k)); COMMIT; PERFORM queue_pop('keys', 1000, auto_ack => true)")
    repeat(PARTITIONS // 1000, push_and_pop % "(i - 1) * 1000 + k", 1)
    restart("stop")
    repeat(PARTITIONS // 6000, push_and_pop % f"floor(random() * {PARTITIONS})", 1)
    psql("SELECT qlog_checkpoint(); CHECKPOINT")
    runs = [(restart("kill") / 1000, server_cpu()) for _ in range(REPS)]
    return {name: statistics.median(own) for name, own in zip(("s until qlog is ready", "CPU s of the server"), zip(*runs, strict=True), strict=True)}


def case_start_changed_keys() -> None:
    """start after a kill with 1,000,000 keys, when the checkpoint has many deltas"""
    RESULTS["start with deltas"] = {"qlog": start_after_changes()} | in_earlier_release(start_after_changes)
    print(RESULTS["start with deltas"])


def case_start_logs():
    """start with 10,000 queues that have their own logs, and their removal"""
    logs = os.path.join(os.environ["PGDATA"], "qlog", "qlog")
    before = set(os.listdir(logs))
    repeat(QUEUES, "queue_create('own ' || i)", 100)
    repeat(QUEUES, "queue_push('own ' || i, '1')", 1000)
    ours = set(os.listdir(logs)) - before
    starts("%d logs" % QUEUES)
    begin = time.time()
    dropped = repeat(QUEUES, "queue_drop('own ' || i)", 100)
    while any(name.split(".")[0] in ours for name in os.listdir(logs)):
        time.sleep(0.1)
    removed = time.time() - begin
    print("%d queues are dropped after %.1f s, and their logs are gone after %.1f s" % (QUEUES, dropped, removed), flush=True)
