"""Roles and settings that a runner finds on its connections, directly and behind PgBouncer.

These tests have their own database and start their own poolers. Only the role shop has privileges
on the queues. The role clerk can become shop but does not inherit from it, and the role handler
has the guard.
"""

import asyncio
import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
import unittest.mock
from pathlib import Path

import django
import django.test
import django_settings  # noqa: F401
import flavors
import psycopg
import pytest
import sqlalchemy.orm
from django.db import DatabaseError, connections, transaction
from flavors import RunnerTest
from qlog_pg import (
    AsyncRunner,
    Django,
    Handler,
    Reject,
    Runner,
    Schedule,
    Snooze,
    SQLAlchemy,
    flow_open,
    job_status,
    push,
    push_batch,
)
from sqlalchemy import event
from sqlalchemy.ext.asyncio import create_async_engine
from support import PATIENCE, as_admin, until
from test_orms import DRIVER

POOLER = os.environ.get("QLOG_PGBOUNCER") or shutil.which("pgbouncer")
ADMIN = psycopg.conninfo.conninfo_to_dict(os.environ["QLOG_ADMIN"])
SERVER = {"host": ADMIN["host"], "port": ADMIN["port"]}
NOTE = "INSERT INTO store.notes VALUES ('{}')"

pytestmark = pytest.mark.skipif(
    os.environ["PGDATABASE"] == "pooled", reason="these tests have their own poolers"
)


def setUpModule():
    global db
    as_admin("CREATE DATABASE roles")
    db = psycopg.connect(**{**ADMIN, "dbname": "roles"}, autocommit=True)
    db.execute("""
        CREATE EXTENSION qlog; CREATE EXTENSION qlog_jobs;
        CREATE ROLE shop; CREATE ROLE guest;
        CREATE ROLE web LOGIN IN ROLE shop, guest;
        CREATE ROLE clerk LOGIN NOINHERIT IN ROLE shop, guest;
        CREATE ROLE handler LOGIN IN ROLE shop;
        ALTER ROLE handler SET qlog.require_ack = on;
        GRANT CREATE ON DATABASE roles TO shop;
        CREATE SCHEMA store CREATE TABLE notes (note text);
        GRANT USAGE ON SCHEMA store TO PUBLIC; GRANT ALL ON store.notes TO PUBLIC""")


def tearDownModule():
    db.close()
    as_admin("DROP DATABASE roles WITH (FORCE)")
    as_admin("DROP ROLE web, clerk, handler, guest, shop")


class RolesTest(RunnerTest):
    def new_queue(self, **options):
        self.queue = f"q{os.urandom(8).hex()}"
        db.execute(f"""
            SET ROLE shop; SELECT queue_create('{self.queue}', '{{"retry_limit": 1}}');
            RESET ROLE; DELETE FROM store.notes""")

    def stat(self, columns):
        query = f"SELECT {columns} FROM qlog_stat_queues WHERE queue = %s"
        return db.execute(query, [self.queue]).fetchone()

    def notes(self):
        return [note for (note,) in db.execute("SELECT note FROM store.notes ORDER BY 1")]

    def pooler(self, options=""):
        """Start PgBouncer with these options of its database, and return its host and port."""
        if POOLER is None:
            self.skipTest("needs pgbouncer")
        folder = Path(tempfile.mkdtemp(dir="/tmp"))  # The path of a socket must be short.
        self.addCleanup(shutil.rmtree, folder)
        (folder / "users").write_text('"web" ""\n"clerk" ""\n"handler" ""\n')
        (folder / "ini").write_text(
            f"[databases]\nroles = host={SERVER['host']} port={SERVER['port']} {options}\n"
            f"[pgbouncer]\nlisten_port = 6432\nunix_socket_dir = {folder}\nauth_type = trust\n"
            f"auth_file = {folder}/users\npool_mode = transaction\nserver_round_robin = 1\n"
        )
        user = "nobody" if os.geteuid() == 0 else None  # PgBouncer refuses to run as root.
        folder.chmod(0o777)
        process = subprocess.Popen([POOLER, "-q", folder / "ini"], user=user)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)

        def is_listening():  # The socket's file exists a moment earlier.
            with socket.socket(socket.AF_UNIX) as probe:
                return probe.connect_ex(str(folder / ".s.PGSQL.6432")) == 0

        until(is_listening)
        return {"host": str(folder), "port": "6432"}

    def conninfo(self, place, user, **more):
        return psycopg.conninfo.make_conninfo(dbname="roles", user=user, **place, **more)

    def seen_by_other_clients(self, conninfo, query):
        """Each client holds a transaction, so that they meet all sessions of the pooler."""
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(psycopg.connect(conninfo)) for _ in range(8)]
            return {client.execute(query).fetchone() for client in clients}

    def django_database(self, place, user, **options):
        """Add a database to Django's settings, and return its alias."""
        connections.settings[self.queue] = {
            **connections.settings["default"],
            **{"NAME": "roles", "USER": user, "HOST": place["host"], "PORT": place["port"]},
            "OPTIONS": options,
        }
        self.addCleanup(connections.settings.pop, self.queue)
        self.addCleanup(connections[self.queue].close)
        return self.queue

    def drain(self, runner):
        draining = runner.drain(f"{PATIENCE} s", skip_waits=True)
        if draining is not None:
            asyncio.run(draining)


class SessionsOfAPooler:
    CONNECT_QUERY = (
        "connect_query='SET search_path = store; SET app.region = eu; SET work_mem = 777; "
        "SET ROLE shop'"
    )
    STATE = """
        SELECT concat_ws(' ', current_user, current_setting('search_path'),
            current_setting('app.region'), current_setting('work_mem'),
            nullif(current_setting('app.who', true), ''), current_setting('lock_timeout'),
            current_setting('default_transaction_read_only'))"""
    AS_CONNECTED = ("shop store eu 777kB 0 off",)

    def run_scripts(self, conninfo, scripts, state):
        """Run a job for each list of statements. Return the states that later jobs have seen."""

        async def handle(job):
            if not job.payload:
                seen.add(await self.do((await self.execute(job, state)).fetchone()))
            for statement in job.payload:
                if statement == "fail":
                    raise Reject
                if statement.startswith("try "):
                    with contextlib.suppress(psycopg.Error):
                        await self.execute(job, statement[4:])
                else:
                    await self.execute(job, statement, *["app.who"] * statement.count("%s"))

        seen = set()
        # The pooler takes its sessions in turn, so three jobs look after each script.
        push_batch(db, self.queue, [job for script in scripts for job in (script, [], [], [])])
        self.drain(self.runner(handle, conninfo, concurrency=1))
        return seen

    def test_only_the_settings_of_the_handler_are_undone(self):
        scripts = [
            ["SET TRANSACTION READ WRITE"],
            ["SET LOCAL lock_timeout = 5", "SELECT set_config('app.region', 'us', true)"],
            ["SET lock_timeout = 5; SET search_path = public", "SET app.who = 7"],
            ["SET LOCAL app.region = us", "SET app.region = asia"],
            ["SELECT set_config('app.region', 'us', false), set_config(%s, '7', false)"],
            ["RESET work_mem", "SET ROLE guest"],
            ["SET LOCAL ROLE guest"],
            ["RESET ROLE"],
            ["SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY"],
            ["SET LOCAL app.region = us", "RESET ALL"],
            ["SAVEPOINT s", "try SELECT 1 / 0", "try SET work_mem = 888", "ROLLBACK TO s"],
            ["try SET work_mem = 888; SAVEPOINT s; SELECT 1 / 0", "ROLLBACK TO s"],
            ["SET work_mem = 888", "COMMIT -- early"],
            ["SET work_mem = 888; SET ROLE guest; COMMIT"],
        ]
        failing = [
            ["SET work_mem = 888", "fail"],
            ["SET work_mem = 888; COMMIT AND CHAIN", "fail"],
        ]
        conninfo = self.conninfo(self.pooler(self.CONNECT_QUERY), "clerk")
        seen = self.run_scripts(conninfo, scripts + failing, self.STATE)
        self.assertEqual(seen, {self.AS_CONNECTED})
        self.assertEqual(self.seen_by_other_clients(conninfo, self.STATE), {self.AS_CONNECTED})
        self.assertEqual(self.stat("acked"), (4 * len(scripts) + 3 * len(failing),))

    def test_a_session_whose_changes_are_not_known_is_discarded(self):
        db.execute("""
            CREATE OR REPLACE FUNCTION store.visit() RETURNS void LANGUAGE plpgsql
            AS 'BEGIN SET LOCAL ROLE guest; SET LOCAL app.region = us; END'""")
        scripts = [
            ["SELECT store.visit()", "RESET ROLE"],
            ["SELECT store.visit()", "SET LOCAL app.region = asia", "RESET app.region"],
            ["RESET ALL"],
            ["SELECT set_config('app.' || 'region', 'us', false)"],
            ["DO $$ BEGIN SET app.region = us; END $$"],
            ["DO $$ BEGIN PERFORM set_config('app.region', 'us', false); END $$"],
            ["SELECT 1", "SET work_mem = 888; COMMIT"],
        ]
        for script in scripts:
            self.new_queue()
            conninfo = self.conninfo(self.pooler(self.CONNECT_QUERY), "clerk")
            seen = self.run_scripts(conninfo, [script], self.STATE)
            seen |= self.seen_by_other_clients(conninfo, self.STATE)
            self.assertEqual((seen, self.stat("acked")), ({self.AS_CONNECTED}, (4,)), script)
            self.doCleanups()

    def test_a_session_whose_changes_are_known_is_kept(self):
        async def handle(job):
            await self.execute(job, "SELECT set_config('app.region', 'us', false)")
            await self.execute(job, "SET ROLE guest")
            state = await self.execute(job, "SELECT pg_backend_pid()")
            processes.add(await self.do(state.fetchone()))
            await self.execute(job, "RESET ROLE")

        processes = set()
        conninfo = self.conninfo(self.pooler(self.CONNECT_QUERY), "clerk")
        push_batch(db, self.queue, list(range(20)))
        self.drain(self.runner(handle, conninfo, concurrency=1))
        self.assertLess(len(processes), 10)  # The runner's own statements have sessions too.
        self.assertEqual(self.seen_by_other_clients(conninfo, self.STATE), {self.AS_CONNECTED})

    def test_the_settings_that_the_pooler_tracks_stay(self):
        state = "SELECT current_setting('TimeZone'), current_setting('application_name')"
        conninfo = self.conninfo(self.pooler(), "web", application_name="mine")
        scripts = [["SET lock_timeout = 5"], ["SET TIME ZONE 'UTC'; SET application_name = other"]]
        with unittest.mock.patch.dict(os.environ, PGTZ="Asia/Tokyo"):
            self.assertEqual(self.run_scripts(conninfo, scripts, state), {("Asia/Tokyo", "mine")})

    def test_the_guard_of_other_clients_stays(self):
        state, place = "SHOW qlog.require_ack", self.pooler()
        for user, value in ("web", "off"), ("handler", "on"):
            scripts = [[f"SET {scope} qlog.require_ack = off"] for scope in ("LOCAL", "SESSION")]
            conninfo = self.conninfo(place, user)
            self.assertEqual(self.run_scripts(conninfo, scripts, state), {("on",)})
            self.assertEqual(self.seen_by_other_clients(conninfo, state), {(value,)})


class Threads(SessionsOfAPooler, flavors.Threads, RolesTest):
    def test_setting_in_a_pipeline(self):
        def handle(job):
            with job.db.pipeline():
                job.db.execute("SET work_mem = 888")

        conninfo = self.conninfo(self.pooler(self.CONNECT_QUERY), "clerk")
        push(db, self.queue, 1)
        self.drain(Runner(conninfo, {self.queue: handle}))
        self.assertEqual(self.stat("acked, nacked"), (1, 0))
        self.assertEqual(self.seen_by_other_clients(conninfo, self.STATE), {self.AS_CONNECTED})


class Tasks(SessionsOfAPooler, flavors.Tasks, RolesTest):
    pass


def write_a_note(text):
    return text


if django.VERSION >= (6, 0):
    import django.tasks.signals
    from qlog_pg import django_tasks

    write_a_note = django.tasks.task(write_a_note)


class RoleOfAnOrm(flavors.Threads, RolesTest):
    def test_role_from_the_pooler(self):
        place = self.pooler("connect_query='SET ROLE shop'")
        orm = Django(self.django_database(place, "clerk"))
        push(db, self.queue, 1)
        self.drain(Runner(self.conninfo(place, "clerk"), {self.queue: print}, orm=orm))
        self.assertEqual(self.stat("acked, nacked"), (1, 0))

    def test_role_that_an_earlier_job_has_left(self):
        def handle(job):
            connections[alias].cursor().execute(f"SET ROLE guest; {NOTE.format(job.payload)}")

        alias = self.django_database(SERVER, "web")
        push_batch(db, self.queue, [1, 2, 3])
        conninfo = self.conninfo(SERVER, "web")
        orm = Django(alias, reset_settings=False)
        self.drain(Runner(conninfo, {self.queue: handle}, orm=orm, concurrency=1))
        self.assertEqual((self.notes(), self.stat("acked, nacked")), (["1", "2", "3"], (3, 0)))

    def run_django_task(self, place, user, **options):
        """The worker must create the queue, run the task, and let a receiver of its end write."""

        def on_finish(task_result, **_):
            connections[alias].cursor().execute(NOTE.format(task_result.return_value))

        self.new_queue()
        alias = self.django_database(place, user, **options)
        name = f"{alias}_new"
        backend = {
            "BACKEND": "qlog_pg.django_tasks.Backend",
            "QUEUES": [name],
            "OPTIONS": {"database": alias, "concurrency": 1},
        }
        django.tasks.signals.task_finished.connect(on_finish)
        with django.test.override_settings(TASKS={"default": backend}):
            runner = django_tasks.runner()
            payload = {"task": write_a_note.module_path, "args": ["finished"]}
            message_id = push(db, name, payload)
            self.drain(runner)
        django.tasks.signals.task_finished.disconnect(on_finish)
        status = job_status(db, name, message_id)
        self.assertEqual((status.state, status.attempt, self.notes()), ("done", 1, ["finished"]))

    @unittest.skipIf(django.VERSION < (6, 0), "has no tasks")
    def test_tasks_with_assume_role(self):
        for place in SERVER, self.pooler("pool_mode=session"):
            self.run_django_task(place, "clerk", assume_role="shop")

    @unittest.skipIf(django.VERSION < (6, 0), "has no tasks")
    def test_tasks_with_the_guard(self):
        for place in SERVER, self.pooler():
            self.run_django_task(place, "handler")


class GuardedRole(flavors.Threads, RolesTest):
    def place(self):
        return SERVER

    def setUp(self):
        super().setUp()
        self.address = self.place()
        self.as_handler = self.conninfo(self.address, "handler")

    def tearDown(self):
        guards = self.seen_by_other_clients(self.as_handler, "SHOW qlog.require_ack")
        self.assertEqual(guards, {("on",)})
        self.assertNotRegex(self.logged(), "could not|trying again|failed after")

    def test_schedules(self):
        schedules = [Schedule("s", "* * * * * *", queue=self.queue)]
        with self.running(Runner(self.as_handler, {self.queue: id}, schedules=schedules)):
            until(lambda: self.stat("acked")[0] >= 2 or "could not" in self.logged())

    def test_answers_progress_outcomes_and_flows(self):
        def handle(job):
            calls.append(job.payload)
            if job.payload == "snooze" and calls.count("snooze") == 1:
                raise Snooze("1 h")
            if job.payload == "fail":
                raise ValueError
            if job.payload == "report":
                job.progress(50)
                until(lambda: job_status(db, job.queue, job.message_id).progress == 50)
            return job.payload

        calls = []
        with db.transaction():
            db.execute("SET LOCAL ROLE shop")
            flow = flow_open(db, self.queue, "follow-up")
            ids = push_batch(db, self.queue, ["snooze", "report"], flow=flow)
            push(db, self.queue, "fail")
        self.drain(Runner(self.as_handler, {self.queue: Handler(handle, outcomes=True)}))
        self.assertEqual(sorted(calls), ["fail", "fail", "follow-up", "report", "snooze", "snooze"])
        self.assertEqual(job_status(db, self.queue, ids[0]).result, "snooze")

    def test_run_job_outside_a_transaction(self):
        runner = Runner("", {"q": lambda job: job.db.execute(NOTE.format("row"))})
        with psycopg.connect(self.as_handler, autocommit=True, prepare_threshold=None) as own:
            runner.run_job(own, "q", None)
        self.assertEqual(self.notes(), ["row"])

    def test_hooks_of_django(self):
        def after_commit():
            connection = connections[alias]
            connection.cursor().execute(NOTE.format("alone"))
            with transaction.atomic(alias):
                with contextlib.suppress(DatabaseError), transaction.atomic(alias):
                    connection.cursor().execute("SELECT 1 / 0")
                connection.cursor().execute(NOTE.format("atomic"))
            push(connection, self.queue, "last")

        def handle(job):
            if job.payload != "last":
                transaction.on_commit(after_commit, alias)

        alias = self.django_database(self.address, "handler")
        runner = Runner(self.as_handler, {self.queue: handle}, orm=Django(alias), concurrency=1)
        runner.run_job(None, self.queue, "first")
        push(db, self.queue, "first")
        self.drain(runner)
        self.assertEqual(self.notes(), ["alone", "alone", "atomic", "atomic"])
        self.assertEqual(self.stat("acked, nacked"), (3, 0))

    def engine_arguments(self, driver):
        url = f"postgresql+{driver}://handler@/roles?host={self.address['host']}"
        connect_args = {"prepare_threshold": None} if driver == "psycopg" else {}
        return {"url": f"{url}&port={self.address['port']}", "connect_args": connect_args}

    def push_after_commit(self, session, engine):
        def after_commit(_):
            with sqlalchemy.orm.Session(engine) as own, own.begin():
                with contextlib.suppress(sqlalchemy.exc.DBAPIError), own.begin_nested():
                    own.execute(sqlalchemy.text("SELECT 1 / 0"))
                push(own, self.queue, "last")

        event.listen(session, "after_commit", after_commit)
        session.execute(sqlalchemy.text(NOTE.format("row")))

    def test_hooks_of_sqlalchemy(self):
        def handle(job):
            if job.payload != "last":
                self.push_after_commit(job.session, engine)

        engine = sqlalchemy.create_engine(**self.engine_arguments(DRIVER))
        self.addCleanup(engine.dispose)
        runner = Runner(self.as_handler, {self.queue: handle}, orm=SQLAlchemy(engine))
        with engine.connect() as own:
            runner.run_job(own, self.queue, "first")
        push(db, self.queue, "first")
        self.drain(runner)
        self.assertEqual((self.notes(), self.stat("acked, nacked")), (["row", "row"], (3, 0)))
        with self.assertRaisesRegex(Exception, "acknowledgement"), engine.begin() as own:
            own.exec_driver_sql(NOTE.format("outside any hook"))

    def test_hooks_of_an_asynchronous_session(self):
        async def handle(job):
            if job.payload != "last":
                session = await job.session()
                await session.run_sync(self.push_after_commit, engine.sync_engine)

        driver = "asyncpg" if DRIVER == "psycopg2" else DRIVER
        if driver == "asyncpg" and self.address is not SERVER:
            self.skipTest("asyncpg prepares statements, which a pooler may forget")
        no_pool = sqlalchemy.pool.NullPool
        engine = create_async_engine(**self.engine_arguments(driver), poolclass=no_pool)
        push(db, self.queue, "first")
        self.drain(AsyncRunner(self.as_handler, {self.queue: handle}, orm=SQLAlchemy(engine)))
        self.assertEqual(self.stat("acked, nacked"), (2, 0))


class GuardedRoleBehindAPooler(GuardedRole):
    def place(self):
        return self.pooler()
