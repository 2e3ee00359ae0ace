"""A runner for trial.py: worker.py SETTINGS, which are JSON. worker.mjs does the same."""

import json
import sys
from http.client import HTTPConnection
from urllib.parse import urlsplit

from qlog_pg import Handler, Runner, Snooze, Unavailable

settings = json.loads(sys.argv[1])


def call_service(jobs):
    connection = HTTPConnection(urlsplit(settings["url"]).netloc)
    connection.request("POST", "/", json.dumps({"ids": [job.payload for job in jobs], "lease": jobs[0].lease_id}))
    response = connection.getresponse()
    connection.close()
    if response.status == 202:
        raise Snooze(settings["snooze"])
    if response.status == 410:
        raise Snooze("infinity")
    if response.status == 423:
        raise Unavailable("1 h", only_partition=settings["onlyPartition"] or settings["mixesKeys"])
    if response.status == 200:
        return
    if settings["refusal"] == "error":
        raise ConnectionError(f"HTTP {response.status}")
    if settings["refusal"] == "snooze":
        raise Snooze("1 ms")
    raise Unavailable(response.getheader("Retry-After"), only_partition=settings["onlyPartition"])


def note(db, jobs, what):
    db.execute("INSERT INTO noted (id, what) SELECT unnest(%s::int[]), %s", [[job.payload for job in jobs], what])


def single(job):
    call_service([job])
    note(job.db, [job], "end")


def batch(batch):
    call_service(batch.jobs)
    note(batch.db, batch.jobs, "end")


def steps(job):
    job.step("before", lambda: note(job.db, [job], "step"))
    job.step("call", lambda: call_service([job]))
    if job.payload % 4 == 0:
        job.sleep("nap", "20 ms")
    note(job.db, [job], "end")


shapes = {"single": single, "batch": batch, "steps": steps}
handlers = {queue: Handler(shapes[shape], **options) for queue, shape, options in settings["handlers"]}
runner = Runner(settings["server"], handlers, concurrency=settings["slots"], fair=settings["fair"])
runner.stop_on_signals()
runner.run()
