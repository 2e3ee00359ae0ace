"""The time of one pass of retention, over many partitions and over many waiting messages."""
import statistics
import time

from measure import LARGEST, REPS, RESULTS, configure, psql, restart

SIZE = LARGEST * 2 // 5
STEP = min(SIZE, 1000)
PAUSED, RUNNING = {"qlog.retention_naptime": "1h"}, {"qlog.retention_naptime": "1s"}


def in_steps(*statements: str) -> None:
    """Run the statements for each STEP of SIZE, which begins at i, and commit after each."""
    body = "".join(f"PERFORM {statement}; COMMIT; " for statement in statements)
    psql(f"SET synchronous_commit = off; DO $$ BEGIN FOR i IN 0 .. {SIZE - 1} BY {STEP} LOOP {body}END LOOP; END $$")


def finish_partitions() -> None:
    in_steps(f"count(queue_push('q', '1', 'key ' || i + k)) FROM generate_series(1, {STEP}) k",
             f"count(*) FROM queue_pop('q', {STEP}, max_partitions => {STEP}, auto_ack => true)")


def put_off_every_other() -> None:
    in_steps(f"count(queue_push('q', '1')) FROM generate_series(1, {2 * STEP})",
             "queue_ack(min(lease_id), array_agg(message_id) FILTER (WHERE position % 2 = 1)), "
             "queue_release(min(lease_id), array_agg(message_id) FILTER (WHERE position % 2 = 0), '1 day') "
             f"FROM queue_pop('q', {2 * STEP})")


def two_passes() -> list[float]:
    """Let retention run, and return the seconds of the pass that removes the messages and of the next one."""
    def last_pass() -> str:
        return psql("SELECT last_pass_at, last_pass_time / 1000 FROM qlog_stat_workers WHERE role = 'retention'")

    psql("SELECT qlog_checkpoint()")
    seen = [last_pass()]
    configure(**RUNNING)
    while len(seen) < 3:
        time.sleep(0.2)
        if (row := last_pass()) != seen[-1]:
            seen.append(row)
    configure(**PAUSED)
    return [float(row.split("|")[1]) for row in seen[1:]]


def case_retention() -> None:
    """a pass of retention that finishes 400,000 partitions, and one among 400,000 waiting messages"""
    configure(**PAUSED, **{"qlog.state_memory": "1GB"})
    restart("stop")
    for name, fill in (("partitions", finish_partitions), ("waiting messages", put_off_every_other)):
        runs = []
        for _ in range(REPS):
            psql("SELECT queue_create('q')")
            fill()
            runs.append(two_passes())
            psql("SELECT queue_drop('q')")
        for which, seconds in zip(("the pass that removes", "the next pass"), zip(*runs)):
            figure = f"{SIZE:,} {name}, {which}"
            RESULTS[figure] = seconds
            print(f"{figure}: {statistics.median(seconds):.3f} s [{min(seconds):.3f}..{max(seconds):.3f}]", flush=True)
