"""Long jobs in Node.js, as an ordinary role: steps beside DBOS and beside plain jobs, and plain jobs beside sleeping ones."""
import os
import subprocess
from functools import partial
from pathlib import Path

from measure import LARGEST, NODE_PROGRAM, POOL, SECS, in_turns, install, psql

# A rate of jobs that no run should reach, so that its backlog lasts. A run that does is repeated with twice as many.
MOST = {"nothing": 250000, "row": 15000, "empty steps": 3000, "steps with a row": 2000}


def prepare(db: str) -> None:
    psql(f"CREATE DATABASE {db}")
    install("qlog_jobs", db)
    psql("""CREATE TABLE done (n int); GRANT ALL ON done TO app;
            SELECT queue_create('q0'), queue_grant('q0', 'public', 'all')""", db)


def push(db: str, count: int) -> None:
    psql("".join(f"SELECT count(*) FROM queue_push_batch('q0', ARRAY(SELECT doc FROM pool LIMIT {min(POOL, count - first)}));"
                 for first in range(0, count, POOL)), db)


def run(job: str, count: int, db: str, user: str = "app") -> float:
    command = [NODE_PROGRAM, str(Path(__file__).with_suffix(".mjs")), job, str(count)]
    return float(subprocess.check_output(command, env={**os.environ, "PGUSER": user, "PGDATABASE": db}))


def clear(db: str) -> None:
    """A purge leaves the sleeping jobs."""
    psql("""SELECT queue_release(lease_id) FROM qlog_leases; SELECT queue_purge('q0');
            TRUNCATE done; CALL job_upkeep(); VACUUM; CHECKPOINT""", db)


def steady(job: str, db: str = "awake") -> float:
    push(db, MOST[job] * (SECS + 2))
    rate = run(job, SECS, db)
    has_lasted = int(psql("SELECT ready FROM qlog_stat_queues", db)) > 0
    clear(db)
    if has_lasted:
        return rate
    MOST[job] *= 2
    return steady(job, db)


def backfill(steps: int) -> float:
    push("awake", 2)
    rate = run("backfill", steps, "awake")
    clear("awake")
    return rate


def case_worker_steps() -> None:
    """steps a second beside DBOS and beside jobs, in short and long backfills, and jobs beside a tenth of LARGEST that sleep"""
    psql("CREATE ROLE app LOGIN")
    prepare("awake")
    owner = psql("SELECT current_user")
    in_turns("steps: empty", {"qlog": partial(steady, "empty steps"), "dbos": partial(run, "dbos", SECS, "postgres", owner)})
    in_turns("steps: row", {"qlog": partial(steady, "steps with a row"), "jobs": partial(steady, "row")})
    in_turns("steps: backfill", {"qlog": partial(backfill, 10000), "short": partial(backfill, 1000)})

    prepare("asleep")
    push("asleep", LARGEST // 10)
    run("sleeper", LARGEST // 10, "asleep")
    for job in "nothing", "row":
        in_turns(f"beside sleepers: {job}", {"qlog": partial(steady, job, "asleep"), "none": partial(steady, job)})
    assert int(psql("SELECT delayed FROM qlog_stat_queues", "asleep")) == LARGEST // 10
