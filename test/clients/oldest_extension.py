"""Does one job in the way that its argument names, and prints "done": oldest_extension.py WAY"""

import asyncio
import sys

import psycopg
import qlog_pg


def push():
    with psycopg.connect() as db:
        qlog_pg.push(db, "q", 1, dedup_id="one", on_duplicate="ignore")


def producer():
    with qlog_pg.Producer("") as shared:
        shared.push("q", 1)


def celery():
    from celery import Celery

    Celery(broker="postgresql://", broker_transport="qlog_pg.celery:Transport").send_task("any", queue="tasks")


def runner():
    def handle(job):
        job.db.execute("SELECT")
        each.stop()

    each = qlog_pg.Runner("", {"q": handle})
    each.run()


def async_runner():
    async def handle(job):
        each.stop()

    each = qlog_pg.AsyncRunner("", {"q": handle})
    asyncio.run(each.run())


globals()[sys.argv[1]]()
print("done")
