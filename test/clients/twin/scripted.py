"""A worker for full/clients/950_failure_twin.pl, which describes its jobs: scripted.py LIBRARY"""
import asyncio
import contextlib
import inspect
import os
import sys

from qlog_pg import AsyncRunner, Django, Handler, Runner, SQLAlchemy, StepFailed

LIBRARY = sys.argv[1]
IS_ASYNC = "async" in LIBRARY
DRIVER = os.environ.get("QLOG_DRIVER", "asyncpg" if IS_ASYNC else "psycopg2")


async def done(result):
    return await result if inspect.isawaitable(result) else result


def adapted(function):
    """With threads, no coroutine here ever waits."""
    def blocking(*arguments):
        with contextlib.suppress(StopIteration):
            function(*arguments).send(None)

    return function if IS_ASYNC else blocking


class WithDb:
    """Each action of a job is a method."""

    def __init__(self, job):
        self.job = job

    async def run(self, actions):
        for name, *arguments in actions:
            await getattr(self, name)(*arguments)

    async def driver(self):
        return await self.job.db() if IS_ASYNC else self.job.db

    async def sql(self, text):
        cursor = await done((await self.driver()).execute(text))
        return (await done(cursor.fetchone()))[0] if cursor.description else None

    async def balance(self):
        return await self.sql("SELECT balance FROM account")

    async def add(self, amount):
        await self.sql(f"UPDATE account SET balance = {await self.balance() + amount}")

    async def look(self):
        await self.sql(f"INSERT INTO seen VALUES ({await self.balance()}, {self.job.attempt})")

    async def fail(self, attempts):
        if self.job.attempt <= attempts:
            raise ConnectionError("planned")

    async def step(self, name, *actions):
        with contextlib.suppress(StepFailed):
            await done(self.job.step(name, adapted(lambda: self.run(actions)), retries=0))

    async def library(self, *texts):
        driver = await self.driver()
        for text in texts:
            if hasattr(driver, "commit"):
                await done(driver.cursor().execute(text))
                await done(driver.commit())
            else:  # asyncpg
                await driver.execute(f"{text}; COMMIT")

    async def prepared(self, text):
        if not await self.sql("SELECT count(*) FROM pg_prepared_statements WHERE name = 'kept'"):
            await self.sql(f"PREPARE kept AS {text}")
        await self.sql("EXECUTE kept")


class WithDjango(WithDb):
    async def driver(self):
        return connection.connection

    async def sql(self, text):
        with connection.cursor() as cursor:
            cursor.execute(text)
            return cursor.fetchone()[0] if cursor.description else None

    async def balance(self):
        return Account.objects.get().balance

    async def add(self, amount):
        account = Account.objects.get()
        account.balance += amount
        account.save()


class WithSession(WithDb):
    async def session(self):
        return await self.job.session() if IS_ASYNC else self.job.session

    async def driver(self):
        bind = await done((await self.session()).connection())
        return (await bind.get_raw_connection() if IS_ASYNC else bind.connection).driver_connection

    async def sql(self, text):
        result = await done((await self.session()).execute(sqlalchemy.text(text)))
        return result.scalar() if text.startswith("SELECT") else None

    async def balance(self):
        self.account = await done((await self.session()).get(Account, 1))  # The session keeps a model only while it is in use.
        return self.account.balance

    async def add(self, amount):
        await self.balance()
        self.account.balance += amount
        await done((await self.session()).commit())


Script, orm = WithDb, None
if LIBRARY == "django":
    import django.conf
    from django.db import connection, models

    django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}})
    django.setup()

    class Account(models.Model):
        balance = models.IntegerField()

        class Meta:
            app_label, db_table = "twin", "account"

    Script, orm = WithDjango, Django()
elif "sqlalchemy" in LIBRARY:
    import sqlalchemy.orm
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    class Account(sqlalchemy.orm.declarative_base()):
        __tablename__ = "account"
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
        balance = sqlalchemy.Column(sqlalchemy.Integer)

    create_engine, Session = (create_async_engine, AsyncSession) if IS_ASYNC else (sqlalchemy.create_engine, sqlalchemy.orm.Session)
    engine = create_engine(f"postgresql+{DRIVER}://", connect_args={"prepare_threshold": None} if DRIVER == "psycopg" else {})
    Script, orm = WithSession, SQLAlchemy(sqlalchemy.orm.sessionmaker(engine, class_=Session, expire_on_commit=False))


@adapted
async def work(job):
    await Script(job).run(job.payload)


runner = (AsyncRunner if IS_ASYNC else Runner)("", {"atomic": work, "loose": Handler(work, atomic=False)}, concurrency=2, orm=orm)
if IS_ASYNC:
    asyncio.run(runner.run())
else:
    runner.run()
