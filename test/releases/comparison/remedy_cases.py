"""Pairs of cases: a fault that qlog guards against, and the innocent use that such a guard can hurt. Each case is its own consumer."""

from __future__ import annotations

import contextlib
import time
from functools import partial
from typing import TYPE_CHECKING

import psycopg
from case import Case
from judge import Tolerance

if TYPE_CHECKING:
    from trial import Trial

ALL_COLUMNS = "message_id uuid, payload json, payload_bytes bytea, partition text, dedup_id text, headers json, deliver_at timestamptz, ttl interval"
LOAD_COLUMNS = "dedup_id text, payload text"


def mails_behind_bills(trial: Trial) -> None:
    """One worker serves 100 bills that meet lock_timeout, and then 275 mails. It gives up after 600 bills. See good_behind_stuck too."""
    trial.create_job("")
    trial.create_queue("bills")
    trial.db.execute("SELECT count(queue_push('bills', '1')) FROM generate_series(1, 100)")
    trial.push(275)
    trial.start()
    pops = {"bills": 0, "jobs": 0}
    while pops["bills"] < 600 and pops["jobs"] < 275:
        queue, lease = trial.db.execute("SELECT queue, lease_id FROM queue_pop('{bills, jobs}'::text[])").fetchone()
        pops[queue] += 1
        if queue == "jobs":
            trial.db.execute("SELECT app.job(0, NULL), queue_ack(%s)", [lease])
        else:
            time.sleep(0.05)
            trial.db.execute("SELECT queue_fail(%s, sqlstate => '55P03')", [lease])


def two_tables(name: str, owner: str, columns: str, options: tuple[str, ...], trial: Trial) -> None:
    """A queue with 100 messages has a further table beside its owner's app.main. Each restored message counts as done, and as a call if it is whole."""
    admin = trial.session("postgres")
    trial.create_job("")
    trial.db.execute("SELECT count(queue_push('jobs', to_json(n), dedup_id => n::text, headers => '{}')) FROM generate_series(1, 100) n")
    admin.execute("CREATE ROLE stranger")
    for table, role, definition in ("main", "app", ALL_COLUMNS), (name, owner, columns):
        admin.execute(f"CREATE FOREIGN TABLE app.{table} ({definition}) SERVER queue_copy OPTIONS (queue 'jobs')")
        admin.execute(f"ALTER TABLE app.{table} OWNER TO {role}")
    restored, whole = trial.restore(*options).execute("SELECT count(*), count(headers) FROM qlog_messages").fetchone()
    trial.start()
    trial.db.execute("INSERT INTO app.done SELECT generate_series(1, %s::int)", [restored])
    trial.db.execute("SELECT count(nextval('app.calls')) FROM generate_series(1, %s::int)", [whole])


def pgmq_on_timer(runs: int, crashes: int, bad: int | None, trial: Trial) -> None:
    """A consumer of 20 messages reads once in each run. It dies in its first runs, and whenever it has read the bad message."""
    admin = trial.session("postgres")
    admin.execute("CREATE EXTENSION pgmq; SELECT pgmq.create('jobs'), queue_set('jobs', 'retry_limit', '3'), queue_owner('jobs', 'app')")
    trial.push(20)
    trial.start()
    for run in range(runs):
        ids = [row[0] for row in admin.execute("SELECT msg_id FROM pgmq.read('jobs', 3600, 100)")]
        if run >= crashes and bad not in ids:
            admin.execute("INSERT INTO app.done SELECT pgmq.delete('jobs', %s::bigint[])", [ids])
        admin.execute("SELECT queue_renew(lease_id, '1 ms') FROM qlog_leases")
        trial.await_true("SELECT count(*) = 0 FROM qlog_messages WHERE state = 'leased' OR state <> 'dead' AND attempt > 3")


def take_steps(trial: Trial) -> None:
    """Try five jobs with a step each. One that fails, or would wait for a lock, stays leased."""
    trial.push(5)
    trial.db.execute("SET lock_timeout = '1 s'")
    for lease, message in trial.db.execute("SELECT lease_id, message_id FROM queue_pop('jobs', 5, lease => '1 h')").fetchall():
        with contextlib.suppress(psycopg.DatabaseError), trial.db.transaction():
            trial.db.execute("SELECT job_step(%s, %s, 'one')", [lease, message])
            trial.db.execute("INSERT INTO app.done SELECT queue_ack(%s, ARRAY[%s])", [lease, message])


def steps_beside_refused_drop(trial: Trial) -> None:
    """While a flow is open, a role sends a DROP EXTENSION that it may not run."""
    trial.create_job("")
    trial.create_queue("parts")
    trial.start()
    holder, guest = trial.session(), trial.session()
    holder.execute("BEGIN; SELECT flow_push(flow_open('parts'), 'parts', '1')")
    guest.pgconn.send_query(b"DROP EXTENSION qlog_jobs")
    trial.await_true("SELECT count(*) > 0 FROM pg_stat_activity WHERE query ~ '^DROP' AND (state = 'idle' OR wait_event_type = 'Lock')")
    take_steps(trial)
    holder.execute("ROLLBACK")


def steps_after_rename(trial: Trial) -> None:
    """The owner of a schema of qlog_jobs tries to rename it, which would free the names that privileged code uses."""
    trial.create_job("")
    trial.session("postgres").execute("ALTER SCHEMA _qlog_jobs OWNER TO app")
    trial.start()
    with contextlib.suppress(psycopg.errors.InsufficientPrivilege):
        trial.db.execute("ALTER SCHEMA _qlog_jobs RENAME TO other")
    take_steps(trial)


# These cases are about what becomes of the messages, and the WAL follows from that.
own_case = partial(Case, tolerances={"wal": Tolerance(3, 500_000)}, consumer="own")

CASES = [
    own_case("mails_behind_bills", mails_behind_bills),
    own_case("dump_with_load_table", partial(two_tables, "new", "app", LOAD_COLUMNS, ())),
    own_case("dump_with_load_table_first", partial(two_tables, "load", "app", LOAD_COLUMNS, ())),
    own_case("dump_only_of_stranger", partial(two_tables, "copy", "stranger", ALL_COLUMNS, ("--exclude-table-data=app.main",))),
    own_case("dump_beside_stranger", partial(two_tables, "load", "stranger", "payload text", ())),
    own_case("pgmq_one_crash", partial(pgmq_on_timer, 3, 1, None)),
    own_case("pgmq_outage", partial(pgmq_on_timer, 30, 9, None)),
    own_case("pgmq_bad_message", partial(pgmq_on_timer, 30, 0, 4)),
    own_case("steps_beside_refused_drop", steps_beside_refused_drop),
    own_case("steps_after_rename", steps_after_rename),
]
