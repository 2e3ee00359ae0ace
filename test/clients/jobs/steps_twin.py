"""A worker of the steps' twin test: steps_twin.py HOST PORT..."""

import random
import sys
import time
from functools import partial

from qlog_pg import Handler, Runner, StepFailed

host, *ports = sys.argv[1:]


def work(job, place, kind):
    (mark,) = job.db.execute("SELECT work(%s, %s)", [job.payload["id"], place]).fetchone()
    time.sleep(job.payload["pause"] / 1000)
    if kind == "fail" and job.attempt == 1:
        raise ValueError("planned")
    if kind in ("retry", "saga") and mark % 3 != 0:
        raise ValueError("unlucky")
    return mark


def try_twice(job, place, kind):
    return job.step(str(place), partial(work, job, place, kind), retries=1, backoff="10 ms")


def saga(job, place):
    try:
        return try_twice(job, place, "saga")
    except StepFailed:
        mark = job.step(f"undo {place}", partial(work, job, place, "step"))
        # The job dies of a failure that it has compensated, which its redrive must not take back.
        if random.random() < 0.3:
            raise
        return mark


def after_any(job, place):
    name, _ = job.wait_for_any([f"{place}a", f"{place}b"], timeout="300 ms")
    return job.step(f"{place} after {name or 'timeout'}", partial(work, job, place, "step"))


def handle(job):
    seen = []
    for place, kind in enumerate(job.payload["plan"]):
        name = str(place)
        if kind == "sleep":
            job.sleep(name, "50 ms")
        elif kind == "event":
            seen.append(job.wait_for(name))
        elif kind == "race":
            seen.append(job.wait_for(name, timeout="300 ms"))
        elif kind == "again":
            first = job.wait_for(name, timeout="100 ms", wait_name=f"{name} first")
            seen.append(first or job.wait_for(name, wait_name=f"{name} again"))
        elif kind == "retry":
            seen.append(try_twice(job, place, kind))
        elif kind == "saga":
            seen.append(saga(job, place))
        elif kind == "any":
            seen.append(after_any(job, place))
        else:
            seen.append(job.step(name, partial(work, job, place, kind)))
    job.db.execute("INSERT INTO ended VALUES (%s, %s::int[])", [job.payload["id"], seen])


servers = f"host={','.join(host for _ in ports)} port={','.join(ports)}"
handlers = {"python": handle, "shared": Handler(handle, reset_attempts=True)}
Runner(servers, handlers, concurrency=4).run()
