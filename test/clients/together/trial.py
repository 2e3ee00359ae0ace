"""Runs one case in a new database, and collects what has happened. A planted fault makes it do something else than planned."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import quote

import psycopg

from plan import BATCH, HELD_TENANT, RUNNERS, SLOTS, SNOOZE
from service import Service

PATIENCE = int(os.environ.get("PG_TEST_TIMEOUT_DEFAULT", "180"))
HERE = Path(__file__).parent

# A batch holds all its keys, so these may be more than were planned.
HELD_KEYS = """SELECT DISTINCT queue, partition FROM qlog_messages
               WHERE queue = ANY (%(used)s) AND state IN ('paused', 'retrying') AND visible_at > now() + '30 min'"""
UNFINISHED = "SELECT count(*) FROM qlog_messages WHERE queue = ANY (%(used)s) AND state <> 'dead'"


def wait_until(condition, what):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"gave up waiting for {what}")
        time.sleep(0.02)


class Trial:
    def __init__(self, plan, database, fault=None):
        self.plan, self.case, self.database, self.fault = plan, plan.case, database, fault
        self.workers = []
        self.killed_at = self.recovered_at = self.resumed_at = None
        self.held_keys = []
        self.used = {"used": sorted({job.queue for job in plan.jobs})}

    def run(self):
        with psycopg.connect(autocommit=True) as admin:
            admin.execute(f"CREATE DATABASE {self.database}")
        self.db = psycopg.connect(dbname=self.database, autocommit=True)
        self.service = Service(self.plan)
        try:
            self._prepare()
            self._work()
            self._collect()
        finally:
            self._stop_workers(signal.SIGKILL)
            self.service.close()
            self.db.close()
        with psycopg.connect(autocommit=True) as admin:
            admin.execute(f"DROP DATABASE {self.database} (FORCE)")
        return self

    def _value(self, query, *values):
        return self.db.execute(query, values or None).fetchone()[0]

    def _prepare(self):
        options = self.plan.options()
        if self.fault == "no limits":
            options = {name: value for name, value in options.items() if not name.startswith(("concurrency", "rate", "partition_rate"))}
        if self.fault == "no order":
            options["partition_concurrency"] = 100
        self.db.execute("CREATE EXTENSION qlog_jobs CASCADE; CREATE TABLE noted (turn serial, id int, what text)")
        self.db.execute("SELECT queue_create(name, %s::jsonb) FROM unnest(%s::text[]) AS name", [json.dumps(options), self.plan.queues])
        self.db.execute("SELECT queue_pause(name, 'pop') FROM unnest(%s::text[]) AS name", [self.plan.busy])

    def _push(self, jobs):
        for job in jobs:
            key = job.tenant if self.plan.has_keys and self.fault != "no keys" else None
            delay = 0 if self.fault == "no delays" else job.delay
            job.pushed_at = time.time()
            for _ in range({"lost job": 0, "doubled job": 2}.get(self.fault, 1) if job.id == 7 else 1):
                self.db.execute(
                    """SELECT queue_push(%s::text, to_json(%s::int), partition => %s::text, dedup_id => %s::text,
                                         delay => %s::interval, on_duplicate => %s::text)""",
                    [job.queue, job.id, key, job.dedup_id, f"{delay} s" if delay else None, "replace" if job.dedup_id else None])

    def _handler(self, number, queue):
        shape = self.plan.shape(queue)
        options = {"atomic": self.case["atomic"]}
        if shape == "batch":
            options["batch"] = BATCH
        if number % 10 == 1 and queue not in self.plan.busy:
            options["concurrency"] = 1
        return queue, shape, options

    def _start_workers(self):
        host, port = (os.environ[name] for name in (("POOLER_HOST", "POOLER_PORT") if self.case["pooler"] else ("PGHOST", "PGPORT")))
        settings = {
            "server": f"postgresql:///{self.database}?host={quote(host, safe='')}&port={port}",
            "url": self.service.url,
            "handlers": [self._handler(number, queue) for number, queue in enumerate(self.plan.queues)],
            "slots": SLOTS,
            "fair": self.case["fair"],
            "snooze": f"{SNOOZE} s",
            "refusal": "snooze" if self.fault == "no back-off" else self.case["refusal"],
            "onlyPartition": self.plan.pauses_keys,
            "mixesKeys": self.case["batches"],
        }
        program = [sys.executable, HERE / "worker.py"] if self.case["language"] == "python" else ["node", HERE / "worker.mjs"]
        with open(os.environ["WORKER_LOG"], "a") as log:
            self.workers = [subprocess.Popen([*program, json.dumps(settings)], stdout=log, stderr=log) for _ in range(RUNNERS)]

    def _stop_workers(self, how):
        for worker in self.workers:
            worker.send_signal(how)
        self.exit_codes = [worker.wait(PATIENCE) for worker in self.workers]

    def _await(self, condition, what):
        def holds():
            if any(worker.poll() is not None for worker in self.workers):
                raise RuntimeError(f"a runner has ended before {what}")
            return condition()

        wait_until(holds, what)

    def _kill_workers(self):
        self._stop_workers(signal.SIGKILL)
        wait_until(self.service.is_idle, "the end of their calls")

        # A wait that they have left behind may still pop. Then their leases run out, but sooner than by themselves.
        others = "FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
        self.db.execute(f"SELECT pg_terminate_backend(pid, 60000) {others}")
        self.db.execute("SELECT queue_renew(lease_id, '1 s') FROM qlog_leases")
        self._start_workers()

    def _kill_server(self):
        """The death of a backend makes the server restart all its processes."""
        started = self._value("SELECT backend_start FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
        os.kill(self.db.info.backend_pid, signal.SIGKILL)

        def is_back():
            self.db.close()
            try:
                self.db = psycopg.connect(dbname=self.database, autocommit=True)
                self.db.execute("SELECT FROM qlog_queues")
                return self._value("SELECT max(backend_start) > %s FROM pg_stat_activity WHERE backend_type = 'checkpointer'", started)
            except psycopg.OperationalError:
                return False

        wait_until(is_back, "the restart")

    def _await_holds(self):
        """The later jobs of these keys are then pushed too late for any pop that was under way."""
        planned = {(queue, HELD_TENANT) for queue in self.plan.busy}
        self._await(lambda: planned <= set(self.db.execute(HELD_KEYS, self.used)), "the holds")
        self._push(job for job in self.plan.jobs if job.role == "held")
        self.service.may_go_down = True
        if self.fault == "short hold":
            self._resume_keys()

    def _is_only_held_work_left(self):
        others = f"{UNFINISHED} AND (queue, partition) NOT IN ({HELD_KEYS})"
        return self.db.execute(others, self.used).fetchone() == (0,)

    def _await_share(self, share, what):
        self._await(lambda: self.service.share_served() > share or (self.plan.hold != "none" and self._is_only_held_work_left()), what)

    def _resume_keys(self):
        self.held_keys = self.db.execute(HELD_KEYS, self.used).fetchall()
        self.service.holding = None
        self.resumed_at = time.time()
        for key in self.held_keys:
            self.db.execute("SELECT queue_resume(%s::text, partition => %s::text)", key)

    def _work(self):
        plan = self.plan
        self._start_workers()
        waiters = "SELECT min(waiters) FROM qlog_stat_consumer_groups WHERE queue = ANY (%s)"
        self._await(lambda: self._value(waiters, plan.busy) >= RUNNERS, "their first wait")
        self._push(job for job in plan.jobs if job.queue in plan.busy and job.role not in ("late", "held"))
        if plan.hold == "operator":
            self.db.execute("SELECT queue_pause(name, partition => %s::text) FROM unnest(%s::text[]) AS name", [HELD_TENANT, plan.busy])

        self.began = time.time()
        self.db.execute("SELECT queue_resume(name) FROM unnest(%s::text[]) AS name", [plan.busy])
        if plan.hold != "none":
            self._await_holds()
        self._await_share(0.15, "the first jobs")
        self._push(job for job in plan.jobs if job.queue not in plan.busy or job.role == "late")
        if self.case["kill"] != "none":
            self._await_share(0.3, "more jobs")
            self.killed_at = time.time()
            self._kill_workers() if self.case["kill"] == "workers" else self._kill_server()
            self.recovered_at = time.time()

        if plan.hold != "none":
            self._await(self._is_only_held_work_left, "the end of the other keys' jobs")
            self._resume_keys()
        self._await(lambda: self.db.execute(UNFINISHED, self.used).fetchone() == (0,), "the end of all jobs")
        self._stop_workers(signal.SIGTERM)

    def _collect(self):
        wait_until(self.service.is_idle, "the end of the calls")
        self.calls = self.service.calls
        self.noted = self.db.execute("SELECT id, what FROM noted ORDER BY turn").fetchall()
        self.dead = self.db.execute("SELECT payload::text, reason FROM qlog_dead_letters").fetchall()
