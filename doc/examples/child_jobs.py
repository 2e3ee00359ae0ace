"""A long job that starts child jobs, and waits until all have ended. It needs the extension qlog_jobs.

A step of the parent opens a flow whose members are the children. When all have ended, even as dead letters,
the flow pushes its follow-up job, which sends the parent an event.
"""

from typing import Any

import psycopg
from qlog_pg import Handler, Job, Reject, Runner, flow_members, flow_open, job_send, push


def album(job: Job[Any]) -> None:
    def start() -> str:
        flow = flow_open(job.db, "resized", str(job.message_id), on_failure="continue")
        for photo in job.payload:
            push(job.db, "photos", photo, flow=flow)
        return str(flow)

    flow = job.step("start", start)
    job.wait_for("children")
    # A finished flow is kept for a day by default. If the parent sleeps or waits again, read the members in a step.
    print(*sorted(child.state for child in flow_members(job.db, flow)))  # => dead done


def resize(job: Job[Any]) -> None:
    if not job.payload.endswith(".jpg"):
        raise Reject("not a photo")


def wake_parent(job: Job[Any]) -> None:
    job_send(job.db, "albums", job.payload, "children")


with psycopg.connect() as db:
    push(db, "albums", ["a.jpg", "b.txt"])
handlers = {"albums": album, "photos": resize, "resized": wake_parent}
Runner("", {queue: Handler(function, create=True) for queue, function in handlers.items()}).drain()
