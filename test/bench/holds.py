"""The holds of the state lock, by operation.  This case needs the meter of the debug build."""
from typing import NamedTuple

from measure import psql

METER = """CREATE FUNCTION pg_temp.holds(OUT caller text, OUT holds int8, OUT slow_holds int8, OUT steps int8, OUT cpu_us int8,
    OUT faults int8, OUT exclusive_ns int8) RETURNS SETOF record LANGUAGE c AS 'qlog', 'qlog_debug_holds';"""
SECTIONS_METER = """CREATE FUNCTION pg_temp.sections(cpu_only bool, OUT section text, OUT holds int8, OUT held_ns int8, OUT waited_ns int8,
    OUT longest_wait_ns int8) RETURNS SETOF record LANGUAGE c STRICT AS 'qlog', 'qlog_debug_sections';"""
READ = """SELECT 'held', sum(holds), max(steps), max(faults), max(cpu_us) FROM pg_temp.holds()
    WHERE caller !~ 'pg/worker';"""
PUSH = "SELECT count(queue_push('holds', '1', {partition})) FROM generate_series(1, {n}) i;"
POP = "SELECT min(lease_id) AS lease, array_agg(message_id) AS ids FROM queue_pop('holds', {n}) \\gset"

# One round leaves the queue empty.  An operation without a name only prepares the next one.
ROUND = [("push", PUSH), ("pop", POP), ("renew", "SELECT queue_renew(:lease);"), ("nack", "SELECT queue_nack(:lease);"),
         ("pop again", POP), ("ack", "SELECT queue_ack(:lease);"),
         (None, PUSH), (None, POP), ("ack by ids", "SELECT queue_ack(:lease, :'ids'::uuid[]);"),
         (None, PUSH), (None, POP), ("reject", "SELECT queue_reject(:lease);"),
         (None, PUSH), ("auto_ack", "SELECT count(*) FROM queue_pop('holds', {n}, auto_ack => true);")]
ROUNDS = 7


class Section(NamedTuple):
    """The sums of one serial section. The times are microseconds."""
    holds: int
    held: float
    waited: float
    longest_wait: float


def parse_sections(rows: str) -> dict[str, Section]:
    """Read what psql prints for pg_temp.sections()."""
    return {name: Section(int(holds), *(int(ns) / 1000 for ns in times)) for name, holds, *times in (row.split("|") for row in rows.splitlines())}


def measure(n, partitions):
    """Print the median of each figure over the rounds.  That leaves out cold caches and most holds of the workers."""
    partition = "NULL" if partitions == 1 else "(i %% %d)::text" % partitions
    steps = [sql.format(n=n, partition=partition) + "\n" + READ for _, sql in ROUND]
    output = psql("\n".join([METER, "SELECT queue_create('holds');"] + steps * ROUNDS + ["SELECT queue_drop('holds');"]))
    rows = [[int(x) for x in line.split("|")[1:]] for line in output.split("\n") if line.startswith("held|")]
    for i, (name, _) in enumerate(ROUND):
        if name:
            figures = [sorted(column)[ROUNDS // 2] for column in zip(*rows[i::len(ROUND)])]
            print("%-12s %8d %10d %12d %8d %7d %7d" % (name, n, partitions, *figures), flush=True)


# This leaves work for checkpoints, retention, the sweep, and the timers of delays and leases.
BACKGROUND = """SELECT queue_create('gone');
    SELECT count(queue_push('busy', '1', i::text)), count(queue_push('gone', '1', i::text)) FROM generate_series(1, 2000) i;
    SELECT count(*) FROM generate_series(1, 10) i, queue_pop('busy', 1000 + 0 * i, auto_ack => true);
    BEGIN; SELECT count(queue_push('busy', '1', i::text, deliver_at => now() + '0.5 s')) FROM generate_series(1, 1000) i;
    SELECT count(*) FROM generate_series(1, 100) i, queue_pop('expiring', 10 + 0 * i, lease => '1 s');
    SELECT queue_drop('gone'); COMMIT;
    SELECT FROM pg_temp.holds(); SELECT pg_sleep(1.3); SELECT 'held', caller, holds, steps, cpu_us FROM pg_temp.holds();"""


def workers():
    """Print the longest hold of each function while only the workers run, as the median over the rounds."""
    output = psql("\n".join([METER, """ALTER SYSTEM SET qlog.retention_naptime = '1s'; SELECT pg_reload_conf();
        SELECT queue_create('expiring', '{"retry_limit": -1, "retry_delay": "0"}'); SELECT count(queue_push('expiring', '1')) FROM generate_series(1, 1000);"""]
                            + [BACKGROUND] * ROUNDS))
    callers = {}
    for row in (line.split("|") for line in output.split("\n") if line.startswith("held|")):
        callers.setdefault(row[1].split(":")[-1], []).append([int(x) for x in row[2:]])
    medians = {name: [sorted(column)[len(column) // 2] for column in zip(*rows)] for name, rows in callers.items()}
    print("\n%-32s %12s %8s %7s" % ("in the workers", "acquisitions", "steps", "CPU us"))
    for name, figures in sorted(medians.items(), key=lambda item: -item[1][2])[:12]:
        print("%-32s %12d %8d %7d" % (name, *figures), flush=True)


def case_holds():
    """acquisitions of the state lock by each operation, and the work of its longest hold"""
    print("%-12s %8s %10s %12s %8s %7s %7s" % ("operation", "messages", "partitions", "acquisitions", "steps", "faults", "CPU us"))
    for n, partitions in (1, 1), (100, 1), (100, 100), (10000, 1), (10000, 1000):
        measure(n, partitions)
    workers()
