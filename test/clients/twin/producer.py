"""A producer for long/571_cut_network.pl: producer.py twin|bare SEED FIRST_ID JOURNAL QUEUE,... CONNINFO...

It pushes random jobs until SIGTERM, and repeats each push until the server has acknowledged it. Only then does the job get its line
in the journal. A twin push also inserts the job into the table `job`; a bare one changes no table.
"""
import itertools
import json
import random
import signal
import sys
import threading
import time

import psycopg

mode, seed, first_id, journal, queues, *conninfos = sys.argv[1:]
servers = itertools.cycle(conninfos)  # Given a list of hosts, psycopg 3.1.7 gives up at the first one that is silent.
KINDS = ["plain"] * 3 + ["row"] * 12 + ["fail", "commit", "snooze", "reject"]
ROW = "WITH twin AS (INSERT INTO job SELECT * FROM json_populate_record(NULL::job, %(job)s::json) ON CONFLICT DO NOTHING) "
PUSH = (ROW if mode == "twin" else "") + "SELECT queue_push(%(queue)s::text, %(job)s::json, %(key)s::text, dedup_id => %(id)s::text)"


def push(connection, job):
    """Return the connection on which the push has succeeded."""
    while True:
        try:
            connection = connection or psycopg.connect(next(servers), autocommit=True, application_name=f"producer {mode}")
            connection.execute(PUSH, {**job, "job": json.dumps(job)})
            return connection
        except psycopg.OperationalError as error:
            print(f"repeating the push of {job['id']}: {error}", flush=True)
            connection = None
            time.sleep(0.1)


def main():
    stopped, lots, connection = threading.Event(), random.Random(f"{seed} {first_id}"), None
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    for number in itertools.count(int(first_id)):
        # Each producer has keys of its own, so the ids of a key ascend.
        key = lots.choice([None, f"{mode} {lots.randrange(4)}"])
        job = {"id": number, "queue": lots.choice(queues.split(",")), "key": key, "kind": lots.choice(KINDS), "pause": lots.randrange(30)}
        connection = push(connection, job)
        with open(journal, "a") as file:
            file.write(json.dumps(job) + "\n")
        time.sleep(0.02)
        if stopped.is_set():
            break


main()
