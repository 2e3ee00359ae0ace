"""The loops of a consumer: their rates on a backlog, and the age of messages that they wait for."""
import ctypes
import json
import multiprocessing
import os
import re
import statistics
import subprocess
import sys
import time
from datetime import datetime

import peers
from measure import REPS, RESULTS, SECS, pgbench, psql, script
from peers import DELETING, PGMQ, QLOG, TABLE

CLIENTS = 4
RATE = 2000
WAITERS = 100


def in_turns(runs):
    """Call each function of a dictionary REPS times, in alternating order. Return the lists of their results."""
    results = {name: [] for name in runs}
    for rep in range(REPS):
        for name in reversed(runs) if rep % 2 else runs:
            results[name].append(runs[name]())
    return results


def report(case, values, unit, target=""):
    """Print and keep a median with its spread."""
    row = {"case": case, "median": statistics.median(values), "min": min(values), "max": max(values), "unit": unit, "target": target}
    RESULTS.append(row)
    print("{case:62} {median:8.2f} [{min:.2f}..{max:.2f}] {unit}  {target}".format(**row), flush=True)


def cpu_seconds(pids):
    total = 0
    for pid in pids:
        with open(f"/proc/{pid}/schedstat") as f:
            total += int(f.read().split()[0])
    return total / 1e9


def cpu_of_ended_sessions():
    """Return the CPU seconds of all server processes that have exited."""
    time.sleep(0.2)
    with open(os.path.join(os.environ["PGDATA"], "postmaster.pid")) as f, open(f"/proc/{int(f.readline())}/stat") as stat:
        return sum(map(int, stat.read().split()[15:17])) / os.sysconf("SC_CLK_TCK")


def drain(system, text):
    """Take full batches of 100 from a backlog. Return the messages a second, and the server's CPU microseconds for each."""
    each = int(SECS * (1000 if system is QLOG else 200))
    total = CLIENTS * each * 100
    system.create()
    system.fill(total + 1000)
    psql("CHECKPOINT")
    before = cpu_of_ended_sessions()
    rate = pgbench(script("drain", text), CLIENTS, per=100, each=each, more=["-D", "lease_id=0"])
    cpu = cpu_of_ended_sessions() - before

    # With queue_next, each client leaves its last batch leased.
    if system.backlog() != 1000 + ("queue_next" in text) * CLIENTS * 100:
        sys.exit("Not every transaction took 100 messages: " + text)
    system.drop()
    return rate, 1e6 * cpu / total


def case_rows():
    """pop 100 + ack with the payloads delivered, in three forms, against pgmq and two tables"""
    forms = {"queue_pop": QLOG.pop(100),
             "queue_pop_json": f"SELECT * FROM queue_pop_json('{QLOG.name}', 100) \\gset\nSELECT queue_ack(:lease_id);\n",
             "queue_next": f"CALL queue_next('{QLOG.name}', :lease_id, 100) \\gset\n"}
    others = peers.available(PGMQ, TABLE, DELETING)
    got = in_turns({**{name: lambda text=text: drain(QLOG, text) for name, text in forms.items()},
                    **{peer.label: lambda peer=peer: drain(peer, peer.pop(100)) for peer in others}})
    for name, runs in got.items():
        report(f"pop 100 + ack, {name}", [rate / 1000 for rate, _ in runs], "thousand messages/s")
        report(f"pop 100 + ack, {name}: server CPU", [cpu for _, cpu in runs], "us/message")
    for name in forms:
        for peer in others:
            report(f"pop 100 + ack, {name} / {peer.label}", [a[0] / b[0] for a, b in zip(got[name], got[peer.label])], "x",
                   ">= 2" if peer is DELETING else ">= 5")


class Session:
    """Prepared statements through libpq. pgbench cannot note when the result of a CALL arrives."""

    def __init__(self):
        self.pq = ctypes.CDLL("libpq.so.5")
        self.pq.PQconnectdb.restype = self.pq.PQprepare.restype = self.pq.PQexecPrepared.restype = ctypes.POINTER(ctypes.c_char)
        self.pq.PQgetvalue.restype = self.pq.PQerrorMessage.restype = ctypes.c_char_p
        self.conn = self.pq.PQconnectdb(b"options='-c TimeZone=UTC -c DateStyle=ISO'")
        self.names = {}

    def rows(self, result):
        pq = self.pq
        if pq.PQresultStatus(result) not in (1, 2):  # PGRES_COMMAND_OK, PGRES_TUPLES_OK
            raise RuntimeError(pq.PQerrorMessage(self.conn).decode())
        rows = [[pq.PQgetvalue(result, i, k) for k in range(pq.PQnfields(result))] for i in range(pq.PQntuples(result))]
        pq.PQclear(result)
        return rows

    def run(self, sql, *values):
        """Return the rows as lists of bytes, with NULL as the empty string."""
        if sql not in self.names:
            self.names[sql] = b"s%d" % len(self.names)
            self.rows(self.pq.PQprepare(self.conn, self.names[sql], sql.encode(), 0, None))
        return self.rows(self.pq.PQexecPrepared(self.conn, self.names[sql], len(values), (ctypes.c_char_p * len(values))(*values), None, None, 0))


# Each loop yields a batch as soon as the client has it: either rows with the time of the push second, or a JSON array.

def loop_pop(session, wait="1 s", first=None):
    while True:
        if first:
            session.run(first)
        rows = session.run(f"SELECT lease_id, pushed_at, payload FROM queue_pop('{QLOG.name}', 10, wait => '{wait}')")
        yield rows
        if rows:
            session.run("SELECT queue_ack($1)", rows[0][0])


def loop_wait(session):
    return loop_pop(session, "0", f"CALL queue_wait('{QLOG.name}', '1 s')")


def loop_next(session):
    lease = None
    while True:
        (lease, _, messages), = session.run(f"CALL queue_next('{QLOG.name}', $1, 10, wait => '1 s')", lease or None)
        yield messages if lease else []


def loop_pgmq(session):
    while True:
        rows = session.run(f"SELECT msg_id, enqueued_at, message FROM pgmq.read_with_poll('{PGMQ.name}', 30, 10, 1, 10)")
        yield rows
        if rows:
            session.run(f"SELECT pgmq.delete('{PGMQ.name}', $1::bigint[])", b"{%s}" % b",".join(row[0] for row in rows))


def push_times(batch):
    """Yield the times of a batch's pushes, in seconds since the Unix epoch."""
    for text in [m["pushed_at"] for m in json.loads(batch)] if isinstance(batch, bytes) else [row[1].decode() for row in batch]:
        yield datetime.fromisoformat(text[:19] + "+00:00").timestamp() + float("0" + re.match(r"[.\d]*", text[19:])[0])


def consume(loop, ready, pushed, pipe):
    """Run a loop until it finds nothing after the last push. Send the ages in milliseconds through the pipe."""
    session, seen = Session(), []
    ready.wait()
    for batch in loop(session):
        seen.append((time.time(), batch))
        if not batch and pushed.is_set():
            break
    pipe.send([1000 * (arrival - push) for arrival, batch in seen for push in push_times(batch)])


def ages(system, loop):
    """Return the median and the 99th percentile of the time from a push to the arrival at the client."""
    system.create()
    fork = multiprocessing.get_context("fork")
    ready, pushed, pipes = fork.Barrier(CLIENTS + 1, timeout=60), fork.Event(), []
    for _ in range(CLIENTS):
        ours, theirs = fork.Pipe()
        fork.Process(target=consume, args=(loop, ready, pushed, theirs), daemon=True).start()
        theirs.close()
        pipes.append(ours)
    ready.wait()
    time.sleep(0.1)
    each = int(SECS * RATE / CLIENTS)
    pgbench(script("steady", system.push()), CLIENTS, each=each, more=["--rate", str(RATE)])
    pushed.set()
    ms = sorted(age for pipe in pipes for age in pipe.recv())
    if len(ms) != each * CLIENTS or system.backlog() != 0:
        sys.exit(f"{system.label} did not deliver each message once.")
    system.drop()
    return ms[len(ms) // 2], ms[len(ms) * 99 // 100]


def idle_cpu(system, statement):
    """Return the percentage of a core that the waiters and qlog's workers use. Each wait ends once in the measured time."""
    system.create()
    waiters = subprocess.Popen(["pgbench", "-n", "-M", "prepared", "-c", str(WAITERS), "-t", "3", "-f", script("idle", statement)],
                               env=dict(os.environ, PGAPPNAME="waiter"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    theirs = "FROM pg_stat_activity WHERE application_name = 'waiter'"
    while int(psql(f"SELECT count(*) {theirs} AND wait_event_type IN ('Extension', 'Timeout')")) < WAITERS:
        if waiters.poll() is not None:
            sys.exit("The sessions did not wait: " + statement)
    pids = psql(f"SELECT pid {theirs} UNION SELECT pid FROM qlog_stat_workers").split()
    before = cpu_seconds(pids)
    time.sleep(5)
    used = cpu_seconds(pids) - before
    waiters.terminate()
    waiters.wait()
    psql(f"SELECT pg_terminate_backend(pid) {theirs}")
    system.drop()
    return 100 * used / 5


def case_wakeups():
    """the age of messages at 2,000 a second with four consumers, and the CPU of 100 idle waiters"""
    loops = {"queue_wait": (QLOG, loop_wait, f"CALL queue_wait('{QLOG.name}', '5 s')"),
             "queue_pop(wait)": (QLOG, loop_pop, f"SELECT * FROM queue_pop('{QLOG.name}', wait => '5 s')"),
             "queue_next": (QLOG, loop_next, f"CALL queue_next('{QLOG.name}', wait => '5 s')")}
    if PGMQ.install():
        loops["pgmq"] = (PGMQ, loop_pgmq, f"SELECT * FROM pgmq.read_with_poll('{PGMQ.name}', 30, 1, 5, 100)")
    got = in_turns({name: lambda loop=loop: ages(*loop[:2]) for name, loop in loops.items()})
    for name, (system, _, idle) in loops.items():
        ours = system is QLOG
        report(f"{name}: age p50", [p50 for p50, _ in got[name]], "ms", "<= 1" if ours else "")
        report(f"{name}: age p99", [p99 for _, p99 in got[name]], "ms")
        if ours and "pgmq" in got:
            report(f"{name}: age p99 / pgmq", [a[1] / b[1] for a, b in zip(got[name], got["pgmq"])], "x", "<= 0.5")
        report(f"{name}: {WAITERS} idle waiters", [idle_cpu(system, idle)], "% of a core", "<= 1" if ours else "")


CASES = {"rows": case_rows, "wakeups": case_wakeups}
