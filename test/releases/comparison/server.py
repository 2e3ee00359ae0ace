"""The private servers of one side. Each case has its own, so that the WAL is that of the case alone."""

import contextlib
import shutil
import subprocess
from pathlib import Path

import psycopg

SETTINGS = """
shared_preload_libraries = 'qlog'
listen_addresses = ''
search_path = 'public, qlog'
shared_buffers = 16MB
max_connections = 30
fsync = off
qlog.disk_high_pct = 100
qlog.disk_reserve = 1MB
qlog.state_memory = 64MB
qlog.index_memory = 8MB
qlog.dedup_memory = 4MB

# These would add WAL that does not depend on qlog.
autovacuum = off
full_page_writes = off
checkpoint_timeout = 1h
"""

# An ordinary role owns the database and does all the work. A sequence counts the calls, because it ignores rollbacks.
APPLICATION = """
CREATE ROLE app LOGIN;
ALTER DATABASE postgres OWNER TO app;
CREATE EXTENSION qlog_own_schema CASCADE;
CREATE EXTENSION qlog_jobs SCHEMA qlog;
SET ROLE app;
CREATE SCHEMA app;
CREATE UNLOGGED SEQUENCE app.calls;
CREATE TABLE app.done (n int);
"""


class Side:
    """One of the two builds, in a directory that run.sh has filled."""

    def __init__(self, name, directory):
        self.name = name
        self.directory = Path(directory)
        self.template = self.directory / "template"

    def make_template(self):
        self._run("initdb", "-D", self.template, "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--locale=C.UTF-8", "--wal-segsize=4")
        self._configure(self.template, [SETTINGS])
        with self._running(self.template), connect(self.template, "postgres") as db:
            db.execute(APPLICATION)

    @contextlib.contextmanager
    def server(self, name, settings, keep):
        """Run a copy of the template, and yield its directory, which also has its socket."""
        data = self.directory / name
        shutil.copytree(self.template, data)
        self._configure(data, settings)
        with self._running(data):
            yield data
        if not keep:
            shutil.rmtree(data)

    def copy_database(self, data, target, options):
        """Dump the database of a running server with its messages, and restore it into a new one."""
        server = ("-h", data, "-U", "postgres")
        with connect(data, "postgres") as db:
            needs_foreign_tables = db.execute("SELECT to_regclass('qlog.qlog_dumped_messages') IS NULL").fetchone()[0]
        route = ["--include-foreign-data=queue_copy"] if needs_foreign_tables else []
        self._run("pg_dump", *server, "-Fc", *route, "-f", data / "dump", *options, "postgres")
        self._run("createdb", *server, target)
        self._run("pg_restore", *server, "-d", target, data / "dump")

    @contextlib.contextmanager
    def _running(self, data):
        log = Path(f"{data}.log")
        try:
            self._run("pg_ctl", "start", "-D", data, "-l", log, "-w", "-t", "180")
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{log.read_text()[-1000:]}") from None
        try:
            yield
        finally:
            self._run("pg_ctl", "stop", "-D", data, "-m", "fast", "-w", "-t", "180")
        # A server restarts after a crash, so the figures alone might not show one.
        for line in log.read_text(errors="replace").splitlines():
            if line.startswith("TRAP: ") or "was terminated by signal" in line:
                raise RuntimeError(f"the server has crashed: {line}")

    def _configure(self, data, lines):
        with open(data / "postgresql.conf", "a") as file:
            print(*lines, f"unix_socket_directories = '{data}'", sep="\n", file=file)

    def _run(self, program, *arguments):
        result = subprocess.run([self.directory / "bin" / program, *arguments], capture_output=True, text=True)
        if result.returncode:
            raise RuntimeError(f"{program} has failed: {result.stderr}")


def connect(data, user, database="postgres"):
    return psycopg.connect(host=str(data), user=user, dbname=database, autocommit=True, options="-c statement_timeout=2min")
