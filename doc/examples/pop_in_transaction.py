"""A worker that pops in its job's transaction, so that the lease cannot expire. See doc/howto/other-languages.md.

Set idle_in_transaction_session_timeout, or a hung worker keeps its message for ever. The worker notices that its
message was deleted only at the ack, and its COMMIT then fails. Two more things need care:

A rollback of the pop would not record why the job failed. So the work runs in a savepoint (NESTED in Spring,
requires_new in Rails). After an error, the worker rolls back to it, calls queue_fail, and commits.
If COMMIT itself fails, as it may under SERIALIZABLE, the job returns to the queue without a record of the error.

If a job kills its worker, the next worker gets the job at once. So the worker looks at the job's last_error, and pauses
before a job whose worker was lost. Its role must be allowed to read qlog_dead_letters, or last_error is NULL.

To try it, run this in psql:

    CREATE TABLE label (order_id int UNIQUE DEFERRABLE INITIALLY DEFERRED);
    SELECT queue_create('labels', '{"retry_limit": 1}');
    SELECT queue_push('labels', '{"order": 1}'), queue_push('labels', '{"order": 1}');

The second message becomes a dead letter whose error names the constraint.
"""

from uuid import UUID

import psycopg

db = psycopg.connect(autocommit=True)
WAS_LOST = """SELECT 1 FROM qlog_messages WHERE queue = 'labels' AND consumer_group = '' AND message_id = %s
    AND last_error IN ('its session or statement was ended', 'lost in a crash')"""


def work(lease: int, job: UUID, payload: dict[str, int]) -> None:
    if db.execute(WAS_LOST, [job]).fetchone():
        db.execute("SELECT pg_sleep(5)")  # The other workers go on with other jobs.
    try:
        with db.transaction():  # This is a savepoint.
            db.execute("INSERT INTO label VALUES (%(order)s)", payload)
            db.execute("SET CONSTRAINTS ALL IMMEDIATE")  # Deferred checks fail here, and not at COMMIT.
            db.execute("SELECT queue_ack(%s)", [lease])
    except Exception as error:
        db.execute("SELECT queue_fail(%s, NULL, %s, %s)", [lease, getattr(error, "sqlstate", None), str(error)])


while True:
    db.execute("CALL queue_wait('labels')")
    with db.transaction():
        row = db.execute("SELECT lease_id, message_id, payload FROM queue_pop('labels')").fetchone()
        if row:
            work(*row)
