"""A worker for full/clients/329_worker_twin.pl: worker.py threads|asyncio JOURNAL HOST:PORT..."""
import asyncio
import os
import random
import signal
import sys
import time

from qlog_pg import AsyncRunner, Django, Handler, Reject, Runner, Snooze, SQLAlchemy

queue, journal, *servers = sys.argv[1:]
INSERT = "INSERT INTO done (id) VALUES (%(id)s)"
ORM = os.environ.get("QLOG_ORM")
hosts, ports = (",".join(part) for part in zip(*(server.split(":") for server in servers)))
snoozed = set()


def make_orm():
    to_primary = {"target_session_attrs": "read-write", "connect_timeout": 3}
    if ORM == "django":
        from django.conf import settings

        database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "HOST": hosts, "PORT": ports, "OPTIONS": to_primary}
        settings.configure(DATABASES={"default": database})
        return Django()
    if ORM == "sqlalchemy":
        import sqlalchemy

        return SQLAlchemy(sqlalchemy.create_engine("postgresql+psycopg2://", connect_args={"host": hosts, "port": ports, **to_primary}))
    if ORM == "asyncpg":
        import sqlalchemy.ext.asyncio

        def choose_server(dialect, record, arguments, parameters):
            """Older versions of asyncpg cannot look for the primary."""
            host, port = random.choice(servers).split(":")
            parameters.update(host=host, port=int(port))

        engine = sqlalchemy.ext.asyncio.create_async_engine("postgresql+asyncpg://", poolclass=sqlalchemy.pool.NullPool)
        sqlalchemy.event.listen(engine.sync_engine, "do_connect", choose_server)
        return SQLAlchemy(engine)
    return None


def as_text(statement, values):
    import sqlalchemy

    return sqlalchemy.text(statement % values if values else statement)


def execute(owner, statement):
    if ORM == "django":
        from django.db import connection

        with connection.cursor() as cursor:
            cursor.execute(*statement)
    elif ORM == "sqlalchemy":
        owner.session.execute(as_text(*statement))
    else:
        owner.db.execute(*statement)


def statements(job):
    if job.payload["kind"] == "commit" and job.attempt == 1:
        yield INSERT % job.payload + "; COMMIT", None
    if job.payload["kind"] != "plain":
        yield INSERT, job.payload


def finish(job):
    number, kind = job.payload["id"], job.payload["kind"]
    if kind == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    if kind == "fail" and job.attempt == 1:
        raise RuntimeError("planned")
    if kind == "reject":
        raise Reject("planned")
    if kind == "snooze" and number not in snoozed:
        snoozed.add(number)
        raise Snooze("10 ms")
    with open(journal, "a") as file:
        file.write(f"{number}\n")


def work(owner):
    for job in getattr(owner, "jobs", [owner]):
        for statement in statements(job):
            execute(owner, statement)
        time.sleep(job.payload["pause"] / 1000)
        finish(job)


async def work_async(owner):
    for job in getattr(owner, "jobs", [owner]):
        for statement in statements(job):
            if ORM:
                await (await owner.session()).execute(as_text(*statement))
            else:
                await (await owner.db()).execute(*statement)
        await asyncio.sleep(job.payload["pause"] / 1000)
        finish(job)


Class, handler = (Runner, work) if queue == "threads" else (AsyncRunner, work_async)
handlers = {queue: handler, f"{queue}_fragile": handler, f"{queue}_batch": Handler(handler, batch=8), "shared": handler}
runner = Class(f"host={hosts} port={ports}", handlers, concurrency=4, orm=make_orm())
runner.stop_on_signals()
if queue == "threads":
    runner.run()
else:
    asyncio.run(runner.run())
