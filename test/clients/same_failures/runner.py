"""A runner for full/clients/same_failures.pl. The arguments are its queues."""

import json
import sys

from qlog_pg import Job, Reject, Runner, Snooze, Unavailable


def handle(job: "Job[object]") -> None:
    values = [json.dumps(job.payload), job.attempt]
    ((failure,),) = job.db.execute("SELECT run(%s::json, %s::int)", values).fetchall()
    if failure == "error":
        raise ValueError("planned error")
    if failure == "reject":
        raise Reject("planned reject")
    if failure == "snooze":
        raise Snooze("1 h")
    if failure in ("refusal", "outage"):
        raise Unavailable("1 h", only_partition=failure == "refusal")


Runner("", {queue: handle for queue in sys.argv[1:]}).run()
