"""A runner for long/bad_days.pl. Each job writes its row, and then pushes."""

import os

from qlog_pg import Job, Runner, push


def pay(job: "Job[dict[str, int]]") -> None:
    job.db.execute("INSERT INTO payment VALUES (%s, 1)", [job.payload["id"]])
    push(job.db, "thanks", job.payload["id"])


runner = Runner("", {"payments": pay}, concurrency=3, shutdown_timeout=os.environ["STOP_TIMEOUT"] + " s")
runner.stop_on_signals()
runner.run()
