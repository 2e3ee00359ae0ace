"""More shapes of steady work: what keys that come back write, and the slowest commits of single jobs."""
import os
import statistics
import subprocess
import time
from pathlib import Path

from light_load import device_counters
from measure import LARGEST, RESULTS, WORK, configure, in_earlier_release, load, pgbench_command, psql, script
from shapes import ROUND, ROUND_DRAW, ROUND_ROWS
from systems import DRAW, QLOG, TABLE, TAIL, Qlog, System, Table
from timelines import STEADY_SECS, percentile

KEYS, KEYS_RATE = 100_000, 1000
BACKLOG = 2000

# A run with keys must be long enough to contain a fold of the checkpoint. This length is for the runs that need none.
SHORT_SECS = STEADY_SECS // 5

# A run has about as many jobs as fill the space that the system log allocates at a time.
JOBS_RATE, JOBS_RUNS, JOBS_SECS = 1200, 5, max(3, STEADY_SECS // 8)
JOBS_CLIENTS = 8


def random_key(keys: int) -> str:
    return f"'k' || floor(random() * {keys})"


class QlogWithKeys(Qlog):
    def __init__(self, keys: int = KEYS) -> None:
        super().__init__()
        self.keys = keys

    def fill(self, messages: int, keys: int) -> None:
        """Each key has been used before."""
        self.sql(f"""DO $$ BEGIN FOR n IN 0 .. {self.keys - 1} BY 1000 LOOP
            PERFORM queue_push_batch('q0', array_fill('1'::text, '{{1000}}'), ARRAY(SELECT 'k' || generate_series(n, n + 999)));
            COMMIT; PERFORM queue_pop('q0', 1000, auto_ack => true); COMMIT; END LOOP; END $$""")
        super().fill(messages, self.keys)

    def push_batch(self, payloads: str) -> str:
        return f"SELECT queue_push_batch('q0', {payloads}::text[], ARRAY(SELECT {random_key(self.keys)} FROM generate_series(1, {ROUND})));\n"


class QlogWithIdleKeys(QlogWithKeys):
    """A key's partition is removed long before the key comes back."""

    def fill(self, messages: int, keys: int) -> None:
        super().fill(messages, keys)
        self.sql("SELECT queue_set('q0', 'partition_idle', '10 s')")
        partitions = "SELECT sum(objects) FROM qlog_stat_memory WHERE kind IN ('partition', 'sleeping_partition')"
        while int(self.sql(partitions)) > 2 * messages:
            time.sleep(0.5)


class TableWithKeys(Table):
    """It has the index that ordering by key needs, but its pops ignore the keys."""

    def create(self, queues: int) -> None:
        super().create(queues)
        self.sql("DROP INDEX jobs_key_idx; CREATE INDEX ON jobs (key, id)")

    def push_batch(self, payloads: str) -> str:
        return f"INSERT INTO jobs (queue, key, payload) SELECT 'q0', {random_key(KEYS)}, doc FROM unnest({payloads}::jsonb[]) doc;\n"


def io_of(pid: str, counter: str) -> int:
    try:
        return int(dict(line.split(": ") for line in Path("/proc", pid, "io").read_text().splitlines())[counter])
    except FileNotFoundError:
        return 0  # The process has ended, and its parent has inherited its counts.


def writes() -> dict[str, int]:
    """Store all that is dirty, and return the counts of the writes so far."""
    psql("SELECT qlog_checkpoint(); CHECKPOINT")
    postmaster = Path(os.environ["PGDATA"], "postmaster.pid").read_text().split()[0]
    processes = [postmaster, *Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()]
    checkpointer = psql("SELECT pid FROM qlog_stat_workers WHERE role = 'checkpointer'")
    device = device_counters()
    return {"bytes that the server writes": sum(io_of(pid, "wchar") for pid in processes),
            "write calls of the server": sum(io_of(pid, "syscw") for pid in processes),
            "of these, by qlog's checkpointer": io_of(checkpointer, "syscw"),
            "bytes that reach the disk": device.bytes_written, "write requests to the disk": device.writes}


def writes_a_message(system: System, length: int = STEADY_SECS) -> dict[str, float]:
    payloads = f"ARRAY(SELECT doc FROM {ROUND_ROWS % ROUND})"
    path = script("round", ROUND_DRAW + system.push_batch(payloads) + system.pop(ROUND))
    with system.fresh(BACKLOG):
        before = writes()
        with load([path], 4, system.db, "-R", str(KEYS_RATE / ROUND)) as seconds:
            messages = ROUND * sum(next(seconds) for _ in range(length))
        return {what: (count - before[what]) / messages for what, count in writes().items()}


def case_steady_keys() -> None:
    """five minutes each of what qlog and a table write for 100,000 keys that come back"""
    configure(checkpoint_timeout="5min", autovacuum_naptime="1min")  # PostgreSQL's defaults, with which a table writes less
    RESULTS["steady keys"] = {"qlog": writes_a_message(QlogWithKeys()), "table": writes_a_message(TableWithKeys())}
    RESULTS["steady keys before"] = in_earlier_release(lambda: writes_a_message(QlogWithKeys(), SHORT_SECS))
    print(RESULTS["steady keys"] | RESULTS["steady keys before"])


def case_million_keys() -> None:
    """what qlog writes for LARGEST keys that come back: five minutes with the default partition_idle, and one with a short one"""
    RESULTS["million keys"] = {"30 days": writes_a_message(QlogWithKeys(LARGEST)), "10 s": writes_a_message(QlogWithIdleKeys(LARGEST), SHORT_SECS)}
    RESULTS["million keys before"] = in_earlier_release(lambda: writes_a_message(QlogWithKeys(LARGEST), SHORT_SECS))
    print(RESULTS["million keys"] | RESULTS["million keys before"])


def latencies(name: str) -> list[float]:
    """Return the milliseconds in pgbench's logs, without those of the first second, and remove the logs."""
    rows = []
    for log in Path(WORK).glob(f"{name}.[0-9]*"):
        rows += [line.split() for line in log.read_text().splitlines()]
        log.unlink()
    began = min(int(row[4]) + int(row[5]) / 1e6 for row in rows)
    return [int(row[2]) / 1000 for row in rows if int(row[4]) + int(row[5]) / 1e6 > began + 1]


def run_jobs(system: System) -> dict[str, float]:
    """Producers and consumers each follow a schedule, so a stall counts against all that it holds up."""
    scripts = {"push": DRAW + system.push(), "pop and ack": system.pop(1)}
    options = ["-R", str(JOBS_RATE), "-T", str(JOBS_SECS), f"--define=tail={TAIL}", "-l"]
    figures = {}
    with system.fresh(BACKLOG):
        os.sync()
        runs = [subprocess.Popen(pgbench_command([script(name, text)], JOBS_CLIENTS, system.db, *options, f"--log-prefix={WORK}/{name}"),
                                 stdout=subprocess.DEVNULL) for name, text in scripts.items()]
        if any([run.wait() for run in runs]):
            raise SystemExit("pgbench has failed.")
    for name in scripts:
        times = latencies(name)
        figures |= {f"{name}, {label}": percentile(times, share) for label, share in (("median", 0.5), ("p99", 0.99), ("p99.9", 0.999))}
    return figures


def case_steady_jobs() -> None:
    """the latencies of single pushes, pops and acks at 1,200 jobs a second, in five runs"""
    configure(checkpoint_timeout="30s", min_wal_size="512MB")

    # A server that has run for a while reuses its WAL files. To create one stalls the commits of either system.
    psql("SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal();" * 16 + "CHECKPOINT")
    runs: dict[str, list[dict[str, float]]] = {"qlog": [], "table": []}
    for turn in range(JOBS_RUNS):
        for name, system in (("qlog", QLOG), ("table", TABLE))[::-1 if turn % 2 else 1]:
            runs[name].append(run_jobs(system))
            print(name, runs[name][-1], flush=True)
    RESULTS["steady jobs"] = {name: {what: statistics.median(run[what] for run in own) for what in own[0]} for name, own in runs.items()}
    print(RESULTS["steady jobs"])
