"""A worker for full/clients/same_failures.pl with the loop of doc/howto/other-languages.md. The arguments are its queues."""

import sys

import psycopg

POP = "SELECT lease_id, payload::text, attempt FROM queue_pop(%s::text[])"
ANSWERS = {
    "error": "SELECT queue_fail(%s, reason => 'planned error')",
    "reject": "SELECT queue_fail(%s, NULL, 'QL005', 'planned reject')",
    "snooze": "SELECT queue_release(%s, delay => '1 h')",
    "refusal": "SELECT queue_back_off(%s, retry_after => '1 h', only_partition => true)",
    "outage": "SELECT queue_back_off(%s, retry_after => '1 h')",
}

queues = sys.argv[1:]
db = psycopg.connect(autocommit=True)


def work(lease: int, payload: str, attempt: int) -> None:
    with db.transaction():
        ((failure,),) = db.execute("SELECT run(%s::json, %s::int)", [payload, attempt]).fetchall()
        if failure is not None:
            raise psycopg.Rollback
        db.execute("SELECT queue_ack(%s)", [lease])
    if failure is not None:
        db.execute(ANSWERS[failure], [lease])


while True:
    row = db.execute(POP, [queues]).fetchone()
    if row is None:
        db.execute("CALL queue_wait(%s::text[], '2 s')", [queues])
        continue
    try:
        work(*row)
    except psycopg.Error as error:
        db.execute("SELECT queue_fail(%s, NULL, %s, %s)", [row[0], error.sqlstate, str(error)])
