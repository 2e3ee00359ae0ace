"""Gives each case a role, a queue, a table and its agents. It needs a superuser, and qlog in the schema public."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import uuid
from pathlib import Path

import psycopg

HERE = Path(__file__).parent
AGENT = os.environ["QLOG_AGENT"]
PROGRAM = ["node", f"{HERE}/agent.js"] if AGENT == "node" else [sys.executable, f"{HERE}/agent.py"]
PATIENCE = int(os.environ["PG_TEST_TIMEOUT_DEFAULT"])


class Case(unittest.TestCase):
    def setUp(self):
        self.db = self.enterContext(psycopg.connect(autocommit=True, cursor_factory=psycopg.ClientCursor))
        self.gate = self.enterContext(tempfile.TemporaryDirectory()) + "/gate"
        self.role, self.events = f"r{uuid.uuid4().hex}", []
        self.sql(f"""CREATE ROLE {self.role} LOGIN; GRANT CREATE ON DATABASE {self.db.info.dbname} TO {self.role};
                     CREATE SCHEMA AUTHORIZATION {self.role} CREATE TABLE done (n int); SET search_path = {self.role}, public""")
        self.new_queue()

    def sql(self, statement, *values):
        cursor = self.db.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else []

    def new_queue(self, **options):
        self.queue = f"q{uuid.uuid4().hex}"
        self.sql(f"SET ROLE {self.role}; SELECT queue_create(%s, %s); RESET ROLE; DELETE FROM done",
                 self.queue, json.dumps({"lease": "1 h", "retry_delay": "0", **options}))
        self.events.clear()
        Path(self.gate).unlink(missing_ok=True)
        return self.queue

    def push(self, numbers, *steps, queue=None, key=None):
        """Push a job for each number. A step is a word or a list."""
        steps = [[step] if isinstance(step, str) else step for step in steps]
        payloads = [json.dumps({"n": n, "steps": steps}) for n in numbers]
        self.sql("SELECT queue_push_batch(%s, %s::text[], %s::text[])", queue or self.queue, payloads, key and [key] * len(payloads))

    def open_gate(self):
        Path(self.gate).touch()

    def until(self, condition):
        end = time.monotonic() + PATIENCE
        while not condition():
            self.assertLess(time.monotonic(), end, f"gave up waiting; the last events: {self.events[-12:]}")
            time.sleep(0.05)

    def seen(self, event, key="n", **wanted):
        return [each[key] for each in list(self.events) if each["event"] == event and wanted.items() <= each.items()]

    def stat(self, columns):
        return self.sql(f"SELECT {columns} FROM qlog_stat_queues WHERE queue = %s", self.queue)[0]

    def is_empty(self):
        return not self.sql("SELECT 1 FROM qlog_messages WHERE queue = %s AND state <> 'dead' LIMIT 1", self.queue)

    def done(self):
        return [n for n, in self.sql("SELECT n FROM done ORDER BY n")]

    def dead(self, count):
        """Wait for so many dead letters, and return their reasons by number."""
        self.until(lambda: self.stat("dead")[0] >= count)
        return dict(self.sql("SELECT payload->'n', reason FROM qlog_dead_letters WHERE queue = %s", self.queue))

    @contextlib.contextmanager
    def agent(self, queues=None, drain=False, user=None, may_die=False, drain_timeout="30 s", **options):
        def read():
            for line in process.stdout:
                self.events.append(json.loads(line))

        config = {"options": options, "queues": queues or {self.queue: {}}, "drain": drain, "drain_timeout": drain_timeout}
        with subprocess.Popen([*PROGRAM, json.dumps(config)], stdout=subprocess.PIPE, env={**os.environ, "PGUSER": user or self.role}) as process:
            reader = threading.Thread(target=read)
            reader.start()
            try:
                yield process
                if not drain:
                    process.terminate()
                self.assertTrue(process.wait(PATIENCE) == 0 or may_die, process.returncode)
            finally:
                process.kill()
                reader.join()

    def work_off(self, queues=None, **options):
        with self.agent(queues, **options):
            self.until(self.is_empty)

    def at_some_pace(self, attempt):
        """A busy machine can miss a short lease or limit. So a case that has one is repeated with longer times."""
        for pace in 1, 4:
            with contextlib.suppress(AssertionError):
                return attempt(pace)
            print(f"# {self.id()} is repeated more slowly", flush=True)
        attempt(12)
