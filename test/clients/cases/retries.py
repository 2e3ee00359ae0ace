"""Retry fails the attempt as its cause, and chooses the wait before the next one."""

from driver import Case

FAIL = ["fail", None]


class Retries(Case):
    def waiting(self) -> list[tuple[int, str, int, int]]:
        """Return the number, the state, the attempt and the minutes of each job that waits."""
        return self.sql("""SELECT (payload->>'n')::int, state, attempt, round(extract(epoch FROM visible_at - now()) / 60)::int
                           FROM qlog_messages WHERE queue = %s AND visible_at > now() AND state <> 'leased' ORDER BY 1""", self.queue)

    def errors(self) -> list[str]:
        return [text for text, in self.sql("SELECT last_error FROM qlog_messages WHERE queue = %s ORDER BY payload->>'n'", self.queue)]

    def test_wait_replaces_those_of_the_queue_and_the_runner(self) -> None:
        self.new_queue(retry_delay="1 s", retry_delay_max="2 s", retry_jitter=90)
        self.push([1], "insert", ["retry", "10 h", FAIL])
        self.push([2], ["retry", "PT3H"])
        self.push([3], ["retry", "5 h", ["fail", "40P01"]])
        self.push([4], ["retry", "7 h", ["reject"]])
        with self.agent(drain="due", retry_delay="1 ms"):
            pass
        self.assertEqual(self.waiting(), [(1, "retrying", 1, 600), (2, "retrying", 1, 180), (3, "retrying", 1, 300), (4, "retrying", 1, 420)])
        self.assertEqual((self.done(), self.stat("nacked")), ([], (4,)))
        first, second, *_ = self.errors()
        self.assertRegex(first, r"\A[\w.]*(: )?it failed\n  at ")
        self.assertRegex(second, r"\A(qlog_pg.)?Retry: retry after PT3H\n")

    def test_limit_ends_the_job_and_the_hook_gets_the_cause(self) -> None:
        self.new_queue(retry_limit=2)
        self.push([1], ["retry", "1 day", FAIL])
        self.push([2], ["before", 3, ["retry", "1 day"]], "insert")
        with self.agent(drain=True, on_death=True):
            pass
        self.assertEqual((self.seen("call", "attempt", n=1), self.seen("death", "text"), self.done()), ([1, 2, 3], ["it failed"], [2]))
        self.assertNotIn("retry after", self.dead(1)[1])

    def test_only_the_bad_job_of_a_batch_waits(self) -> None:
        self.push(range(5), "insert")
        self.push([5], ["retry", "10 h", FAIL])
        self.push(range(6, 9), "insert")
        with self.agent({self.queue: {"batch": 10}}, drain="due"):
            pass
        self.assertEqual((self.waiting(), self.done()), ([(5, "retrying", 1, 600)], [0, 1, 2, 3, 4, 6, 7, 8]))

    def test_step_with_retries_loses_a_try(self) -> None:
        self.push([1], ["tried", "call", ["retry", "10 h", ["fail", "40001"]]])
        with self.agent(drain="due"):
            pass
        self.assertEqual(self.waiting(), [(1, "delayed", 0, 600)])
        with self.agent(drain=True):
            pass
        self.assertRegex(self.dead(1)[1], r'step "call" has failed: (Failure|Error): it failed')
        self.assertEqual(self.seen("call", "attempt"), [1, 1])

    def test_stored_failure_of_a_step_is_not_retried(self) -> None:
        self.push([1], ["retry", "10 h", ["step", "SELECT 1 / 0"]])
        with self.agent(drain="due"):
            pass
        self.assertIn("division by zero", self.dead(1)[1])

    def test_wrong_delay_is_an_ordinary_failure(self) -> None:
        self.new_queue(retry_limit=0)
        for n, delay in enumerate(["soon", "366 days", "infinity", None]):
            self.push([n], ["retry", delay])
        self.work_off()
        for reason in self.dead(4).values():
            self.assertIn("the delay of Retry", reason)
