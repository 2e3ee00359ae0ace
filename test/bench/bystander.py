"""What a pop pays for the work on other queues: their writes, and the waits for their processes."""
import statistics
import subprocess
import time
from collections.abc import Callable

from measure import REPS, RESULTS, load, psql, restart, script

QUEUES, CONSUMERS, BATCHES = 1000, 500, 6

# Pops from its own queue until the advisory lock 1 is free, and returns each pop's milliseconds.
# The commits are asynchronous, so that the disk does not count.
BYSTANDER = """CREATE PROCEDURE bystander(INOUT pops float8[] DEFAULT '{}') LANGUAGE plpgsql AS $$
DECLARE began timestamptz; lease int8;
BEGIN
    WHILE NOT pg_try_advisory_xact_lock(1) LOOP
        PERFORM queue_push('other', '1');
        COMMIT;
        began := clock_timestamp();
        SELECT lease_id INTO lease FROM queue_pop('other');
        COMMIT;
        pops := pops || 1000 * date_part('epoch', clock_timestamp() - began);
        PERFORM queue_ack(lease);
        COMMIT;
        PERFORM pg_sleep(0.002);
    END LOOP;
END $$"""

FAN_OUT = f"SELECT count(queue_push('tenant' || i, '1')) FROM generate_series(1, {QUEUES}) i"
WRITES = r"SELECT substring(pg_read_file('/proc/self/io', 0, 500) FROM 'syscw: (\d+)')::int8"


def pops_beside(work: Callable[[], object]) -> list[float]:
    """Return the milliseconds of each pop that an unrelated session makes during the work."""
    with subprocess.Popen(["psql", "-XqAt"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdin and holder.stdout
        print("SELECT 1 FROM pg_advisory_lock(1);", file=holder.stdin, flush=True)
        holder.stdout.readline()
        command = ["psql", "-XqAt", "-c", "SET synchronous_commit = off", "-c", "CALL bystander()"]
        bystander = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        time.sleep(0.3)
        work()
    return [float(ms) for ms in bystander.communicate()[0].strip("{}\n").split(",")]


def report_pops(case: str, name: str, work: Callable[[], object]) -> None:
    runs = [pops_beside(work) for _ in range(REPS)]
    longest = [max(pops) for pops in runs]
    median = statistics.median(ms for pops in runs for ms in pops)
    RESULTS[f"{case}: {name}"] = {"median": median, "longest": longest}
    print(f"a pop {name}: median {median:.2f} ms, "
          f"longest {statistics.median(longest):.1f} ms [{min(longest):.1f}..{max(longest):.1f}]", flush=True)


def case_beside_fan_out() -> None:
    """a pop beside statements that push to 1,000 other queues"""
    psql(f"{BYSTANDER}; SELECT queue_create('other'); {FAN_OUT}")
    one_pop = f"""SELECT queue_push('other', '1') \\gset
        {FAN_OUT} \\gset
        {WRITES} AS before \\gset
        SELECT count(*) FROM queue_pop('other', auto_ack => true) \\gset
        {WRITES} - :before;
        """
    writes = RESULTS["beside_fan_out: writes"] = max(int(count) for count in psql(one_pop * 5).split())
    print(f"writes of the next pop: {writes}")
    report_pops("beside_fan_out", "alone", lambda: time.sleep(1))
    report_pops("beside_fan_out", "beside them", lambda: psql(f"{FAN_OUT}; SELECT pg_sleep(0.1);" * 10))


def case_beside_herd() -> None:
    """a pop beside batches that wake 500 consumers of another queue"""
    psql(f"{BYSTANDER}; SELECT queue_create('other'), queue_create('herd'); ALTER SYSTEM SET max_connections = {CONSUMERS + 20}")
    restart("stop")
    consumer = script("consumer", "SELECT count(*) FROM queue_pop('herd', wait => '5 s', auto_ack => true);\n")
    batch = f"SELECT count(queue_push('herd', '1')) FROM generate_series(1, {CONSUMERS}); SELECT pg_sleep(0.6);"
    with load([consumer], CONSUMERS):
        while int(psql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench' AND state = 'active'")) < CONSUMERS - 10:
            time.sleep(0.3)

        # Each consumer's first pop opens files and fills caches.
        psql(batch * 2)
        report_pops("beside_herd", "alone", lambda: time.sleep(1))
        report_pops("beside_herd", "beside them", lambda: psql(batch * BATCHES))
