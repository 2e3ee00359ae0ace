"""A worker with retries, a step and a result, which uses only a driver. See doc/howto/other-languages.md.

It needs the extension qlog_jobs. It renews no lease and does not reconnect, so let a supervisor restart it.
To try it, run this in psql:

    CREATE TABLE reservation (order_id int);
    CREATE TABLE parcel (order_id int, grams int CHECK (grams > 0));
    SELECT queue_create('shipping', '{"retry_limit": 2}');
    SELECT queue_push('shipping', '{"order": 1, "grams": 500}'), queue_push('shipping', '{"order": 2, "grams": 0}');

The first order ships. The second fails three times and becomes a dead letter, but its step runs only once.
"""

import json
from uuid import UUID

import psycopg

db = psycopg.connect(autocommit=True)


def ship(lease: int, job: UUID, payload: dict[str, int]) -> None:
    done = db.execute("SELECT name FROM job_records(%s, %s) WHERE state = 'done'", [lease, job]).fetchall()
    if ("reserve",) not in done:
        with db.transaction():  # The step commits with its row.
            db.execute("INSERT INTO reservation VALUES (%(order)s)", payload)
            db.execute("SELECT job_step(%s, %s, 'reserve')", [lease, job])
    with db.transaction():  # The ack and the result commit with this row.
        db.execute("INSERT INTO parcel VALUES (%(order)s, %(grams)s)", payload)
        db.execute("SELECT job_ack(%s, %s, %s)", [lease, job, json.dumps("shipped")])
        db.execute("SELECT job_forget_steps(%s, %s)", [lease, job])


while True:
    row = db.execute("SELECT lease_id, message_id, payload FROM queue_pop('shipping')").fetchone()
    if row is None:
        db.execute("CALL queue_wait('shipping')")
        continue
    try:
        ship(*row)
    except Exception as error:
        db.execute("SELECT queue_fail(%s, NULL, %s, %s)", [row[0], getattr(error, "sqlstate", None), str(error)])
