"""Outcomes, flows and status, of the extension qlog_jobs. Its users are an ordinary role, because a superuser skips the checks of privileges."""
import os
import subprocess
from functools import partial
from pathlib import Path

from measure import LARGEST, NODE_PROGRAM, SECS, fill, in_turns, psql
from systems import has_redis, redis_server
from workers import graphile_backlog

MEMBERS = 10000
QUEUES = "SELECT queue_create(q), queue_grant(q, 'public', 'all') FROM unnest('{q0,after}'::text[]) q;"


def prepare() -> None:
    psql("CREATE ROLE app LOGIN; CREATE TABLE done (n int); GRANT ALL ON pool, done TO app")


def run(system: str, job: str, count: int, **environment: str) -> float:
    return float(subprocess.check_output([NODE_PROGRAM, Path(__file__).with_suffix(".mjs"), system, job, str(count)], env={**os.environ, **environment}))


def ours(system: str, job: str, count: int, installed: bool = True) -> float:
    psql(QUEUES + ("CREATE EXTENSION qlog_jobs" if installed else ""))
    fill("q0", count if job == "backlog" else 0)
    rate = run(system, job, count, PGUSER="app")
    if system == "expiring":
        assert int(psql("SELECT count(*) FROM _qlog_jobs.outcomes WHERE expires_at < now() - interval '5 s'")) == 0, "expiry has fallen behind"
    elif system != "plain":
        assert int(psql("SELECT count(result) FROM job_outcomes")) >= count
    psql("DROP EXTENSION IF EXISTS qlog_jobs; SELECT queue_drop('q0'), queue_drop('after'); TRUNCATE done; CHECKPOINT")
    return rate


def graphile(count: int) -> float:
    with graphile_backlog("graphile, batching", count):
        return run("graphile", "backlog", count)


def bullmq() -> float:
    with redis_server() as address:
        return run("bullmq", "nothing", MEMBERS, REDIS_SOCKET=address)


def case_worker_outcomes() -> None:
    """jobs that do nothing, with and without outcomes, beside graphile-worker, which keeps none"""
    prepare()
    in_turns("outcomes", {"qlog": partial(ours, "outcomes", "backlog", 70000 * SECS),
                          "graphile, batching": partial(graphile, 20000 * SECS),
                          "no outcomes": partial(ours, "plain", "backlog", 100000 * SECS),
                          "no extension": partial(ours, "plain", "backlog", 100000 * SECS, installed=False)})


def case_worker_expiry() -> None:
    """jobs that do nothing, whose outcomes expire after a second, beside graphile-worker"""
    prepare()
    in_turns("expiring outcomes", {"qlog": partial(ours, "expiring", "backlog", 200000 * SECS),
                                   "graphile, batching": partial(graphile, 20000 * SECS)})


def case_worker_flows() -> None:
    """members a second, from the opening of a flow to the start of its follow-up, beside BullMQ and beside jobs outside a flow"""
    prepare()
    in_turns("flow: nothing", {"qlog": partial(ours, "flow", "nothing", MEMBERS), **({"bullmq": bullmq} if has_redis() else {})})
    in_turns("flow: row", {name: partial(ours, system, "row", MEMBERS)
                           for name, system in {"qlog": "flow", "no flow": "outcomes", "no flow, no outcomes": "plain"}.items()})


def load_outcomes(db: str, count: int) -> None:
    psql(f"CREATE DATABASE {db}")
    step = """SELECT count(*) FROM queue_push_batch('q0', array_fill('1'::text, '{10000}'));
              SELECT job_ack_batch('q0', lease_id, array_agg(message_id), array_agg(payload::text)) FROM queue_pop('q0', 10000) GROUP BY lease_id;"""
    psql(f"CREATE EXTENSION qlog_jobs CASCADE; {QUEUES} {step * (count // 10000)} ANALYZE; CHECKPOINT", db)
    assert int(psql("SELECT count(*) FROM job_outcomes", db)) == count


def status_rate(db: str, count: int) -> float:
    """Each run asks for other ids, in random order."""
    return float(psql(f"""SET ROLE app;
        CREATE TEMP TABLE ids AS SELECT message_id FROM job_outcomes WHERE random() < {3000 * SECS / count} ORDER BY random();
        SELECT count(*) / extract(epoch FROM clock_timestamp() - now()) FROM ids, job_status('q0', message_id) WHERE state = 'done'""", db))


def case_job_status() -> None:
    """calls of job_status a second, among ten times LARGEST outcomes and among 100,000"""
    prepare()
    sizes = {"many": 10 * LARGEST, "few": 100000}
    for db, count in sizes.items():
        load_outcomes(db, count)
    in_turns("status", {db: partial(status_rate, db, count) for db, count in sizes.items()})


# For each call: a query that lists its statements, each of which then runs in a transaction of its own.
CALLS = {
    "idle upkeep": "SELECT 'CALL job_upkeep()' FROM generate_series(1, 200)",
    "ack": "SELECT format('SELECT job_ack_batch(''q0'', %s, ''{%s}'', strict => true)', lease_id, message_id) FROM queue_pop('q0', 200)",
    "status": "SELECT format('SELECT job_status(''q0'', %L)', message_id) FROM qlog_messages WHERE queue = 'q0' ORDER BY place LIMIT 200",
    "new flow": "SELECT 'SELECT flow_push(flow_open(''after''), ''new'', ''1'')' FROM generate_series(1, 200)",
}


def calls_per_cpu_second(db: str, call: str) -> float:
    """The first 200 calls make the plans. CPU time depends less on other work than the clock does."""
    used = "RESET ROLE; SELECT split_part(pg_read_file('/proc/self/schedstat'), ' ', 1);"
    calls = f"SET ROLE app;\n\\o /dev/null\n{CALLS[call]} \\gexec\n\\o\n"
    psql("SELECT count(*) FROM queue_push_batch('q0', array_fill('1'::text, '{400}')); CALL job_upkeep()", db)
    before, after = map(int, psql(calls + used + calls + used, db).split())
    return 200 / ((after - before) / 1e9)


def case_job_growth() -> None:
    """calls of qlog_jobs for a second of CPU: with a few queues, with 2,000 queues, and with 100,000 open flows"""
    prepare()
    more_queues = """SELECT format('SELECT flow_cancel(flow_open(%L)), queue_grant(%1$L, ''public'', ''all'')', 'more' || n)
                     FROM generate_series(1, 2000) n \\gexec\n"""

    # These are the rows that flow_open and flow_push write, but they come ten times as fast.
    more_flows = """SELECT flow_push(flow_open('after'), 'slow', '1');""" + """
        WITH f AS (INSERT INTO _qlog_jobs.flows (flow_id, queue_id, payload, on_failure, keep)
                   SELECT gen_random_uuid(), queue_id, '{}', 'hold', '1 day' FROM job_queues, generate_series(1, 1000) WHERE queue = 'after' RETURNING flow_id)
        INSERT INTO _qlog_jobs.members (flow_id, message_id, queue_id, consumer_group)
        SELECT flow_id, queue_push('slow', '1'), (SELECT queue_id FROM job_queues WHERE queue = 'slow'), '' FROM f;""" * 100
    for db, more in {"small": "", "queues": more_queues, "flows": more_flows}.items():
        psql(f"CREATE DATABASE {db}")
        psql(f"""CREATE EXTENSION qlog_jobs CASCADE; {QUEUES.replace("q0,", "q0,new,slow,")} {more}
                 CALL job_upkeep(); VACUUM ANALYZE""", db)
    for call in CALLS:
        in_turns(call, {db: partial(calls_per_cpu_second, db, call) for db in ("small", "queues", "flows")})
