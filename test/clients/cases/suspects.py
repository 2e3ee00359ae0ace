"""Jobs that have lost their runner twice stop neither their own tenant nor the others."""

from contextlib import contextmanager
from pathlib import Path

import psycopg
from driver import Case


class Suspects(Case):
    def push_to(self, key, numbers, seconds=0):
        self.sql("""SELECT queue_push(%s, json_build_object('n', n, 'steps', %s::json), partition => %s) FROM unnest(%s) AS n""",
                 self.queue, f'[["sleep", {seconds}], ["insert"]]', key, list(numbers))

    def lose(self, key, count=1, times=4):
        """Lose the first jobs of a key, and take them again. Return the function that loses them the last time."""
        def take():
            self.until(lambda: self.stat("leased") == (0,))
            leases = [self.sql("SELECT lease_id FROM queue_pop(%s, partition => %s, wait => '1 h')", self.queue, key)[0][0] for _ in range(count)]
            return lambda: self.sql("SELECT queue_renew(id, '1 ms') FROM unnest(%s::bigint[]) AS id", leases)
        for _ in range(times - 1):
            take()()
        return take()

    def feed(self):
        """Keep up the backlogs of more tenants than the runner can serve."""
        if self.stat("ready")[0] < 300:
            for tenant in range(30):
                self.push_to(f"tenant {tenant}", [100] * 10, 0.3 + tenant / 100)

    def logged(self, words):
        return sum(words in text for text in self.seen("log", "text"))

    def check_tenant_goes_on(self, **options):
        self.new_queue(**options)
        self.push_to("ann", [1, 2])
        lose = self.lose("ann")
        self.feed()
        with self.agent(concurrency=5):
            self.until(self.done)
            lose()
            self.until(lambda: self.feed() or self.done()[:2] == [1, 2])
        self.assertEqual((self.seen("call", "attempt", n=1), self.seen("call", "running", n=1)), ([5], [1]))

    def test_tenant_goes_on_beside_backlogs(self):
        self.check_tenant_goes_on()

    def test_tenant_with_a_rate_goes_on(self):
        self.check_tenant_goes_on(partition_rate_limit=1, partition_rate_period="1500 ms")

    def test_suspect_that_has_gone_is_given_up(self):
        self.push_to("ann", [1])
        lose = self.lose("ann")
        self.push([2], ["gate", self.gate], "insert")
        with self.agent():
            self.until(lambda: self.seen("call"))
            lose()
            self.until(lambda: self.stat("popped > 5, leased") == (True, 1))
            self.sql("DELETE FROM qlog_messages WHERE queue = %s AND partition = 'ann'", self.queue)
            self.push([3], "insert")
            self.open_gate()
            self.until(self.is_empty)
        self.assertEqual(self.done(), [2, 3])

    def test_others_go_on_while_a_long_job_keeps_the_suspect_waiting(self):
        self.push([1], "insert")
        lose = self.lose("")
        self.push([2], ["gate", self.gate], "insert")
        with self.agent():
            self.until(lambda: self.seen("call"))
            lose()
            self.until(lambda: self.stat("popped")[0] > 5)
            self.push(range(3, 50), "insert")
            self.until(lambda: self.done() == list(range(3, 50)))
            self.open_gate()
            self.until(self.is_empty)
        self.assertEqual((self.seen("call", "attempt", n=1), self.seen("call", "running", n=1)), ([5], [1]))

    def check_suspect_stays_a_retry(self, key, **options):
        self.new_queue(**options)
        self.push_to(key, [1, 3])
        lose = self.lose(key)
        self.push([2], ["gate", self.gate], "insert")
        with self.agent():
            self.until(lambda: self.seen("call", n=2))
            lose()
            waits = "SELECT state, attempt FROM qlog_messages WHERE queue = %s AND state <> 'leased' AND visible_at > now() AND attempt > 0"
            seen = []
            self.until(lambda: seen.extend(self.sql(waits, self.queue)) or seen)
            cancelled = self.sql("SELECT queue_cancel_delayed(%s)", self.queue)
            self.open_gate()
            self.until(self.is_empty)
        self.assertEqual((seen, cancelled, self.done(), self.seen("call", "attempt", n=1)), ([("retrying", 4)], [(0,)], [1, 2, 3], [5]))

    def test_suspect_of_a_tenant_stays_a_retry(self):
        self.check_suspect_stays_a_retry("ann")

    def test_numbered_suspect_stays_a_retry(self):
        self.check_suspect_stays_a_retry("", numbered=True, retry_limit=12)

    def test_numbered_job_waits_for_its_retry(self):
        self.new_queue(numbered=True)
        self.sql("SELECT queue_reset(%s, 'retry_delay')", self.queue)
        self.push([1], "fail")
        with self.agent():
            self.until(lambda: self.seen("call", attempt=3))
        self.assertEqual((self.stat("dead"), self.seen("call", "attempt")[:3]), ((0,), [1, 2, 3]))
        waits = "SELECT visible_at > pushed_at + '2 s' FROM qlog_messages WHERE queue = %s"
        self.assertEqual(self.sql(waits, self.queue), [(True,)])

    def test_many_suspects_take_turns_with_other_jobs(self):
        self.push_to("", [1, 1, 1], 2.6)
        self.lose("", 3)()
        self.until(lambda: self.stat("leased") == (0,))
        self.push([2], "insert")
        self.work_off()
        self.assertEqual((self.seen("call")[-1], self.seen("call", "running", n=1), self.done()), (1, [1, 1, 1], [1, 1, 1, 2]))
        self.assertEqual(self.logged("so all other jobs wait for it"), 3)

    def check_third_attempt(self, running, losses_of_long_job=0, retry_limit=3):
        """A suspect comes while a long job runs. It must start as one of so many running jobs."""
        self.new_queue(retry_limit=retry_limit)
        self.push([2], ["gate", self.gate], "insert")
        for _ in range(losses_of_long_job):
            self.sql("SELECT queue_nack(lease_id) FROM queue_pop(%s, wait => '1 h')", self.queue)
        self.push_to("ann", [1])
        lose = self.lose("ann", times=2)
        with self.agent():
            self.until(lambda: self.seen("call"))
            (popped,) = self.stat("popped")
            lose()
            self.until(lambda: self.stat(f"popped > {popped}, leased") == (True, 1))
            if running > 1:
                self.push([3], "insert")
                self.until(lambda: self.done() == [1, 3])
            self.open_gate()
            self.until(self.is_empty)
        self.assertEqual(self.seen("call", "attempt", n=1), [3])
        self.assertEqual(self.seen("call", "running", n=1), [running])

    def test_third_attempt_joins_a_long_job(self):
        self.check_third_attempt(running=2)

    def test_third_attempt_waits_if_it_is_the_last(self):
        self.check_third_attempt(running=1, retry_limit=2)

    def test_third_attempt_waits_for_the_last_attempt_of_another_job(self):
        self.check_third_attempt(running=1, losses_of_long_job=3)

    def test_suspect_keeps_to_the_concurrency_of_its_queue(self):
        """The suspect goes back because of job 2. When that has ended, jobs 3 and 4 have both places."""
        other = self.new_queue(retry_limit=3)
        self.push([2], ["gate", self.gate + "2"], "insert")
        for _ in range(3):
            self.sql("SELECT queue_nack(lease_id) FROM queue_pop(%s, wait => '1 h')", other)
        self.new_queue()
        self.push_to("ann", [1])
        lose = self.lose("ann", times=2)
        with self.agent({other: {}, self.queue: {"concurrency": 2}}):
            self.until(lambda: self.seen("call"))
            lose()
            self.until(lambda: self.stat("popped > 2, leased") == (True, 0))
            self.push([3, 4], ["sleep", 3], "insert")
            self.until(lambda: len(self.seen("call")) == 3)
            Path(self.gate + "2").touch()
            self.until(self.is_empty)
        self.assertEqual((self.done(), max(self.seen("call", "running"))), ([1, 2, 3, 4], 2))

    def test_one_kill_during_retries_makes_no_guest(self):
        self.push(range(6), ["gate", self.gate], "insert")
        for _ in range(5):
            self.sql("SELECT queue_nack(min(lease_id)) FROM queue_pop(%s, 6)", self.queue)
        self.lose("", 6, times=1)()
        with self.agent():
            self.until(lambda: len(self.seen("call")) == 6)
            self.open_gate()
            self.until(self.is_empty)
        self.assertEqual((self.done(), self.logged("suspect")), (list(range(6)), 0))

    def test_guest_holds_up_only_suspects_and_last_attempts(self):
        """Jobs 1 and 2 are suspects. Job 3 is on its last attempt, and job 4 in a queue without retries."""
        for expiries in 2, 3:
            once, last = self.new_queue(retry_limit=0), self.new_queue(retry_limit=1)
            self.new_queue()
            self.push([1, 2], ["gate", self.gate], "insert")
            self.lose("", 2, times=expiries)()
            self.push([3], "insert", queue=last)
            [[lease]] = self.sql("SELECT lease_id FROM queue_pop(%s)", last)
            with self.agent({self.queue: {}, last: {}, once: {}}):
                self.until(lambda: self.seen("call"))
                self.sql("SELECT queue_nack(%s)", lease)
                self.push([4], "insert", queue=once)
                self.until(lambda: self.sql("SELECT popped > 2 FROM qlog_stat_queues WHERE queue = %s", last) == [(True,)])
                self.push(range(10, 40), "insert")
                self.until(lambda: len(self.done()) == 30)
                self.assertEqual(len([n for n in self.seen("call") if n < 10]), 1)
                self.assertEqual(self.sql("SELECT popped FROM qlog_stat_queues WHERE queue = %s", once), [(0,)])
                self.open_gate()
                self.until(lambda: len(self.done()) == 34)
            attempts = [self.seen("call", "attempt", n=n) for n in (1, 2, 3, 4)]
            self.assertEqual(attempts, [[expiries + 1], [expiries + 1], [2], [1]])
            self.assertEqual(self.logged("so other suspects and last attempts wait for it"), 2)

    @contextmanager
    def slow_hand_back(self):
        """Each statement that names qlog_messages waits meanwhile."""
        with psycopg.connect() as other:
            other.execute("ALTER FOREIGN TABLE qlog_messages OWNER TO CURRENT_USER")
            yield
            other.rollback()

    def test_guest_kills_no_last_attempt_that_is_on_its_way_back(self):
        guests = self.queue
        self.push([1], ["gate", self.gate], ["before", 4, ["kill"]], "insert")
        self.lose("", times=2)()
        queues = {guests: {}, self.new_queue(retry_limit=1): {}}
        self.push([2], "insert")
        [[lease]] = self.sql("SELECT lease_id FROM queue_pop(%s)", self.queue)
        with self.agent(queues, may_die=True) as process:
            self.until(lambda: self.seen("call"))
            with self.slow_hand_back():
                self.sql("SELECT queue_nack(%s)", lease)
                self.until(lambda: self.stat("popped")[0] > 1)
                self.open_gate()
                self.until(lambda: process.poll() is not None)
                self.sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = %s", self.role)
        self.sql("SELECT queue_renew(lease_id, '1 ms') FROM qlog_leases WHERE queue = ANY (%s)", list(queues))
        self.until(lambda: self.stat("leased") == (0,))
        self.assertEqual(self.dead(0), {})
        with self.agent(queues):
            self.until(lambda: len(self.done()) == 2)
        self.assertEqual((self.seen("call", "attempt", n=1), self.seen("call", "attempt", n=2)), ([3, 4], [2]))

    def check_jobs_pass_those_that_wait(self, state, **options):
        """Jobs 1 and 2 are suspects, and 3 and 4 last attempts. Each pop may bring these with ordinary jobs."""
        guests = self.queue
        self.push([1, 2], ["gate", self.gate], "insert")
        self.lose("", 2, times=2)()
        self.new_queue(retry_limit=1)
        self.push([3], "insert")
        self.push([4, 5], "insert", key="ann")
        leases = [self.sql("SELECT lease_id FROM queue_pop(%s, partition => %s)", self.queue, key)[0][0] for key in ("", "ann")]
        with self.agent({guests: {}, self.queue: options}):
            self.until(lambda: self.seen("call"))
            self.sql("SELECT queue_nack(id) FROM unnest(%s::bigint[]) AS id", leases)
            self.push(range(10, 40), "insert")
            self.until(lambda: len(self.done()) == 30)
            waits = "SELECT state FROM qlog_messages WHERE queue IN (%s, %s) AND state <> 'leased' AND visible_at > now() AND attempt > 0"
            self.until(lambda: self.sql(waits, guests, self.queue) == [(state,)] * 3)
            self.assertEqual(self.done(), list(range(10, 40)))
            self.open_gate()
            self.until(lambda: len(self.done()) == 35)
        self.assertEqual(self.stat("nacked, dead"), (2, 0))

    def test_jobs_beside_a_guest_of_a_role_with_the_guard(self):
        self.sql(f"ALTER ROLE {self.role} SET qlog.require_ack = on")
        self.check_jobs_pass_those_that_wait("retrying")

    def test_batches_beside_a_guest(self):
        self.check_jobs_pass_those_that_wait("retrying", batch=8)

    def test_jobs_beside_a_guest_of_a_role_without_update(self):
        self.sql("REVOKE UPDATE ON qlog_messages FROM PUBLIC")
        self.addCleanup(self.sql, "GRANT UPDATE ON qlog_messages TO PUBLIC")
        self.check_jobs_pass_those_that_wait("delayed")

    def test_guest_gets_its_turn_beside_a_backlog_of_last_attempts(self):
        once = self.new_queue(retry_limit=0)
        self.new_queue()
        for n in range(2000):
            self.push([100], ["sleep", 0.3 + n % 7 / 10], queue=once)
        self.push([1], "insert")
        lose = self.lose("", times=2)
        with self.agent({once: {}, self.queue: {}}):
            self.until(lambda: self.seen("call"))
            lose()
            self.until(self.done)
            calls = len(self.seen("call"))
            self.until(lambda: len(self.seen("call")) > calls + 10)
        self.assertLess(calls, 1000)

    def test_drain_waits_for_the_guest_that_it_has_put_off(self):
        self.push([1, 2], ["sleep", 4], "insert")
        self.lose("", 2, times=2)()
        with self.agent(drain="due"):
            pass
        self.assertEqual((self.done(), self.seen("call", "running")), ([1, 2], [1, 1]))
