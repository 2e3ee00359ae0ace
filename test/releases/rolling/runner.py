"""An application of the Python package. runner.mjs is its twin. A payload is [round, what]."""

import os
import threading
import time
import traceback

import psycopg
import qlog_pg as qlog
from rounds import is_announced, take_part, until

ROUTER = os.environ["ROUTER"]
PLAIN, KEPT, LONG, FRAGILE, UNIQUE, PAUSED, STREAM, ROUTED, SHARED = (
    f"python {name}" for name in "plain kept long fragile unique paused stream routed shared".split()
)
seen = set()
ids = {}
connections = {}


def connection(conninfo=""):
    """It lasts until a restart, so its prepared statements meet the update."""
    try:
        connections[conninfo].execute("SELECT")
    except (KeyError, psycopg.OperationalError):
        connections[conninfo] = psycopg.connect(conninfo, autocommit=True, prepare_threshold=0)
    return connections[conninfo]


def write(job, what=None):
    number, own = job.payload
    job.db.execute("INSERT INTO done VALUES ('python', %s, %s)", [number, what or own])


def is_first(*event):
    is_new = event not in seen
    seen.add(event)
    return is_new


def hold(number, what):
    seen.add((number, what))
    until(lambda: is_announced(f"finish {number}"))


def plain(job):
    number, what = job.payload
    write(job)
    if what == "retried" and job.attempt == 1:
        raise ValueError("planned")
    if what.startswith("refused") and is_first(number, what):
        raise qlog.Unavailable("100 ms")
    if what == "held":
        hold(number, what)
    if what == "cancelled":
        seen.add((number, what))
        job.cancelled.wait()
        seen.add((number, "signalled"))


def kept(job):
    write(job)
    job.progress("written")
    return job.payload


def long(job):
    number, what = job.payload

    def flaky():
        write(job, f"{what} flaky")
        if is_first(number, what, "flaky"):
            raise ValueError("planned")

    job.step("first", lambda: write(job, f"{what} first"))
    job.step("flaky", flaky, retries=5, backoff="10 ms")
    job.sleep("nap", "10 ms")
    if what == "waiting":
        assert job.wait_for("go", timeout="1 h") == number
    else:
        hold(number, what)
    write(job, f"{what} last")


def fragile(job):
    number, what = job.payload
    write(job)
    if (number, "mended") not in seen:
        raise qlog.Reject("planned") if what == "rejected" else ValueError("planned")


def on_death(job, error):
    seen.add((*job.payload, "dead"))


def begin(number):
    db = connection()
    qlog.pause_queue(db, PAUSED, side="pop")
    qlog.pause_queue(db, SHARED, side="pop", group="audit")
    qlog.push(db, SHARED, [number, "paused group"])
    with db.transaction():
        qlog.push_batch(db, PLAIN, [[number, what] for what in ("plain", "retried", "refused", "held")])
        qlog.push(db, PLAIN, [number, "refused key"], partition="refused")
        qlog.push_batch(db, FRAGILE, [[number, "rejected"], [number, "exhausted"]])
        ids["delayed"] = qlog.push(db, PLAIN, [number, "delayed"], delay="1 h")
        ids["kept"] = qlog.push(db, KEPT, [number, "kept"])
        ids["waiting"], _ = qlog.push_batch(db, LONG, [[number, "waiting"], [number, "running"]])
        flow = qlog.flow_open(db, PLAIN, [number, "follow-up"])
        qlog.push(db, PAUSED, [number, "paused"], flow=flow)
        qlog.push(db, PAUSED, [number, "paused key"], partition="paused")
        qlog.push(db, UNIQUE, [number, "draft"], dedup_id=number, delay="1 h", on_duplicate="replace")
    qlog.pause_queue(db, PAUSED, partition="paused")
    with db.transaction(force_rollback=True):
        qlog.push(db, PLAIN, [number, "rolled back"])
    qlog.push_batch(connection(ROUTER), ROUTED, [[number, what] for what in ("plain", "retried")])
    qlog.push(connection(ROUTER), ROUTED, [number, "routed"], dedup_id=number, on_duplicate="error")
    until(lambda: {(number, "held"), (number, "running")} <= seen)
    until(lambda: {(number, "rejected", "dead"), (number, "exhausted", "dead")} <= seen)
    until(lambda: qlog.job_status(db, LONG, ids["waiting"]).waits_for == "go")


def finish(number):
    db = connection()
    assert qlog.queue_counts(db, PAUSED).blocked == 1
    qlog.resume_queue(db, PAUSED, partition="paused")
    qlog.resume_queue(db, PAUSED)
    qlog.resume_queue(db, SHARED, group="audit")
    assert qlog.job_send(db, LONG, ids["waiting"], "go", number) == "sent"
    seen.add((number, "mended"))
    first, _ = qlog.dead_letters(db, FRAGILE)
    assert qlog.redrive(db, FRAGILE, [first.message_id]) == 1
    assert qlog.redrive(db, FRAGILE) == 1

    try:
        qlog.push(db, UNIQUE, [number, "twin"], dedup_id=number, on_duplicate="error")
        raise AssertionError("a duplicate was not refused")
    except psycopg.errors.UniqueViolation:
        qlog.push_batch(db, UNIQUE, [[number, "final"]], dedup_ids=[number], on_duplicate="replace")

    assert qlog.job_cancel(db, PLAIN, ids["delayed"])
    running = qlog.push(db, PLAIN, [number, "cancelled"])
    until(lambda: (number, "cancelled") in seen)
    assert qlog.job_cancel(db, PLAIN, running)
    until(lambda: (number, "signalled") in seen)

    status = qlog.job_wait(db, KEPT, ids["kept"], timeout="10 min")
    assert (status.state, status.result) == ("done", [number, "kept"]), status


def stream():
    """Pushes all the time. A push that fails is repeated with its dedup id."""
    pushed = 0
    with qlog.Producer() as producer:
        while not is_announced("end"):
            try:
                producer.push(STREAM, [0, str(pushed + 1)], dedup_id=pushed + 1)
                pushed += 1
            except Exception:
                if not is_announced("restart"):
                    raise
            time.sleep(0.05)
    print(f"streamed {pushed}", flush=True)


def exit_with(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


runners = [
    qlog.Runner(
        "",
        {
            PLAIN: plain,
            KEPT: qlog.Handler(kept, outcomes=True),
            LONG: qlog.Handler(long, reset_attempts=True),
            FRAGILE: fragile,
            UNIQUE: plain,
            PAUSED: plain,
            STREAM: plain,
        },
        on_death=on_death,
    ),
    qlog.Runner("", {SHARED: plain}, group="audit", concurrency=1),
    qlog.Runner(ROUTER, {ROUTED: plain}, concurrency=2),
]
threading.excepthook = exit_with
threads = [threading.Thread(target=work, daemon=True) for work in (stream, *(each.run for each in runners))]
for thread in threads:
    thread.start()
take_part("python", begin, finish)
until(lambda: is_announced("stop"))
for runner in runners:
    runner.stop()
for thread in threads:
    thread.join()
