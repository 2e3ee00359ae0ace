"""The Python workers of 963_step_failures_twin.pl: failures_twin.py ROUTE

One handler serves threads and asyncio. It passes all that may be awaitable through do().
"""

import asyncio
import inspect
import logging
import sys
import threading
from functools import partial

import django
import sqlalchemy as sa
from django.conf import settings
from django.db import connection, models, transaction
from qlog_pg import AsyncRunner, Django, Handler, Runner, SQLAlchemy, StepFailed
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import declarative_base, sessionmaker

route = sys.argv[1]
database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}
settings.configure(DATABASES={"default": database})
django.setup()
were_cut = set()
logging.Formatter.formatException = lambda _, info: repr(info[1])  # Tracebacks are slow to print.


class DjangoAccount(models.Model):
    balance = models.IntegerField()

    class Meta:
        app_label = "twin"
        db_table = "account"


class Account(declarative_base()):
    __tablename__ = "account"
    id = sa.Column(sa.Integer, primary_key=True)
    balance = sa.Column(sa.Integer)


async def do(result):
    return await result if inspect.isawaitable(result) else result


def run_at_once(function, *arguments):
    try:
        function(*arguments).send(None)
    except StopIteration as end:
        return end.value


class WithDb:
    def __init__(self, job, is_async):
        self.job, self.id, self.is_async = job, job.payload["id"], is_async

    async def step(self, name, function, **options):
        adapted = function if self.is_async else partial(run_at_once, function)
        return await do(self.job.step(name, adapted, **options))

    def update(self, amount):
        return f"UPDATE account SET balance = balance + {amount} WHERE id = {self.id}"

    async def driver(self):
        return await self.job.db() if self.is_async else self.job.db

    async def execute(self, sql):
        return await do((await self.driver()).execute(sql))

    async def add(self, amount):
        cursor = await self.execute(f"{self.update(amount)} RETURNING balance")
        return (await do(cursor.fetchone()))[0]

    async def commit_on_driver(self):
        driver = await self.driver()
        if hasattr(driver, "commit"):
            await do(driver.cursor().execute(self.update(-30)))
            await do(driver.commit())
        else:  # asyncpg
            await driver.execute(self.update(-30))
            await driver.execute("COMMIT")


class WithDjango(WithDb):
    async def driver(self):
        return connection.connection

    async def execute(self, sql):
        connection.cursor().execute(sql)

    async def add(self, amount):
        with transaction.atomic():
            account = DjangoAccount.objects.get(id=self.id)
            account.balance += amount
            account.save()
        return account.balance


class WithSession(WithDb):
    async def session(self):
        return await self.job.session() if self.is_async else self.job.session

    async def driver(self):
        wrapper = await do((await self.session()).connection())
        pooled = await wrapper.get_raw_connection() if self.is_async else wrapper.connection
        return pooled.driver_connection

    async def execute(self, sql):
        await do((await self.session()).execute(sa.text(sql)))

    async def add(self, amount):
        session = await self.session()
        self.account = await do(session.get(Account, self.id))  # This keeps it in the session.
        self.account.balance += amount
        balance = self.account.balance
        await do(session.commit())
        return balance


async def fail(library, place, kind):
    if kind == "commit":
        await library.commit_on_driver()
        raise ValueError("planned")
    if (library.id, place) in were_cut:
        return "passed"
    await library.add(-30)
    if kind == "error":
        raise ValueError("planned")
    if kind == "cut":
        were_cut.add((library.id, place))
        await library.execute("SELECT pg_terminate_backend(pg_backend_pid())")
    elif kind == "lock":
        await library.execute(f"SELECT pg_advisory_lock_shared(4711, {library.id})")
        await library.execute("SELECT 1 / 0")
    else:
        await library.execute(f"INSERT INTO refused VALUES ('{kind}')")


async def meet(library, place, kind):
    if kind == "again":
        assert await do(library.job.wait_for("decision", timeout="1 ms")) is None
        return await do(library.job.wait_for("decision", wait_name="after the reminder"))
    try:
        failing = partial(fail, library, place, kind)
        return await library.step(f"fail {place}", failing, retries=1, backoff="1 ms")
    except StepFailed as failure:
        return f"failed {failure.tries}"


def handler(library_class, orm=None, is_async=False):
    async def handle(job):
        library, seen = library_class(job, is_async), []
        for place, kind in enumerate(job.payload["plan"]):
            result = await meet(library, place, kind)
            balance = await library.step(f"add {place}", partial(library.add, 5))
            seen.append(f"{kind} {result} {balance}")
        return seen

    function = handle if is_async else partial(run_at_once, handle)
    return Handler(function, orm=orm, outcomes=True, reset_attempts=True)


def on_death(job, _):
    print(f"on_death: {job.queue} {job.payload} {job.attempt}\n", end="", flush=True)


sessions = sessionmaker(sa.create_engine("postgresql+psycopg2://"), expire_on_commit=False)
in_threads = {
    f"{route}_psycopg": handler(WithDb),
    f"{route}_django": handler(WithDjango, Django()),
    f"{route}_sqlalchemy": handler(WithSession, SQLAlchemy(sessions)),
}
in_tasks = {f"{route}_asyncio": handler(WithDb, is_async=True)}
if route == "direct":
    engine = create_async_engine("postgresql+asyncpg://")
    in_tasks["direct_asyncpg"] = handler(WithSession, SQLAlchemy(engine), is_async=True)
options = {"concurrency": 2, "on_death": on_death}
threading.Thread(target=Runner("", in_threads, **options).run, daemon=True).start()
asyncio.run(AsyncRunner("", in_tasks, **options).run())
