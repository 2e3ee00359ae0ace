"""Handlers and schedules in the server, beside the Node.js runner and beside a loop over pgmq's functions."""
import json
import os
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import workers
from measure import LARGEST, REPS, RESULTS, SECS, in_turns, load, psql, script
from systems import PGMQ, PGMQ_SQL, QLOG, System

WORKERS, BATCH, FEW = 4, 50, 10
PATIENCE = 3 * SECS

FUNCTIONS = """
CREATE TABLE done (n int);
CREATE FUNCTION handle(payload jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO done VALUES ((payload->>'tenant')::int);
END $$;
CREATE TABLE started (at timestamptz);
CREATE FUNCTION note_start(payload text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO started VALUES (clock_timestamp());
END $$"""

TROUBLES = """
CREATE TABLE locked ();
CREATE TABLE counter AS SELECT 0 AS n;
CREATE FUNCTION slow(payload text) RETURNS void LANGUAGE sql AS 'SELECT pg_sleep(0.5)';
""" + "".join(f"""
CREATE FUNCTION {name}(payload text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    {statement};
    INSERT INTO done VALUES (payload::int);
END $$;""" for name, statement in {
    "plain": "NULL",
    "to_full": "IF payload::int % 100 = 5 THEN PERFORM queue_push('q1', '1'); END IF",
    "to_locked": "IF payload::int % 100 = 5 THEN LOCK TABLE locked NOWAIT; END IF",
    "contend": "UPDATE counter SET n = n + 1"}.items())

# As with a handler, each job has a subtransaction, so that its failure would cost no other job.
PGMQ_LOOP = """
CREATE PROCEDURE work_pgmq(batch int) LANGUAGE plpgsql AS $$
DECLARE
    job record;
    handled bigint[];
BEGIN
    LOOP
        handled := '{}';
        FOR job IN SELECT msg_id, message FROM pgmq.read('q0', 30, batch) LOOP
            BEGIN
                PERFORM handle(job.message);
                handled := handled || job.msg_id;
            EXCEPTION WHEN data_exception THEN NULL;
            END;
        END LOOP;
        EXIT WHEN handled = '{}';
        PERFORM pgmq.delete('q0', handled);
        COMMIT;
    END LOOP;
END $$"""


@contextmanager
def handler(batch: int) -> Iterator[None]:
    psql(f"SELECT handler_set('q0', 'handle', workers => {WORKERS}, batch => {batch})")
    yield
    psql("SELECT handler_drop('q0')")


@contextmanager
def pgmq_loops(batch: int) -> Iterator[None]:
    call = f"CALL work_pgmq({batch})"
    loops = [subprocess.Popen(["psql", "-Xqc", call], stderr=subprocess.DEVNULL) for _ in range(WORKERS)]
    yield
    psql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = '{call}'")
    for loop in loops:
        loop.wait()


def rate(system: System, batch: int, size: int) -> float:
    """Return the jobs a second of SECS seconds, after one of warming up. A backlog that runs out is loaded again, twice as large."""
    def rows() -> tuple[float, int]:
        at, count = psql("SELECT extract(epoch FROM now()), count(*) FROM done").split("|")
        return float(at), int(count)

    psql("TRUNCATE done")
    with system.fresh(size), (handler if system is QLOG else pgmq_loops)(batch):
        time.sleep(1)
        began, first = rows()
        time.sleep(SECS)
        ended, last = rows()
    return (last - first) / (ended - began) if last < size * 0.98 else rate(system, batch, 2 * size)


def waits(count: int, is_running: bool) -> list[float]:
    """Return the milliseconds from sending the COMMIT of each push to the start of the handler's function."""
    import psycopg

    sent = []
    with QLOG.fresh(), psycopg.connect(autocommit=True) as db:
        db.execute("TRUNCATE started; SELECT handler_set('q0', 'note_start')")
        for _ in range(1 + count):
            time.sleep(0.008)
            while not is_running and db.execute("SELECT FROM pg_stat_activity WHERE backend_type ~ '^qlog' AND datname IS NOT NULL").rowcount:
                time.sleep(0.1)
            db.execute("BEGIN; SELECT queue_push('q0', '{}')")
            sent.append(time.time())
            db.execute("COMMIT")
            time.sleep(0 if is_running else 0.2)
        while QLOG.backlog():
            time.sleep(0.1)
        started = [float(at) for at, in db.execute("SELECT extract(epoch FROM at) FROM started ORDER BY at")]
    return [1000 * (start - commit) for commit, start in zip(sent, started)][1:]


def runner_waits() -> list[float]:
    with QLOG.fresh():
        return list(json.loads(subprocess.check_output(workers.command("qlog", "latency", 100 * SECS))))


def case_worker_handlers() -> None:
    """jobs a second and the wait of a handler in the server, beside the Node.js runner and pgmq"""
    psql(FUNCTIONS)
    if PGMQ_SQL.exists():
        psql(f"CREATE SCHEMA pgmq;\n\\i {PGMQ_SQL}\n{PGMQ_LOOP}")
    for name, batch, guess in (("handler: row", 1, 16000), ("handler: rows", BATCH, 100000)):
        sides: dict[str, Callable[[], float]] = {
            "qlog": partial(rate, QLOG, batch, (SECS + 2) * guess),
            "runner": partial(workers.rate, name, "qlog", "row", 24, (SECS + 2) * 10000)}
        if PGMQ_SQL.exists():
            sides["pgmq"] = partial(rate, PGMQ, batch, (SECS + 2) * guess // 4)
        in_turns(name, sides)

    waiters = {"runner": runner_waits, "running": partial(waits, 100 * SECS, True), "none": partial(waits, 2 * SECS, False)}
    medians: dict[str, list[float]] = {side: [] for side in waiters}
    for rep in range(REPS):
        for side in reversed(waiters) if rep % 2 else waiters:
            medians[side].append(statistics.median(waiters[side]()))
    RESULTS["handler: wait"] = medians
    print("median wait in ms:", {side: [round(wait, 2) for wait in each] for side, each in medians.items()}, flush=True)


def rate_until_done(start: str, jobs: int) -> float:
    """Return the jobs a second from a statement that starts a handler until so many are done, or for PATIENCE seconds."""
    import psycopg

    with psycopg.connect(autocommit=True) as db:
        db.execute(start)
        began = time.monotonic()
        done = 0
        while done < jobs and time.monotonic() < began + PATIENCE:
            time.sleep(0.01)
            done = db.execute("SELECT done FROM qlog_handlers WHERE queue = 'q0'").fetchall()[0][0]
        return done / (time.monotonic() - began)


@contextmanager
def numbered_jobs(count: int) -> Iterator[None]:
    """The queue q0 has the payloads from 1 to count, and q1 is empty."""
    with QLOG.fresh(queues=2):
        psql(f"TRUNCATE done; SELECT count(queue_push('q0', to_json(n))) FROM generate_series(1, {count}) n")
        yield


def rate_beside_conflicts(function: str) -> float:
    """Of 1,000 messages, each hundredth meets the function's conflict, if it has one. Only 990 must be done."""
    import psycopg

    with numbered_jobs(1000), psycopg.connect() as locker:
        psql("SELECT queue_set('q1', 'max_bytes', '0')")
        locker.execute("LOCK TABLE locked")
        return rate_until_done(f"SELECT handler_set('q0', '{function}')", 990)


def rate_beside(slow_workers: int) -> float:
    """Return the rate of a fast handler with one worker, while a slow one of the same role could use every process."""
    jobs = 1000 * SECS
    with numbered_jobs(jobs):
        psql(f"""SELECT count(queue_push('q1', '1')) FROM generate_series(1, 10000);
                 SELECT handler_set('q1', 'slow', workers => {slow_workers})""")
        time.sleep(1)
        return rate_until_done("SELECT handler_set('q0', 'plain')", jobs)


def rate_on_one_row(processes: int) -> float:
    jobs = 300 * SECS
    while psql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'qlog handler'") != "0":
        time.sleep(0.1)
    with numbered_jobs(jobs):
        psql("ALTER ROLE CURRENT_USER SET default_transaction_isolation = serializable")
        result = rate_until_done(f"SELECT handler_set('q0', 'contend', workers => {processes})", jobs)
        psql("ALTER ROLE CURRENT_USER RESET default_transaction_isolation")
        return result


def case_handler_troubles() -> None:
    """handlers beside 1% of conflicting messages, beside a slow handler, and on one contended row"""
    psql(FUNCTIONS + ";" + TROUBLES)
    in_turns("handler: conflicts", {side: partial(rate_beside_conflicts, side) for side in ("plain", "to_full", "to_locked")})
    in_turns("handler: slow neighbour", {"alone": partial(rate_beside, 0), "beside": partial(rate_beside, 5)})
    in_turns("handler: one row", {"one": partial(rate_on_one_row, 1), "four": partial(rate_on_one_row, 4)})


def server_seconds() -> float:
    """Return the CPU time of the server's processes, also of those that have ended, but not of the clients' sessions that are open."""
    postmaster = Path(os.environ["PGDATA"], "postmaster.pid").read_text().split()[0]
    of_ended = Path(f"/proc/{postmaster}/stat").read_text().rpartition(")")[2].split()[13:15]
    seconds = sum(map(int, of_ended)) / os.sysconf("SC_CLK_TCK")
    for pid in subprocess.check_output(["pgrep", "-P", postmaster], text=True).split():
        try:
            if "[local]" not in Path(f"/proc/{pid}/cmdline").read_text():
                seconds += int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9
        except (FileNotFoundError, ProcessLookupError):
            return server_seconds()
    return seconds


def for_each_cpu_second(counter: str, seconds: int) -> float:
    """Return by how much a query's result grows for each second of the server's CPU time."""
    first = int(psql(counter))
    cpu = server_seconds()
    time.sleep(seconds)
    cpu = server_seconds() - cpu
    return (int(psql(counter)) - first) / cpu


def ticks(schedules: int) -> float:
    """FEW schedules tick each second, and the others each year."""
    with QLOG.fresh():
        psql(f"""SELECT count(schedule_set('q0', 's' || n, CASE WHEN n <= {FEW} THEN '1 second' ELSE '@yearly' END))
                 FROM generate_series(1, {schedules}) n; VACUUM ANALYZE; CHECKPOINT; SELECT qlog_checkpoint()""")
        time.sleep(3)
        return for_each_cpu_second("SELECT pushed FROM qlog_stat_queues", 3 * SECS)


def jobs(handlers: int) -> float:
    """Each job goes to a random one of the queues, and the jobs come one by one."""
    push = script("push", f"\\set n random(0, {handlers - 1})\nSELECT queue_push('q' || :n, '{{\"tenant\": 1}}');\n")
    with QLOG.fresh(queues=handlers):
        psql("TRUNCATE done; SELECT count(handler_set(queue, 'handle')) FROM qlog_queues")
        with load([push], 1, "postgres", "--rate", "1000"):
            time.sleep(5)
            return for_each_cpu_second("SELECT count(*) FROM done", SECS)


def case_many_handlers() -> None:
    """ticks and jobs for each second of CPU time, among many schedules or handlers and among ten"""
    psql(FUNCTIONS)
    in_turns("many schedules", {"few": partial(ticks, FEW), "many": partial(ticks, LARGEST // 10)})
    in_turns("many handlers", {"few": partial(jobs, FEW), "many": partial(jobs, LARGEST // 1000)})
