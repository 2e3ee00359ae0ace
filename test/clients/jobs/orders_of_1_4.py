"""A worker that runs with the package of 1.4 and with today's: orders_of_1_4.py [STEP_RETRIES]

A job's payload says where it pauses. With STEP_RETRIES, the carrier refuses. Without, it would ship.
"""

import sys

from qlog_pg import Handler, Runner

options = {"step_retries": int(sys.argv[1])} if sys.argv[1:] else {}


def order(job):
    def book(what):
        job.db.execute("INSERT INTO book (job, what) VALUES (%s, %s)", [job.payload, what])

    def ship():
        if options:
            raise ValueError("the carrier refuses")
        book("shipped")

    job.step("charge", lambda: book("charged"))
    if job.payload == "sleeps":
        job.sleep("night", "1 day")
    elif job.payload == "waits":
        job.wait_for("paid")
    try:
        job.step("ship", ship)
    except Exception:
        job.wait_for("approved")
        job.step("refund", lambda: book("refunded"))
    book("closed")


Runner("", {"orders": Handler(order, **options)}).run()
