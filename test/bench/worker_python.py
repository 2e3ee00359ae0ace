"""One worker for workers.py, until SIGTERM: worker_python.py SYSTEM JOB HANDLERS

In the place of a job, "fill COUNT" loads Celery's backlog. "fair types COUNT" and "ordered types COUNT" are for job_types.py.
"""
import asyncio
import json
import os
import sys
import threading
import uuid

from measure import doc

INSERT = "INSERT INTO done VALUES (%s)"
POOL_SIZE = 10  # of a runner


def celery(job, number):
    """Celery has its default of a process for each core, and acknowledges after the job, as the others do."""
    import redis
    from celery import Celery

    app = Celery(broker="redis+socket://" + os.environ["REDIS_SOCKET"])

    @app.task(name="nothing", acks_late=True, ignore_result=True)
    def task(payload):
        pass

    if job != "fill":
        return app.worker_main(["worker", "--loglevel=ERROR", "--without-gossip", "--without-mingle"])

    # Copies of one message, each with a tag of its own, load much faster than single calls.
    task.delay(json.loads(doc(0)))
    server = redis.Redis(unix_socket_path=os.environ["REDIS_SOCKET"])
    message = server.lpop("celery").decode()
    tag = json.loads(message)["properties"]["delivery_tag"]
    server.lpush("celery", *(message.replace(tag, str(uuid.uuid4())) for _ in range(number)))


async def nothing(job):
    pass


def row(job):
    job.db.execute(INSERT, [job.payload["tenant"]])


async def row_async(job):
    await (await job.db()).execute(INSERT, [job.payload["tenant"]])


def insert_and_commit():
    import psycopg

    with psycopg.connect() as db:
        while True:
            db.execute(INSERT, [1])
            db.commit()


async def insert_and_commit_in_tasks(count):
    import psycopg

    async def loop():
        async with await psycopg.AsyncConnection.connect() as db:
            while True:
                await db.execute(INSERT, [1])
                await db.commit()

    await asyncio.gather(*(loop() for _ in range(count)))


def qlog(system, job, handlers):
    import qlog_pg

    if " types " in job:
        order, _, count = job.split()
        types = {f"q{n}": qlog_pg.Handler(lambda job: None, concurrency=4 if n % 10 == 5 else None) for n in reversed(range(int(count)))}
        worker = qlog_pg.Runner("", types, concurrency=handlers, fair=order == "fair")
    elif system == "threads":
        worker = qlog_pg.Runner("", {"q0": row if job == "row" else lambda job: None}, concurrency=handlers)
    else:
        worker = qlog_pg.AsyncRunner("", {"q0": row_async if job == "row" else nothing}, concurrency=handlers)
    worker.stop_on_signals()
    return asyncio.run(worker.run()) if system == "asyncio" else worker.run()


if sys.argv[1] == "celery":
    celery(sys.argv[2], int(sys.argv[3]))
elif sys.argv[1] == "loop":
    for _ in range(POOL_SIZE):
        threading.Thread(target=insert_and_commit).start()
elif sys.argv[1] == "asyncio loop":
    asyncio.run(insert_and_commit_in_tasks(POOL_SIZE))
else:
    qlog(sys.argv[1], sys.argv[2], int(sys.argv[3]))
