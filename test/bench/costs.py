"""The cost of each operation in its backend, in counts that do not depend on the machine's load."""
import os
import subprocess
import time

from measure import WORK, doc, fill, pgbench, psql, script
from replication import INSERT, OUTBOX, WITH_ROW, push, replicate, run

POP = "SELECT min(lease_id) AS lease FROM queue_pop('%s', %d) \\gset\nSELECT queue_ack(:lease);\n"
OPERATIONS = [("SELECT 1", "SELECT 1;\n"), ("INSERT", INSERT), ("push", push("none")), ("push, replicated", push("wal")),
              ("row + outbox row", WITH_ROW % OUTBOX), ("row + push", WITH_ROW % push("wal")),
              ("push of 100", "SELECT count(*) FROM queue_push_batch('none', array_fill('%s'::text, '{100}'));\n" % doc(1)),
              ("pop + ack", POP % ("none", 1)), ("pop + ack, replicated", POP % ("wal", 1)), ("pop of 100 + ack", POP % ("none", 100))]
WARM, TIMES = 50, 300


def read_profile(path):
    """Instructions in all, instructions in qlog.so, and system calls of an ended process. Reading a clock counts as a call."""
    while not subprocess.getoutput("tail -n 1 " + path).startswith("totals:"):
        time.sleep(0.1)
    ours, in_qlog, in_call = 0, False, False
    with open(path) as f:
        for line in f:
            if line.startswith("ob="):
                in_qlog = line.endswith("/qlog.so\n")
            elif in_qlog and not in_call and line[0].isdigit():
                ours += int(line.split()[1])
            in_call = line.startswith("calls=")
    return int(line.split()[1]), ours, int(line.split()[2])


def session(path, times):
    """The counts of one session, then the bytes of WAL and of qlog's logs that the server wrote meanwhile."""
    written = "SELECT pg_current_wal_insert_lsn() - '0/0', bytes FROM qlog_stat_log"
    before = psql(written).split("|")
    pgbench(path, 1, each=times)
    after = psql(written).split("|")
    with open(os.path.join(WORK, "server.log")) as f:
        pid = [line.split()[0] for line in f if "application_name=pgbench" in line][-1]
    return (*read_profile(os.path.join(WORK, "profile." + pid)), *(int(a) - int(b) for a, b in zip(after, before)))


def case_costs():
    """instructions, system calls and bytes of each operation (needs valgrind)"""
    replicate()
    fill("none", 1000, step=100)
    run("pg_ctl", "stop")
    with open(os.path.join(WORK, "server.log"), "w") as log:
        subprocess.Popen(["valgrind", "-q", "--tool=callgrind", "--collect-systime=yes", "--compress-strings=no", "--compress-pos=no",
                          "--callgrind-out-file=%s/profile.%%p" % WORK, "postgres", "--autovacuum=off", "--log_connections=on",
                          "--log_line_prefix=%p ", "--shared_buffers=64MB", "--qlog.recovery_wait=300s"], stdout=log, stderr=log)
    while subprocess.run(["pg_isready", "-q"]).returncode:
        time.sleep(0.5)
    print("%-22s %12s %10s %12s %9s %9s" % ("operation", "instructions", "in qlog", "system calls", "WAL bytes", "log bytes"))
    for name, sql in OPERATIONS:
        path = script("operation", sql)
        short, long = session(path, WARM), session(path, WARM + TIMES)
        print("%-22s %12d %10d %12.1f %9d %9d" % (name, *((b - a) / TIMES for a, b in zip(short, long))), flush=True)
