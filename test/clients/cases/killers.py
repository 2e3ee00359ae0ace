"""Jobs that kill their worker run among innocent ones, of which more keep coming. Only the killers may die."""

import os
import random
from subprocess import Popen

from driver import Case

KILLERS = [1, 2]
FAILS_ONCE = ["before", 2, ["fail", None]]


class Killers(Case):
    def push_innocents(self, count: int) -> None:
        for _ in range(count):
            n = 10 + len(self.innocents)
            is_flaky = self.retry_limit > 1 and self.chance.random() < 0.2
            steps = [FAILS_ONCE] * is_flaky + [["sleep", self.chance.choice([0.02, 0.1, 0.5])], "insert"]
            self.push([n], *steps, key=self.chance.choice([None, None, f"key {n % 3}"]))
            self.innocents.append(n)

    def has_ended(self, process: Popen[bytes]) -> bool:
        """While a killer lives, the worker has a backlog."""
        if self.stat("dead")[0] < len(KILLERS) and self.stat("ready + blocked")[0] < 4:
            self.push_innocents(2)
        return process.poll() is not None or self.is_empty()

    def check(self, retry_limit: int) -> None:
        self.chance = random.Random(f"{os.environ.get('QLOG_SEED', 1)} {retry_limit}")
        self.retry_limit, self.innocents = retry_limit, []
        self.new_queue(retry_limit=retry_limit)
        for killer in KILLERS:
            self.push_innocents(self.chance.randint(2, 6))
            self.push([killer], ["sleep", self.chance.uniform(0.05, 0.3)], "kill")
        while not self.is_empty():
            with self.agent(may_die=True) as process:
                self.until(lambda: self.has_ended(process))

            # A pop of the dead worker may still be waiting on the server.
            self.sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = %s", self.role)
            self.sql("SELECT queue_renew(lease_id, '1 ms') FROM qlog_leases WHERE queue = %s", self.queue)
            self.until(lambda: self.stat("leased") == (0,))

        lost = [max(self.seen("call", "attempt", n=n), default=1) - 1 for n in self.innocents]
        (nacked,) = self.stat("nacked")
        print(f"# retry_limit {retry_limit}: {len(lost)} bystanders lost {sum(lost) - nacked} attempts in crashes", flush=True)
        self.assertEqual((sorted(self.dead(len(KILLERS))), self.done()), (KILLERS, self.innocents))
        self.assertLessEqual(max(lost), 5, "after one failure and four expiries, a job runs alone")

    def test_one_retry(self) -> None:
        self.check(1)

    def test_three_retries(self) -> None:
        self.check(3)

    def test_default_retries(self) -> None:
        self.check(12)
