"""A worker with the runner of the side's Python package."""

import json

from qlog_pg import Reject, Runner


def work(job):
    verdict = job.db.execute("SELECT app.job(%s::int, %s::json)", [job.payload["n"], json.dumps(job.payload)]).fetchone()[0]
    if verdict == "fail":
        raise ValueError("the job fails")
    if verdict == "reject":
        raise Reject("the job is rejected")


runner = Runner("", {"jobs": work}, concurrency=4)
runner.stop_on_signals()
runner.run()
