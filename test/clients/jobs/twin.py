"""A worker of the flows' twin test: twin.py HOST PORT..."""

import sys
import time

from qlog_pg import Handler, Reject, Runner

host, *ports = sys.argv[1:]


def handle(job):
    kind = job.payload["kind"]
    time.sleep(job.payload["pause"] / 1000)
    if kind != "plain":
        job.db.execute("SELECT work(%s, %s)", [job.payload["id"], job.flow_id])
    if kind == "reject":
        raise Reject("planned")
    if kind == "fail" and job.attempt == 1:
        raise ValueError("planned")
    return job.payload["id"]


handlers = {"after": lambda job: job.db.execute("SELECT follow(%s)", [job.flow_id]), **dict.fromkeys(["python", "shared"], Handler(handle, outcomes=True))}
Runner(f"host={','.join(host for _ in ports)} port={','.join(ports)}", handlers, concurrency=4).run()
