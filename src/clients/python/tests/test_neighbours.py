"""What a runner does to the other clients of its pooler and its server."""

import contextlib
import os
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

import libraries
import psycopg
from qlog_pg.db import job_db
from support import sql, until


@contextlib.contextmanager
def behind_pooler(mode="transaction", sessions=1):
    """Lead all new connections to a PgBouncer. In transaction mode, it never resets a session."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        host, port = os.environ["PGHOST"], os.environ["PGPORT"]
        lines = [
            "[databases]",
            f"* = host={host} port={port}",
            "[pgbouncer]",
            f"listen_port = {port}",
            f"unix_socket_dir = {folder}",
            "auth_type = trust",
            f"auth_file = {folder}/users",
            f"pool_mode = {mode}",
            f"default_pool_size = {sessions}",
            "user = postgres" if os.getuid() == 0 else "",  # It refuses to run as root.
        ]
        Path(folder).chmod(0o777)
        Path(folder, "users").write_text('"app" ""\n')
        Path(folder, "ini").write_text("\n".join(lines))
        with subprocess.Popen(["pgbouncer", "-q", f"{folder}/ini"]) as pooler:
            try:
                until(Path(folder, f".s.PGSQL.{port}").exists)
                with mock.patch.dict(os.environ, PGHOST=folder):
                    yield
            finally:
                pooler.kill()


@libraries.direct_only
class Each:
    def set_in_two_jobs(self, **runner):
        """Return what another client of the pooler finds afterwards."""

        async def handle(job):
            await self.value(job, "SELECT set_config('lock_timeout', '0', true)")
            await self.write(job, job.payload)
            await self.settle(job)
            await self.value(job, "SET work_mem = 777")

        self.new_queue(retry_limit=0)
        self.push(1, 2)
        with behind_pooler():
            self.work_off(self.handled_by(handle, atomic=False, runner=runner))
            with psycopg.connect() as other:
                return other.execute("SHOW work_mem").fetchone()[0]

    def test_behind_a_pooler_only_what_outlasts_a_transaction_is_refused(self):
        assert (self.set_in_two_jobs(), self.done()) == ("4MB", [1, 2])
        assert "use SET LOCAL" in self.dead(2)["1"]

    def test_without_refuse_set_the_session_of_a_set_is_discarded(self):
        assert (self.set_in_two_jobs(refuse_set=False), self.stat("acked")) == ("4MB", (2,))


class OnJobDb(Each):
    def test_a_full_pooler_is_named_as_the_cause_of_a_late_renewal(self):
        async def handle(job):
            await self.write(job, 1)
            await self.block()

        self.new_queue(lease="2 s", retry_limit=-1)
        self.push(1)
        with behind_pooler(), self.running(self.handled_by(handle)):
            until(lambda: "make the pooler's pool larger" in self.logged())
            self.go.set()

    def test_a_job_does_not_get_the_error_of_the_reset_before_it(self):
        self.new_queue(retry_limit=0)
        self.push(1, 2, 3)
        with mock.patch.object(job_db, "_RESET_SESSION", ["SELECT 1 / 0"]):
            self.work_off(self.handled_by(lambda job: self.write(job, job.payload), atomic=False))
        assert (self.done(), self.stat("acked")) == ([1, 2, 3], (3,))


class TestDb(OnJobDb, libraries.Db):
    def test_a_busy_connection_reports_its_statistics(self):
        async def handle(job):
            await self.write(job, 1)
            await self.value(job, "SELECT pg_stat_force_next_flush()")
            unreported.append(await self.value(job, inserts))

        # Each COMMIT could begin the next transaction, but the time for a rest has always come.
        inserts = "SELECT n_tup_ins FROM pg_stat_xact_user_tables WHERE relname = 'done'"
        unreported = []
        self.push(1, 2, 3)
        with mock.patch.object(job_db, "_SECONDS_BETWEEN_RESTS", 0):
            with mock.patch.object(job_db.JobDbTransaction, "_may_begin_ahead", lambda _: True):
                self.work_off(self.handled_by(handle))
        assert (unreported, sql("SELECT count(*) FROM done")) == ([1, 1, 1], [(3,)])


class TestAsyncDb(OnJobDb, libraries.AsyncDb):
    pass


class TestDjango(Each, libraries.Dj):
    pass


class TestSession(Each, libraries.Session):
    pass
