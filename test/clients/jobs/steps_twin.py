"""A worker of the steps' twin test: steps_twin.py HOST PORT..."""

import sys
import time
from functools import partial

from qlog_pg import Runner

host, *ports = sys.argv[1:]


def work(job, place, kind):
    (mark,) = job.db.execute("SELECT work(%s, %s)", [job.payload["id"], place]).fetchone()
    time.sleep(job.payload["pause"] / 1000)
    if kind == "fail" and job.attempt == 1:
        raise ValueError("planned")
    return mark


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
        else:
            seen.append(job.step(name, partial(work, job, place, kind)))
    job.db.execute("INSERT INTO ended VALUES (%s, %s::int[])", [job.payload["id"], seen])


servers = f"host={','.join(host for _ in ports)} port={','.join(ports)}"
Runner(servers, {"python": handle, "shared": handle}, concurrency=4).run()
