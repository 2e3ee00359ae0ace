"""Conflicts. The database needs qlog_jobs."""

import json
import os
import subprocess

import psycopg
from driver import PATIENCE, PROGRAM, Case

LOCK = "LOCK busy IN SHARE MODE NOWAIT"


class Conflicts(Case):
    def hold_lock(self) -> psycopg.Connection:
        """Make the statement LOCK fail until the returned connection commits."""
        self.sql(f"CREATE TABLE busy (); GRANT ALL ON busy TO {self.role}")
        holder = self.enterContext(psycopg.connect())
        holder.execute(f"LOCK {self.role}.busy")
        return holder

    def await_calls(self, numbers: range, count: int) -> None:
        self.until(lambda: min(map(self.seen("call").count, numbers)) >= count)

    def test_backlog_outlasts_a_lock_and_a_full_or_paused_queue(self) -> None:
        holder, full = self.hold_lock(), self.new_queue(max_bytes=0)
        paused = self.new_queue()
        self.sql("SELECT queue_pause(%s, 'both')", paused)
        self.new_queue(retry_limit=0)
        self.push(range(5), "insert", ["sql", LOCK])
        self.push(range(5, 10), "insert", ["sql", f"SELECT queue_push('{full}', '0')"])
        self.push([10], ["step", LOCK], "insert")
        self.push([11], "insert", ["sql", f"SELECT queue_push('{paused}', '0')"])
        with self.agent(on_death=True):
            self.await_calls(range(12), 3)
            holder.commit()
            self.sql("SELECT queue_reset(%s, 'max_bytes'), queue_resume(%s)", full, paused)
            self.until(self.is_empty)
        self.assertEqual(self.done(), list(range(12)))
        self.assertEqual(self.seen("death") + self.seen("log", "text", level="error"), [])

    def test_pushes_to_a_full_queue_leave_no_dead_letter(self) -> None:
        def hurry() -> bool:
            self.sql("UPDATE qlog_messages SET visible_at = now() WHERE queue = ANY (%s) AND state = 'retrying'", list(handlers))
            return min(len(self.seen("call", queue=queue)) for queue in handlers) > 30

        full = self.new_queue(max_bytes=0)
        push = f"queue_push('{full}', '0')"
        self.sql(f"""SET ROLE {self.role}; CREATE TABLE late ();
                     CREATE FUNCTION push() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM {push}; RETURN NULL; END $$;
                     CREATE CONSTRAINT TRIGGER late AFTER INSERT ON late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION push();
                     RESET ROLE""")
        at_once, at_commit = f"SELECT {push}", "INSERT INTO late DEFAULT VALUES"
        ways = [({}, "sql"), ({"batch": 4}, "sql"), ({}, "step")]
        handlers = {self.new_queue(retry_limit=0): handler for handler, _ in ways}
        for queue, (_, step) in zip(handlers, ways):
            self.push(range(5), [step, at_once], "insert", queue=queue)
            self.push(range(5, 10), [step, at_commit], "insert", queue=queue)
        with self.agent(handlers, on_death=True):
            self.until(lambda: self.seen("death") or hurry())
            self.assertEqual(self.seen("death"), [])
            self.sql("SELECT queue_reset(%s, 'max_bytes')", full)
            self.until(lambda: hurry() and len(self.done()) == 30)
        self.assertEqual((self.done(), set(self.seen("call", "attempt"))), (sorted([*range(10)] * 3), {1}))

    def test_batch_keeps_its_order(self) -> None:
        holder = self.hold_lock()
        self.new_queue(retry_limit=0, ordered=True)
        self.push(range(3), "insert")
        self.push([3], ["sql", LOCK], "insert")
        self.push(range(4, 8), "insert")
        with self.agent({self.queue: {"batch": 8}}):
            self.await_calls(range(3, 4), 3)
            self.assertEqual(self.done(), [0, 1, 2])
            holder.commit()
            self.until(self.is_empty)
        self.assertEqual(self.done(), list(range(8)))

    def test_cancel_of_delayed_messages_leaves_a_waiting_job(self) -> None:
        self.new_queue(retry_limit=-1)
        self.sql("SELECT queue_push(%s, '0', delay => '1 day')", self.queue)
        self.push(range(5), ["fail", "40001"])
        retrying = "SELECT 1 FROM qlog_messages WHERE queue = %s AND state = 'retrying' AND last_error ~ 'it failed'"
        with self.agent():
            self.until(lambda: len(self.sql(retrying, self.queue)) == 5)
            self.assertEqual(self.sql("SELECT queue_cancel_delayed(%s)", self.queue), [(1,)])
        self.assertEqual(self.stat("depth"), (5,))

    def test_hopeless_job_dies_once(self) -> None:
        self.new_queue(retry_limit=1)
        self.push([1], ["fail", "55P03"])
        self.work_off(drain=True, on_death=True)
        self.assertEqual(self.seen("call", "attempt"), [1] * 17 + [2])
        self.assertIn("it failed", self.dead(1)[1])
        self.assertEqual(self.seen("death", "text"), ["it failed"])
        self.assertEqual(len(self.seen("log", "text", level="error")), 1)

    def test_other_errors_keep_the_backoff_of_the_runner(self) -> None:
        self.sql("SELECT queue_reset(%s, 'retry_delay')", self.queue)
        self.push([1], ["fail", None])
        self.push([2], ["fail", "404"])
        self.push([3], ["sql", "DO $$ BEGIN RAISE 'exceeds temp_file_limit' USING ERRCODE = '53400'; END $$"])
        waiting = """SELECT attempt FROM qlog_messages
                     WHERE queue = %s AND state = 'retrying' AND visible_at > now() + '30 min'"""
        with self.agent(retry_delay="1 h"):
            self.until(lambda: self.sql(waiting, self.queue) == [(1,)] * 3)
        self.assertEqual(sorted(self.seen("call")), [1, 2, 3])

    def test_refusals_at_the_start(self) -> None:
        def error_of(**options: object) -> str:
            config = json.dumps({"options": options, "queues": {self.queue: {}}, "drain": False})
            environment = {**os.environ, "PGUSER": self.role}
            ended = subprocess.run(
                [*PROGRAM, config], env=environment, capture_output=True, text=True, timeout=PATIENCE, check=False
            )
            self.assertEqual(ended.returncode, 1)
            return ended.stderr

        self.push([1])
        self.assertRegex(error_of(server_conflicts=False), "(?i)(unknown|has no) option '?server_?conflicts")
        self.sql("REVOKE EXECUTE ON FUNCTION queue_fail FROM PUBLIC")
        self.addCleanup(self.sql, "GRANT EXECUTE ON FUNCTION queue_fail TO PUBLIC")
        self.assertIn("permission denied for function queue_fail", error_of())
        self.assertEqual(self.stat("popped"), (0,))
