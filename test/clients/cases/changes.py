"""A DBA changes the role, its timeouts or a column under a running runner."""

import time

from driver import AGENT, Case


class Logins(Case):
    def await_idle_runner(self) -> None:
        self.until(lambda: True in self.seen("health", "value"))

    def check_jobs_go_back(self, refuse: str, admit: str) -> None:
        with self.agent():
            self.await_idle_runner()
            self.sql(refuse)
            try:
                self.push([1, 2, 3], "insert")
                self.until(lambda: len(self.seen("call")) >= 3 and self.seen("health", "value")[-1] is False)
                self.until(lambda: self.stat("ready, leased") == (3, 0))
                self.assertLessEqual(self.stat("popped")[0], 6)
            finally:
                self.sql(admit)
            self.until(self.is_empty)
            self.until(lambda: self.seen("health", "value")[-1])
        self.assertEqual((self.done(), set(self.seen("call", "attempt"))), ([1, 2, 3], {1}))
        self.assertIn("jobs get no connection", " ".join(self.seen("log", "text")))

    def test_jobs_go_back_if_the_role_may_not_log_in(self) -> None:
        self.check_jobs_go_back(f"ALTER ROLE {self.role} NOLOGIN", f"ALTER ROLE {self.role} LOGIN")

    def test_jobs_go_back_if_it_may_not_connect(self) -> None:
        connect = f"CONNECT ON DATABASE {self.db.info.dbname}"
        self.check_jobs_go_back(f"REVOKE {connect} FROM PUBLIC", f"GRANT {connect} TO PUBLIC")

    def test_runner_with_open_connections_goes_on(self) -> None:
        connect = f"CONNECT ON DATABASE {self.db.info.dbname}"
        self.push([0], "insert")
        with self.agent():
            self.until(self.done)
            self.sql(f"REVOKE {connect} FROM PUBLIC")
            try:
                self.push(range(1, 30), "insert", ["sleep", 0.25])
                self.push([30], "reject")
                self.until(self.is_empty)
            finally:
                self.sql(f"GRANT {connect} TO PUBLIC")
        self.assertEqual((self.done(), sorted(self.seen("call"))), (list(range(30)), list(range(31))))


class Timeouts(Case):
    def stay_idle(self) -> list[str]:
        """Return what the runner logs in more than two of its usual waits."""
        time.sleep(4.5)
        self.push([1], "insert")
        self.until(self.is_empty)
        return self.seen("log", "text")

    def test_wait_ends_before_the_timeout_of_the_role(self) -> None:
        def attempt(pace: int) -> None:
            self.events.clear()
            other = self.new_queue()
            self.new_queue()
            with self.agent({self.queue: {}, other: {"batch": 2} if has_batches else {}}):
                self.assertEqual(self.stay_idle(), [])

        self.sql(f"ALTER ROLE {self.role} SET statement_timeout = '1 s'")
        for has_batches in False, True:  # With them, Node.js has a separate wait too.
            self.at_some_pace(attempt)

    def test_new_timeout_fails_one_wait(self) -> None:
        with self.agent():
            self.push([0], "insert")  # A runner that has done a job has looked for timeouts.
            self.until(self.is_empty)
            self.sql("SET statement_timeout = 0")
            self.sql("ALTER SYSTEM SET statement_timeout = '900 ms'")
            try:
                self.sql("SELECT pg_reload_conf()")
                self.until(lambda: self.seen("log", "text"))
                self.assertEqual(len(self.stay_idle()), 1)
            finally:
                self.sql("ALTER SYSTEM RESET statement_timeout")
                self.sql("SELECT pg_reload_conf()")


class Columns(Case):
    def setUp(self) -> None:
        super().setUp()
        self.sql(f"CREATE TABLE wide (id int); ALTER TABLE wide OWNER TO {self.role}")

    @staticmethod
    def add(value: str) -> list[str]:
        return ["prepared", "INSERT INTO wide VALUES ($1) RETURNING 1", value]

    def check_wider_column(self, wrap, **handler: bool) -> None:
        self.new_queue(retry_limit=0)
        self.sql("TRUNCATE wide; ALTER TABLE wide ALTER id TYPE int")
        self.push([1], self.add("1"))
        with self.agent({self.queue: handler}, concurrency=1):
            self.until(self.is_empty)
            self.sql("ALTER TABLE wide ALTER id TYPE bigint")
            self.push([2, 3], wrap(self.add("3000000000")))
            self.until(self.is_empty)
        self.assertEqual((self.sql("SELECT sum(id) FROM wide"), self.stat("acked, dead")), ([(6000000001,)], (3, 0)))

    def test_wider_column_costs_no_attempt(self) -> None:
        self.check_wider_column(lambda step: step)
        self.check_wider_column(lambda step: step, atomic=False)
        self.check_wider_column(lambda step: ["saved", step])
        self.check_wider_column(lambda step: ["ignored", step])

    def test_wider_column_costs_a_step_no_try(self) -> None:
        self.check_wider_column(lambda step: ["tried", "add", step])
        self.assertFalse([text for text in self.seen("log", "text") if "has failed in try" in text])

    def test_statement_is_replaced_although_the_job_gets_over_its_error(self) -> None:
        self.push([1], self.add("1"))
        with self.agent({self.queue: {"atomic": False}}, concurrency=1):
            self.until(self.is_empty)
            self.sql("ALTER TABLE wide ALTER id TYPE bigint")
            self.push([2, 3], ["ignored", self.add("3000000000")])
            self.until(self.is_empty)
        self.assertEqual(self.sql("SELECT sum(id) FROM wide"), [(3000000001,)])

    def test_bad_value_runs_once_and_keeps_the_connection(self) -> None:
        self.new_queue(retry_limit=0)
        for n in range(10):
            self.push([n], self.add("bad" if n % 2 else "1"), ["sql", "INSERT INTO done VALUES (pg_backend_pid())"])
        self.work_off(concurrency=1)
        self.assertEqual((sorted(self.dead(5)), sorted(self.seen("call"))), ([1, 3, 5, 7, 9], list(range(10))))

        # Under asyncio, each failure costs a connection, because tasks of the handler may still be using it.
        self.assertEqual(len(set(self.done())), 5 if AGENT == "asyncio" else 1)
