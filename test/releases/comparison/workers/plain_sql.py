"""A worker with only a driver and the functions that every release has. It answers failures as the manual of 1.6 advises."""

import json
import signal
import threading
import time

import psycopg

RELEASED_SQLSTATES = ("40001", "40P01", "QL004")
LOST_LEASE = "QL001"

db = psycopg.connect(autocommit=True)
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())


def work(lease, payload):
    with db.transaction():
        verdict = db.execute("SELECT app.job(%s::int, %s::json)", [payload["n"], json.dumps(payload)]).fetchone()[0]
        if verdict != "done":
            raise psycopg.Rollback()
        db.execute("SELECT queue_ack(%s, strict => true)", [lease])
    if verdict == "fail":
        db.execute("SELECT queue_nack(%s, reason => 'the job fails')", [lease])
    elif verdict == "snooze":
        db.execute("SELECT queue_release(%s, delay => '20 ms')", [lease])
    elif verdict == "reject":
        db.execute("SELECT queue_reject(%s, reason => 'the job is rejected')", [lease])


while not stopping.is_set():
    message = db.execute("SELECT lease_id, payload FROM queue_pop('jobs')").fetchone()
    if message is None:
        # Event.wait() takes a lock for which the signal's handler could wait for ever.
        time.sleep(0.05)
        continue
    try:
        work(*message)
    except psycopg.DatabaseError as error:
        if error.sqlstate in RELEASED_SQLSTATES:
            db.execute("SELECT queue_release(%s, delay => '1 s')", [message[0]])
        elif error.sqlstate != LOST_LEASE:
            db.execute("SELECT queue_nack(%s, reason => %s)", [message[0], str(error)])
