"""Serves the group billing of the queue "python", and then prints what each function does with that group."""

from collections.abc import Callable

import psycopg
import qlog_pg

QUEUE = "python"


def show(name: str, call: Callable[[], object]) -> None:
    try:
        call()
        print(f"{name}: done")
    except (psycopg.Error, LookupError) as error:
        print(f"{name}: {str(error).splitlines()[0]}")


def handle(job: qlog_pg.Job[int]) -> None:
    print(f"last attempt: {str(job.is_last_attempt).lower()}")
    if job.attempt == 1:
        raise ValueError("no tax rate")
    runner.stop()


with psycopg.connect(autocommit=True) as db:
    qlog_pg.ensure_queue(db, qlog_pg.Queue(QUEUE, retry_limit=1), group="search")
    message = qlog_pg.push(db, QUEUE, 1)
    runner = qlog_pg.Runner("", {QUEUE: qlog_pg.Handler(handle, create=True)}, group="billing")
    runner.run()
    show("dead letters", lambda: qlog_pg.dead_letters(db, QUEUE, group="billing"))
    show("dead letters of no group", lambda: qlog_pg.dead_letters(db, QUEUE))
    show("counts", lambda: qlog_pg.queue_counts(db, QUEUE, group="billing"))
    show("cancel", lambda: qlog_pg.job_cancel(db, QUEUE, message, group="billing"))
    show("reschedule", lambda: qlog_pg.job_reschedule(db, QUEUE, message, delay="1 h", group="billing"))
    show("limit", lambda: qlog_pg.ensure_queue(db, QUEUE, group="billing", retry_limit=3))
    show("pause", lambda: qlog_pg.pause_queue(db, QUEUE, group="billing"))
