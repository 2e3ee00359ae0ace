"""In a smart shutdown, a runner's connections work on, while its handlers get no new ones."""

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import psycopg
from driver import PATIENCE, Case

SECONDS = float(os.environ.get("QLOG_SECONDS", 2))
SERVERS = json.loads(os.environ["QLOG_SERVERS"])  # the host and port of "own", "pooler" and "stopping"
JOBS = list(range(1, 21))


class SmartShutdown(Case):
    def setUp(self) -> None:
        super().setUp()
        self.new_queue(retry_delay="200 ms")

        # Let the pooler admit the new role.
        pooler = Path(SERVERS["pooler"]["host"])
        (pooler / "users").write_text(f'"{self.role}" ""\n')
        os.kill(int((pooler / "pid").read_text()), signal.SIGHUP)

    @contextlib.contextmanager
    def smart_shutdown(self) -> Iterator[None]:
        """Like an operator, end it with a fast shutdown, and start the server again."""
        [[data]] = self.sql("SHOW data_directory")
        pg_ctl = ["pg_ctl", "-s", "-D", data, "-l", f"{data}/restarted.log", "-t", str(PATIENCE)]
        subprocess.run([*pg_ctl, "stop", "-m", "smart", "--no-wait"], check=True)
        try:
            self.until(lambda: subprocess.run(["pg_isready", "-q"], check=False).returncode)
            yield
        finally:
            subprocess.run([*pg_ctl, "restart", "-m", "fast"], check=True)
            self.db = self.enterContext(psycopg.connect(autocommit=True, cursor_factory=psycopg.ClientCursor))
            self.sql(f"SET search_path = {self.role}, public")

    def check_all_jobs_get_done(self, runner: str, handlers: str) -> None:
        variables = {"PGHOST": SERVERS[runner]["host"], "PGPORT": str(SERVERS[runner]["port"])}
        with contextlib.ExitStack() as stack:
            with mock.patch.dict(os.environ, variables):
                stack.enter_context(self.agent())
            self.push([0], ["sleep", 0.1])
            self.until(self.is_empty)
            with self.smart_shutdown():
                self.push(JOBS, ["connect", SERVERS[handlers]])
                self.until(lambda: self.seen("call", n=1))
                time.sleep(SECONDS)
            self.until(self.is_empty)
        self.assertEqual((sorted(set(self.done())), self.stat("dead")), (JOBS, (0,)))

    def test_direct_connections_outlast_it(self) -> None:
        self.check_all_jobs_get_done(runner="own", handlers="own")

    def test_pooled_handlers_outlast_it(self) -> None:
        self.check_all_jobs_get_done(runner="own", handlers="pooler")

    def test_pooled_runner_and_handlers_outlast_it(self) -> None:
        self.check_all_jobs_get_done(runner="pooler", handlers="pooler")

    def test_direct_connections_to_another_server_pause_nothing(self) -> None:
        self.sql("SELECT queue_set(%s, 'retry_limit', '2')", self.queue)
        self.push([1], ["connect", SERVERS["stopping"]])
        with self.agent():
            self.assertIn("shutting down", self.dead(1)[1])
            self.push([2], ["connect", SERVERS["own"]])
            self.until(self.is_empty)
        self.assertEqual(self.done(), [2])
