"""A worker of the twin test of failing steps: tries_twin.py HOST PORT..."""

import sys
import time
from functools import partial

from qlog_pg import Handler, Runner, StepFailed

host, *ports = sys.argv[1:]


def work(job, place, branch, evidence=None, fails=False):
    """Write the row of a place. Each try has a new mark, so a step that has failed might succeed if it ran again."""
    values = [job.payload["id"], place, branch, evidence]
    (mark,) = job.db.execute("SELECT work(%s, %s, %s, %s)", values).fetchone()
    time.sleep(job.payload["pause"] / 1000)
    if fails and mark % 3:
        raise ValueError(f"try {mark}")
    return mark


def ship_or_refund(job, place):
    try:
        return job.step(f"ship {place}", partial(work, job, place, "ship", fails=True), retries=1, backoff="10 ms"), None
    except StepFailed as failure:
        evidence = f"{failure.error_class} {failure.error} {failure.tries}"
        mark = job.step(f"refund {place}", partial(work, job, place, "refund", evidence, fails=True), backoff="10 ms")
        job.sleep(f"settle {place}", "50 ms")
        return mark, evidence


def first_event(job, place):
    name, payload = job.wait_for_any([f"a {place}", f"b {place}"], timeout="300 ms")
    evidence = None if name is None else f"{name} {payload}"
    return job.step(f"after {name} {place}", partial(work, job, place, "event" if name else "timeout", evidence)), evidence


def handle(job):
    seen = []
    for place, kind in enumerate(job.payload["plan"]):
        if kind == "saga":
            seen.append(ship_or_refund(job, place))
        elif kind == "any":
            seen.append(first_event(job, place))
        else:  # Nobody catches the failure of a fatal step, so the job needs a redrive.
            function = partial(work, job, place, kind, fails=kind != "step")
            seen.append((job.step(str(place), function, retries=0 if kind == "fatal" else -1, backoff_max="20 ms"), None))
    ending = [f"{mark} {evidence or ''}" for mark, evidence in seen]
    job.db.execute("INSERT INTO ended VALUES (%s, %s::text[])", [job.payload["id"], ending])


# The refund has the handler's retries, so a job can also die in the middle of its compensation.
handler = Handler(handle, step_retries=1)
servers = f"host={','.join(host for _ in ports)} port={','.join(ports)}"
Runner(servers, {"orders": handler}, concurrency=4).run()
