"""A runner whose jobs do what their payloads say: see README.md."""

import asyncio
import collections
import contextlib
import contextvars
import json
import logging
import os
import signal
import sys
import threading
import time
from functools import partial

import psycopg
import qlog_pg
from qlog_pg import AsyncRunner, Handler, Reject, Runner, Snooze, Unavailable

IS_ASYNC = os.environ["QLOG_AGENT"] == "asyncio"
variable = contextvars.ContextVar("variable", default=None)
running = collections.defaultdict(set)
runs = collections.Counter()


def report(event, **fields):
    os.write(1, json.dumps({"event": event, **fields}).encode() + b"\n")


class Log(logging.Handler):
    def emit(self, record):
        report("log", level=record.levelname.lower(), text=record.getMessage())


async def sleep(seconds):
    await asyncio.sleep(seconds) if IS_ASYNC else time.sleep(seconds)


async def execute(job, sql):
    await (await job.db()).execute(sql) if IS_ASYNC else job.db.execute(sql)


async def take(job, step, value=None, inner=None):
    n = job.payload["n"]
    if step == "insert":
        await execute(job, f"INSERT INTO done VALUES ({n})")
    elif step == "sql":
        await execute(job, value)
    elif step == "try":
        with contextlib.suppress(Exception):
            await execute(job, value)
    elif step == "sleep":
        await sleep(value)
    elif step == "block":
        time.sleep(value)
    elif step == "gate":
        while not os.path.exists(value):
            await sleep(0.02)
    elif step == "fail":
        raise type("Failure", (Exception,), {"sqlstate": value})("it failed")
    elif step == "reject":
        raise Reject("it is rejected")
    elif step == "retry":
        if inner is None:
            raise qlog_pg.Retry(value)
        try:
            await take(job, *inner)
        except Exception as error:
            raise qlog_pg.Retry(value) from error
    elif step == "prepared":
        arguments = {"query": value.replace("$1", "%s"), "params": [inner], "prepare": True}
        await (await job.db()).execute(**arguments) if IS_ASYNC else job.db.execute(**arguments)
    elif step == "saved" and IS_ASYNC:
        async with (await job.db()).transaction():
            await take(job, *value)
    elif step == "saved":
        with job.db.transaction():
            await take(job, *value)
    elif step == "ignored":
        with contextlib.suppress(Exception):
            await take(job, *value)
    elif step == "pause":
        if not os.path.exists(value):
            raise Snooze("infinity")
    elif step == "service":
        if not os.path.exists(value):
            report("refused", n=n)
            raise Unavailable(**inner)
    elif step == "tried":
        if IS_ASYNC:
            await job.step(value, lambda: take(job, *inner), retries=1)
        else:
            job.step(value, lambda: complete(take(job, *inner)), retries=1)
    elif step == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    elif step == "cancelled":
        while not job.cancelled.is_set():
            await sleep(0.02)
        report("cancelled", n=n)
    elif step == "ack":
        with psycopg.connect(autocommit=True) as other:
            other.execute("SELECT queue_ack(%s, ARRAY[%s])", [job.lease_id, job.message_id])
    elif step == "connect":
        with psycopg.connect(**value, autocommit=True) as other:
            other.execute(f"INSERT INTO done VALUES ({n})")
    elif step == "linger":
        await sleep(value)
        report("cancelled" if job.cancelled.is_set() else "lingered", n=n)
    elif step == "context":
        report("context", n=n, value=variable.get())
        variable.set(n)
    elif step == "step":
        if IS_ASYNC:
            await job.step("step", lambda: execute(job, value), retries=0)
        else:
            job.step("step", lambda: job.db.execute(value).close(), retries=0)
    elif step == "first":
        runs[n] += 1
        if runs[n] <= value:
            await take(job, *inner)
    elif step != "before":
        raise ValueError(step)
    elif job.attempt < value:
        await take(job, *inner)


async def handle(call):
    jobs, calls = getattr(call, "jobs", [call]), running[call.queue]
    calls.add(call)
    try:
        report("call", queue=call.queue, n=jobs[0].payload["n"], attempt=jobs[0].attempt, last=jobs[0].is_last_attempt, size=len(jobs), running=len(calls))
        for job in jobs:
            for step in job.payload["steps"]:
                await take(job, *step)
    finally:
        calls.remove(call)


def complete(coroutine):
    with contextlib.suppress(StopIteration):
        coroutine.send(None)


def handle_in_thread(call):
    complete(handle(call))


def probe(last=None):
    while True:
        time.sleep(0.1)
        if (value := runner.is_healthy("3 s")) != last:
            report("health", value=(last := value))


config = json.loads(sys.argv[1])
logging.getLogger("qlog").addHandler(Log())
handlers = {queue: Handler(handle if IS_ASYNC else handle_in_thread, **options) for queue, options in config["queues"].items()}
if config["options"].get("on_death"):
    config["options"]["on_death"] = lambda job, error: report("death", n=job.payload["n"], text=str(error))
runner = (AsyncRunner if IS_ASYNC else Runner)("", handlers, **config["options"])
runner.stop_on_signals()
threading.Thread(target=probe, daemon=True).start()
work = partial(runner.drain, config.get("drain_timeout", "30 s"), skip_waits=config["drain"] != "due") if config["drain"] else runner.run
try:
    asyncio.run(work()) if IS_ASYNC else work()
except Exception as error:
    report("raised", text=f"{type(error).__name__}: {error}")
    raise
