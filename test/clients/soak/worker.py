"""The Python runner of the soak test: worker.py FILE. It keeps the number of its live memory blocks in FILE."""

import gc
import os
import sys
import threading
import time

from qlog_pg import Handler, Reject, Runner, Schedule, Snooze


def run_steps(job):
    """Returns the job's id, which has gone through the records of its steps and events."""
    def step(name, number):
        return job.step(name, lambda: job.db.execute("SELECT step(%s, %s)", [number, name]).fetchone()[0])

    number = step("first", job.payload["id"])
    if job.payload["kind"] == "waits":
        return step("second", job.wait_for("go"))
    if job.attempt == 1:
        raise ValueError("planned")
    job.sleep("nap", "200 ms")
    job.wait_for("nothing", timeout="100 ms")
    return step("second", number)


def handle(job):
    kind = job.payload["kind"]
    number = run_steps(job) if kind in ("steps", "waits") else job.payload["id"]
    if kind == "slow":
        job.progress("half")
        time.sleep(0.7)
    if kind == "snooze" and time.time() < job.payload["until"]:
        raise Snooze("200 ms")
    if kind != "plain":
        job.db.execute("SELECT work(%s, 'python')", [number])
    if kind == "reject":
        raise Reject("planned")
    if kind == "fail" and job.attempt == 1:
        raise ValueError("planned")
    return number


def handle_batch(batch):
    batch.db.execute("SELECT work(id, 'python') FROM unnest(%s::int[]) id", [[job.payload["id"] for job in batch.jobs]])


def report_heap(path):
    while True:
        gc.collect()
        with open(f"{path}.new", "w") as file:
            file.write(str(sys.getallocatedblocks()))
        os.replace(f"{path}.new", path)
        time.sleep(5)


handlers = {
    "after": lambda job: job.db.execute("SELECT follow(%s)", [job.flow_id]),
    "ticks": lambda job: job.db.execute("INSERT INTO ticked VALUES (%s, %s)", [job.payload, job.headers["tick"]]),
    "batch": Handler(handle_batch, batch=5),
    **dict.fromkeys(["python", "shared"], Handler(handle, outcomes="4 s", timeout="10 min")),
}
schedules = [Schedule(name, "* * * * * *", queue="ticks", payload=name) for name in ("python", "both")]
threading.Thread(target=report_heap, args=sys.argv[1:], daemon=True).start()
runner = Runner("application_name=python", handlers, concurrency=4, schedules=schedules)
runner.stop_on_signals()
runner.run()
