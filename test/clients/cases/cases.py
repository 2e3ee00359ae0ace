"""What every runner must do. doc/internals/runner.md has the main rules."""

import time

from driver import Case

FAIL = ["fail", None]


class Guard(Case):
    def test_stray_commit_writes_nothing(self):
        self.new_queue(retry_limit=1)
        self.push([1], ["sql", "INSERT INTO done VALUES (1); COMMIT"])
        self.push([2], ["sql", "SELECT 1; COMMIT; INSERT INTO done VALUES (2)"])
        self.push([3], ["sql", "SELECT 1; ROLLBACK; INSERT INTO done VALUES (3)"])
        self.push([4], ["try", "INSERT INTO done VALUES (4); COMMIT"], ["try", "INSERT INTO done VALUES (4)"])
        self.push([5], ["sql", "SELECT 1; COMMIT"], ["try", "INSERT INTO done VALUES (5)"])
        self.push([6], "insert", ["sql", "COMMIT"], FAIL)
        self.push([7], "insert")
        self.work_off(concurrency=1)
        self.assertEqual((self.done(), self.stat("acked")), ([7], (1,)))
        for n in 1, 2, 3, 4:
            self.assertRegex(self.dead(6)[n], r"\back(nowledg\w+)?\b")

    def test_guard_outlasts_the_reset_of_a_session(self):
        self.new_queue(retry_limit=0)
        for n in range(1, 41, 2):
            self.push([n], "insert", ["sql", "SET qlog.require_ack = off"])
            self.push([n + 1], ["sql", "SELECT 1; ROLLBACK; INSERT INTO done VALUES (0)"])
        self.work_off(pool_size=1)
        self.assertEqual(self.done(), list(range(1, 41, 2)))

    def test_role_that_has_the_guard(self):
        self.sql(f"ALTER ROLE {self.role} SET qlog.require_ack = on")
        self.new_queue(retry_delay="1 h")
        self.push([1], "insert", ["before", 2, FAIL])
        self.push([2], "reject")
        self.push([3])
        self.work_off(drain=True)
        self.assertEqual((self.done(), list(self.dead(1)), self.stat("acked")), ([1], [2], (2,)))


class Jobs(Case):
    def test_context_ends_with_its_job(self):
        self.push(range(20), "context", ["sleep", 0], "context")
        self.work_off(concurrency=2)
        self.assertEqual([self.seen("context", "value", n=n) for n in range(20)], [[None, n] for n in range(20)])

    def test_idle_runner_has_no_transaction(self):
        self.push(range(200), "insert")
        with self.agent(pool_size=3):
            self.until(self.is_empty)
            self.until(lambda: not self.sql("SELECT 1 FROM pg_stat_activity WHERE usename = %s AND state ~ 'in transaction'", self.role))
            self.push(range(200, 220), "insert")
            self.until(self.is_empty)
        self.assertEqual((self.done(), self.stat("nacked")), (list(range(220)), (0,)))

    def test_fair_batches_have_one_tenant(self):
        self.new_queue(fair_partitions=True, partition_concurrency=100)
        self.sql("""SELECT queue_push(%s, json_build_object('n', tenant, 'steps', '[["insert"]]'::json), tenant::text)
                    FROM generate_series(1, 5) AS tenant, generate_series(1, 10)""", self.queue)
        self.work_off({self.queue: {"batch": 10}})
        self.assertEqual(self.sql("SELECT count(DISTINCT n), count(*) FROM done GROUP BY xmin::text"), [(1, 10)] * 5)

    def test_job_that_kills_its_process_dies_alone(self):
        def attempt(pace):
            self.new_queue(lease=f"{pace} s")
            self.push([1, 2], ["sleep", 0.4], "insert")
            self.push([3], ["sleep", 0.2], "kill")
            self.push([4, 5], ["sleep", 0.4], "insert")
            while not self.is_empty():
                with self.agent(may_die=True) as process:
                    self.until(lambda: process.poll() is not None or self.is_empty())
            self.assertEqual((self.done(), list(self.dead(1))), ([1, 2, 4, 5], [3]))
        self.at_some_pace(attempt)

    def test_suspect_does_not_wait_beside_a_running_job(self):
        busy, queue = self.queue, self.new_queue(retry_limit=1)
        self.push([1], ["gate", self.gate], "insert", queue=busy)
        self.push([2], ["sql", "INSERT INTO done SELECT 2 FROM done"])
        [[lease]] = self.sql("SELECT lease_id FROM queue_pop(%s)", queue)
        with self.agent({busy: {}, queue: {}}):
            self.until(lambda: self.seen("call"))
            self.sql("SELECT queue_renew(%s, '1 ms')", lease)
            self.until(lambda: self.stat("popped > 1, leased") == (True, 0))
            self.open_gate()
            self.until(self.is_empty)
        self.assertEqual((self.done(), self.seen("call", "attempt")), ([1, 2], [1, 2]))


class FullServer(Case):
    def limit(self, count):
        self.sql(f"ALTER ROLE {self.role} CONNECTION LIMIT {count}")

    def end_sessions(self, condition="true"):
        self.sql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = %s AND {condition}", self.role)

    def test_leases_are_renewed(self):
        def attempt(pace):
            self.new_queue(lease=f"{pace} s")
            self.push(range(4), "insert", ["gate", self.gate])
            with self.agent():
                self.until(lambda: self.seen("call"))
                time.sleep(2 * pace)
                self.open_gate()
                self.until(self.is_empty)
            self.assertEqual((self.done(), self.seen("call", "attempt")), ([0, 1, 2, 3], [1] * 4))
        self.limit(2)
        self.at_some_pace(attempt)

    def test_after_all_connections_were_lost(self):
        def attempt(pace):
            self.new_queue(lease=f"{2 * pace} s")
            self.push(range(4), ["gate", self.gate], "insert", ["sleep", 1.2 * pace])
            with self.agent():
                self.until(lambda: len(self.seen("call")) >= 4)
                self.end_sessions()
                self.open_gate()
                self.until(self.is_empty)
            self.assertEqual((self.done(), self.stat("nacked + expired")), ([0, 1, 2, 3], (0,)))
        self.limit(3)
        self.at_some_pace(attempt)

    def test_after_only_handlers_have_kept_their_connections(self):
        def attempt(pace):
            inserting = "state = 'idle in transaction' AND backend_xid IS NOT NULL"
            self.limit(-1)
            self.new_queue(lease=f"{3 * pace} s")
            self.push(range(3), "insert", ["gate", self.gate])
            with self.agent():
                self.until(lambda: len(self.sql(f"SELECT 1 FROM pg_stat_activity WHERE usename = %s AND {inserting}", self.role)) == 3)
                self.limit(3)
                self.end_sessions(f"NOT ({inserting})")
                time.sleep(4 * pace)
                self.open_gate()
                self.until(self.is_empty)
            self.assertEqual((self.done(), self.stat("nacked + expired")), ([0, 1, 2], (0,)))
        self.at_some_pace(attempt)


class Limits(Case):
    def test_blocking_jobs_do_not_add_up(self):
        def attempt(pace):
            self.new_queue(lease=f"{1.5 * pace} s")
            self.push(range(10), ["block", 0.25 * pace], "insert")
            self.work_off(timeout=f"{1.5 * pace} s")
            self.assertEqual((self.done(), self.seen("call", "attempt")), (list(range(10)), [1] * 10))
        self.at_some_pace(attempt)

    def test_time_limit_ends_the_statement_under_another_role(self):
        login = f"{self.role}_login"
        self.sql(f"CREATE ROLE {login} LOGIN IN ROLE {self.role}; ALTER ROLE {login} SET role = {self.role}")
        self.new_queue(retry_limit=-1)
        self.push([1], ["sql", "LOCK done"], ["before", 2, ["sql", "SELECT pg_sleep(3600)"]], "insert")
        self.work_off(user=login, timeout="1 s")
        self.assertEqual((self.done(), self.seen("call", "attempt")[:2]), ([1], [1, 2]))

    def test_stop_hands_jobs_back(self):
        self.push([1], "insert", "cancelled")
        with self.agent(shutdown_timeout="100 ms"):
            self.until(lambda: self.seen("call"))
        self.until(lambda: self.stat("leased") == (0,))
        self.assertEqual((self.sql("SELECT attempt FROM queue_pop(%s)", self.queue), self.done()), ([(1,)], []))


class Failures(Case):
    def test_retries_follow_the_server(self):
        self.sql("SELECT queue_reset(%s, 'retry_delay'), queue_set(%s, 'retry_jitter', '0')", self.queue, self.queue)
        self.push([1], FAIL)
        # The server's wait after the attempt n is 2 ^ (n - 2) seconds. Earlier attempts only save the test that time.
        for _ in range(11):
            self.sql("SELECT queue_nack(lease_id, retry_after => '0') FROM queue_pop(%s)", self.queue)
        wait = "SELECT extract(epoch FROM visible_at - now()) FROM qlog_messages WHERE queue = %s AND state = 'retrying'"
        with self.agent(on_death=True):
            self.until(lambda: self.stat("nacked") == (12,))
            self.assertTrue(512 < self.sql(wait, self.queue)[0][0] <= 1024)
            self.assertEqual(self.seen("death"), [])
            self.sql("UPDATE qlog_messages SET visible_at = now() WHERE queue = %s", self.queue)
            self.until(lambda: self.seen("death"))
        self.assertEqual((self.seen("call", "attempt"), list(self.dead(1))), ([12, 13], [1]))

    def test_batch_in_an_outage(self):
        self.new_queue(retry_delay="1 h")
        self.push(range(200), FAIL)
        with self.agent({self.queue: {"batch": 200}}):
            self.until(lambda: self.stat("delayed") == (200,))
        self.assertEqual((len(self.seen("call")), self.stat("nacked")), (17, (3,)))

    def test_batch_with_many_bad_messages(self):
        for ordered in False, True:
            self.new_queue(retry_limit=0, ordered=ordered)
            self.push(range(9), FAIL)
            self.push(range(9, 30), "insert")
            self.work_off({self.queue: {"batch": 30}})
            self.assertEqual((self.done(), sorted(self.dead(9))), (list(range(9, 30)), list(range(9))))

    def test_last_attempt_and_death(self):
        self.new_queue(retry_limit=2)
        self.push([1], FAIL)
        self.push([2], "reject")
        ids = dict(self.sql("SELECT payload->'n', message_id FROM queue_peek(%s)", self.queue))
        self.work_off()
        deaths = self.seen("log", "text", level="error")
        self.assertEqual((self.seen("call", "last", n=1), len(deaths)), ([False, False, True], 2))
        self.assertRegex("\n".join(deaths), f'message {ids[1]} is dead: queue "{self.queue}", attempt 3: .*it failed')
        self.assertRegex("\n".join(deaths), f'message {ids[2]} is dead: queue "{self.queue}", attempt 1: .*it is rejected')


class Running(Case):
    def test_concurrency_of_a_queue(self):
        narrow, wide = self.queue, self.new_queue()
        self.push(range(30), ["gate", self.gate], "insert", queue=narrow)
        with self.agent({narrow: {"concurrency": 2}, wide: {}}, concurrency=5):
            self.until(lambda: len(self.seen("call")) >= 2)
            self.push(range(30, 40), ["gate", self.gate], "insert")
            self.until(lambda: len(self.seen("call")) >= 5)
            self.assertEqual(self.sql("SELECT popped FROM qlog_stat_queues WHERE queue = %s", narrow), [(2,)])
            self.open_gate()
            self.until(lambda: len(self.done()) == 40)
        self.assertEqual(max(self.seen("call", "running", queue=narrow)), 2)

    def test_cancel(self):
        self.push([1, 2, 3], "insert", "cancelled")
        with self.agent():
            self.until(lambda: len(self.seen("call")) == 3)
            self.sql("DELETE FROM qlog_messages WHERE queue = %s AND payload->>'n' = '2'", self.queue)
            self.until(lambda: self.seen("cancelled"))
            time.sleep(0.2)
            self.assertEqual(self.seen("cancelled"), [2])
            self.sql("SELECT queue_release(lease_id, delay => '1 h') FROM qlog_leases WHERE queue = %s", self.queue)
            self.until(lambda: len(self.seen("cancelled")) == 3)
        self.assertEqual((self.done(), self.stat("acked, delayed"), self.seen("log", "text", level="error")), ([], (0, 2), []))

    def test_own_ack_is_no_cancel(self):
        self.push([1], "ack", ["linger", 2.5])
        with self.agent():
            self.until(lambda: self.seen("lingered") or self.seen("cancelled"))

            # Here the lease goes on, and another of its messages is deleted.
            with self.db.transaction():
                self.push([2], "ack", ["linger", 2.5])
                self.push([3], "cancelled")
            self.until(lambda: 3 in self.seen("call"))
            self.sql("DELETE FROM qlog_messages WHERE queue = %s AND payload->>'n' = '3'", self.queue)
            self.until(lambda: len(self.seen("lingered") + self.seen("cancelled")) == 3)
        self.assertEqual((self.seen("lingered"), self.seen("cancelled"), self.stat("acked")), ([1, 2], [3], (2,)))

    def test_health(self):
        def attempt(pace):
            self.new_queue()
            with self.agent(concurrency=1):
                self.until(lambda: True in self.seen("health", "value"))
                self.events.clear()
                time.sleep(3.5)
                self.assertEqual(self.seen("health", "value"), [], "an idle runner is healthy")
                self.push([1], ["gate", self.gate])
                self.until(lambda: self.seen("call") and self.seen("health", "value")[-1:] == [False])
                self.open_gate()
                self.until(lambda: self.seen("health", "value")[-1])
        self.at_some_pace(attempt)

    def test_drain_runs_only_what_is_due(self):
        self.new_queue(retry_delay="1 h", retry_limit=3)
        for n, delay in (1, "30 days"), (2, "500 ms"):
            self.sql(f"""SELECT queue_push('{self.queue}', '{{"n": {n}, "steps": [["insert"]]}}', delay => '{delay}')""")
        self.push([3], FAIL, key="held")
        self.push([4], "insert", key="held")
        self.push([5], "insert", ["sql", f"""SELECT queue_push('{self.queue}', '{{"n": 6, "steps": [["insert"]]}}')"""])
        with self.agent(drain="due"):
            pass
        self.assertEqual((self.done(), self.seen("call", "attempt", n=3), self.stat("acked, dead")), ([2, 5, 6], [1], (3, 0)))

    def test_drain_leaves_a_paused_queue(self):
        self.push([1], "insert")
        self.sql(f"SELECT queue_pause('{self.queue}', 'pop')")
        with self.agent(drain="due"):
            pass
        self.assertEqual(self.done(), [])

    def test_drain_skips_waits_on_request(self):
        self.new_queue(retry_delay="1 h", retry_limit=3)
        self.push([1], "insert", ["before", 3, FAIL], ["sql", f"""SELECT queue_push('{self.queue}', '{{"n": 3, "steps": [["insert"]]}}', delay => '1 day')"""])
        self.push([2], FAIL)
        with self.agent(drain=True):
            pass
        self.assertEqual((self.done(), list(self.dead(1)), self.seen("call", "attempt", n=2)), ([1, 3], [2], [1, 2, 3, 4]))
