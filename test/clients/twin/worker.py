"""A worker for t/clients/329_worker_twin.pl: worker.py threads|asyncio JOURNAL HOST:PORT..."""
import asyncio
import os
import signal
import sys
import time

from qlog_pg import AsyncRunner, Handler, Reject, Runner, Snooze

queue, journal, *servers = sys.argv[1:]
INSERT = "INSERT INTO done (id) VALUES (%(id)s)"
snoozed = set()


def statements(job):
    if job.payload["kind"] == "commit" and job.attempt == 1:
        yield INSERT % job.payload + "; COMMIT", None
    if job.payload["kind"] != "plain":
        yield INSERT, job.payload


def finish(job):
    number, kind = job.payload["id"], job.payload["kind"]
    if kind == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    if kind == "fail" and job.attempt == 1:
        raise RuntimeError("planned")
    if kind == "reject":
        raise Reject("planned")
    if kind == "snooze" and number not in snoozed:
        snoozed.add(number)
        raise Snooze("10 ms")
    with open(journal, "a") as file:
        file.write(f"{number}\n")


def work(owner):
    for job in getattr(owner, "jobs", [owner]):
        for statement in statements(job):
            owner.db.execute(*statement)
        time.sleep(job.payload["pause"] / 1000)
        finish(job)


async def work_async(owner):
    for job in getattr(owner, "jobs", [owner]):
        for statement in statements(job):
            await (await owner.db()).execute(*statement)
        await asyncio.sleep(job.payload["pause"] / 1000)
        finish(job)


hosts, ports = (",".join(part) for part in zip(*(server.split(":") for server in servers)))
Class, handler = (Runner, work) if queue == "threads" else (AsyncRunner, work_async)
handlers = {queue: handler, f"{queue}_fragile": handler, f"{queue}_batch": Handler(handler, batch=8), "shared": handler}
runner = Class(f"host={hosts} port={ports}", handlers, concurrency=4, fair=True)
runner.stop_on_signals()
if queue == "threads":
    runner.run()
else:
    asyncio.run(runner.run())
