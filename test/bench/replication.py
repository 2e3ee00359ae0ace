"""What replication costs: pushes through the WAL, a synchronous standby, folding, and a promotion."""
import os
import statistics
import subprocess
import time

from measure import REPS, WORK, compare, doc, pgbench, psql, script
from turns import compare_in_turns

STANDBY = os.path.join(WORK, "standby")
ON_STANDBY = "\\c - - - 5433\n"
INSERT = "INSERT INTO skq(payload) VALUES ('%s') RETURNING id;\n" % doc(1)
OUTBOX = INSERT.replace("skq", "outbox")
WITH_ROW = "BEGIN;\nINSERT INTO biz(v) VALUES ('x');\n%sCOMMIT;\n"


def push(queue):
    return "SELECT queue_push('%s', '%s');\n" % (queue, doc(1))


def run(*command):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def wait(condition):
    psql("%sDO $$ BEGIN WHILE (%s) IS NOT TRUE LOOP PERFORM pg_sleep(0.002); END LOOP; END $$" % (ON_STANDBY, condition))


def server_cpu():
    """Seconds of CPU that the server has used, in living and in ended processes."""
    time.sleep(0.3)
    with open(os.path.join(os.environ["PGDATA"], "postmaster.pid")) as f:
        postmaster = f.readline().strip()
    ticks = 0
    for pid in [postmaster] + subprocess.getoutput("pgrep -P " + postmaster).split():
        with open("/proc/%s/stat" % pid) as f:
            ticks += sum(map(int, f.read().rsplit(")", 1)[1].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def per_cpu_second(path):
    before = server_cpu()
    pgbench(path, 4, each=5000)
    return 20000 / (server_cpu() - before)


def wal_overhead(path):
    lsn = psql("SELECT pg_current_wal_insert_lsn()")
    pgbench(path, 4, each=2500)
    return int(psql("SELECT pg_current_wal_insert_lsn() - '%s'" % lsn)) / 10000 - len(doc(1))


def replicate():
    psql("""VACUUM ANALYZE;
        SELECT queue_create(q, jsonb_build_object('replication', q), true) FROM unnest('{wal,none}'::text[]) q;""")


def compare_with_outbox(queue):
    """Row + push. The sides are close, so there are nine pairs.

    Applications pass the payload as a parameter, which both sides must read each time. A constant
    favours the outbox, because it becomes jsonb only once, when the statement is prepared.
    """
    for note, payload, counts in (("parameter", ":payload", (1, 4, 16, 64)), ("constant", "'%s'" % doc(1), (16,))):
        ours, theirs = (script(name, WITH_ROW % sql.replace("'%s'" % doc(1), payload)) for name, sql in (("joint", push(queue)), ("outbox", OUTBOX)))
        more = ["-D", "payload=" + doc(1)]
        for clients in counts:
            compare_in_turns("row + push, %d clients" % clients, ">= 1.0", ours, theirs, clients, note, 2 * REPS - 1, more)


def case_joint_wal():
    """the case joint with a replicated queue"""
    replicate()
    compare_with_outbox("wal")


def case_wal():
    """pushes on a replicating server against a one-row INSERT, and their WAL"""
    replicate()
    wal, none, peer = script("wal", push("wal")), script("none", push("none")), script("insert", INSERT)
    print("WAL per push: payload + %.1f bytes (target <= 150)" % statistics.median(wal_overhead(wal) for _ in range(REPS)))
    compare("push wal, per second of CPU", ">= 1.0", lambda: per_cpu_second(wal), lambda: per_cpu_second(peer))
    for name, ours, theirs in (("push wal", wal, peer), ("push none", none, peer)):
        for clients in (1, 16, 64):
            compare("%s, %d clients" % (name, clients), ">= 1.0", lambda: pgbench(ours, clients), lambda: pgbench(theirs, clients))


def fold_rates():
    """MB per second of batched pushes on the primary, and of folding them once they are all in the stash.

    The third rate also counts the follower's checkpoint, its indexes and the removal of the stash.
    """
    batch = script("bulk", "SELECT count(*) FROM queue_push_batch('bulk', array_fill('%s'::text, '{1000}'));\n" % doc(1))
    follower = psql(ON_STANDBY + "SELECT pid FROM pg_stat_activity WHERE backend_type = 'qlog checkpointer'")
    megabytes = 4 * 200 * 1000 * len(doc(1)) / 1e6
    run("kill", "-STOP", follower)
    psql(ON_STANDBY + "SELECT pg_wal_replay_pause()")
    pushed = pgbench(batch, 4, each=200, per=1000 * len(doc(1)) / 1e6)
    psql(ON_STANDBY + "SELECT pg_wal_replay_resume()")
    wait("pg_last_wal_replay_lsn() >= '%s'" % psql("SELECT pg_current_wal_flush_lsn()"))
    began = time.time()
    run("kill", "-CONT", follower)
    wait("SELECT lag_entries = 0 FROM qlog_stat_follower")
    folded = time.time()
    wait("SELECT stash_bytes < 20e6 FROM qlog_stat_follower")
    return pushed, megabytes / (folded - began), megabytes / (time.time() - began)


def case_standby():
    """pushes with a synchronous standby against INSERT, the speed of folding, and the time of a promotion"""
    replicate()
    psql("""ALTER SYSTEM SET wal_keep_size = '2GB'; SELECT pg_reload_conf(), queue_create('bulk', '{"compression_level": 0}')""")
    run("pg_basebackup", "-D", STANDBY, "-R", "-c", "fast")
    run("pg_ctl", "-D", STANDBY, "-o", "-p 5433", "-l", STANDBY + ".log", "start")
    try:
        psql("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf(); CHECKPOINT")
        wal, peer = script("wal", push("wal")), script("insert", INSERT)
        for clients in (1, 16, 64):
            compare_in_turns("synchronous push, %d clients" % clients, ">= 1.0", wal, peer, clients)
        psql("ALTER SYSTEM RESET synchronous_standby_names; SELECT pg_reload_conf(); CHECKPOINT")
        pushed, folded, tidied = zip(*(fold_rates() for _ in range(REPS)))
        print("folding %.0f MB/s [%.0f..%.0f] (target >= 200), %.0f with the work afterwards, batched pushes %.0f MB/s" % (
            statistics.median(folded), min(folded), max(folded), statistics.median(tidied), statistics.median(pushed)))
        psql("SELECT count(queue_push('wal', '1', dedup_id => g::text)) FROM generate_series(1, 200000) g")
        pgbench(wal, 4)
        print("first push %s s after pg_promote (target <= 1), with %s messages" % tuple(psql(ON_STANDBY + """
            SELECT pg_promote() AS done, clock_timestamp() AS promoted \\gset
            SELECT queue_push('wal', '1') AS id \\gset
            SELECT round(extract(epoch FROM clock_timestamp() - :'promoted'), 3), (SELECT sum(depth) FROM qlog_stat_queues)""").split("|")))
    finally:
        run("pg_ctl", "-D", STANDBY, "-m", "immediate", "stop")
        run("rm", "-r", STANDBY)


CASES = {"wal": case_wal, "joint_wal": case_joint_wal, "standby": case_standby}
