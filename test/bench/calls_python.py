"""The Python client of calls.py.

calls_python.py PUSH PAYLOAD [SECONDS]   pushes once or for so long, and prints the pushes a second.
calls_python.py JOB QUEUE                runs until SIGTERM. Each handler prints a line, and waits for one.
calls_python.py JOBS QUEUE               runs until SIGTERM, with many more slots than connections.
"""
import json
import sys
import time

import psycopg
import qlog_pg

OPTIONS = {"push": {}, "push with a key": {"partition": 7}, "push with a delay": {"delay": "1 h"}, "push with a dedup id": {"dedup_id": "UNIQUE"},
           "push with headers": {"headers": {"tenant": 7}}, "push with on_duplicate": {"dedup_id": "UNIQUE", "on_duplicate": "ignore"},
           "prepared push": {"prepare": True}}


def push(name, text, seconds="0"):
    payload = json.loads(text)

    def once():
        if name.endswith("INSERT"):
            db.execute("INSERT INTO jobs (payload) VALUES (%s) RETURNING id", [json.dumps(payload)]).fetchone()
        else:
            qlog_pg.push(db, "q", payload, **OPTIONS[name])

    def rate(seconds):
        began, count = time.monotonic(), 0
        while count == 0 or time.monotonic() < began + seconds:
            once()
            count += 1
        return count / (time.monotonic() - began)

    # The INSERT is prepared only if the push is.
    with psycopg.connect(autocommit=True, prepare_threshold=0 if name.startswith("prepared") else None) as db:
        rate(float(seconds) / 3)
        print(rate(float(seconds)))


def work(name, queue):
    def handler(job):
        print("started", flush=True)
        sys.stdin.readline()
        if name == "job with a row":
            job.db.execute("INSERT INTO done VALUES (%s)", [1])
        if name == "job with a prepared row":
            job.db.execute("INSERT INTO done VALUES (%s)", [1], prepare=True)
        if name == "job with a step":
            job.step("one", lambda: 1)
        return 1

    qlog_pg.Runner("", {queue: qlog_pg.Handler(handler, outcomes=name == "job with an outcome")}).run()


def work_in_many_slots(_name, queue):
    qlog_pg.Runner("", {queue: lambda job: job.db.execute("INSERT INTO done VALUES (1)")}, concurrency=200, pool_size=2).run()


{"jobs": work_in_many_slots, "job": work}.get(sys.argv[1].split()[0], push)(*sys.argv[1:])
