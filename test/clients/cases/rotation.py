"""Which queue gets a free slot."""

from pathlib import Path

from driver import Case

SLOW = ["sleep", 0.07]  # Such jobs are not popped ahead.


class Rotation(Case):
    def filled(self, *backlogs: tuple) -> list[str]:
        """Create a queue for each number of jobs, which the steps of those jobs follow."""
        queues = []
        for jobs, *steps in backlogs:
            queues.append(self.new_queue())
            self.push(range(jobs), *steps)
        return queues

    def served(self, queues: list[str], calls: int, batches: tuple[str, ...] = (), **options: object) -> list[int]:
        """Run so many calls, and return the index of each one's queue."""
        with self.agent({queue: {"batch": 2} if queue in batches else {} for queue in queues}, **options):
            self.until(lambda: len(self.seen("call")) >= calls)
        return [queues.index(queue) for queue in self.seen("call", "queue")[:calls]]

    def test_mail_runs_after_about_ten_of_2000_webhooks(self) -> None:
        served = self.served(self.filled((2000, SLOW), (1,)), calls=30)

        # The first pop fills ten slots. Calls that start together may report in any order.
        self.assertIn(1, served[:20])

    def test_one_slot_goes_round(self) -> None:
        queues = self.filled((9, SLOW), (0,), (9, SLOW), (2, SLOW))
        self.assertEqual(self.served(queues, calls=10, batches=(queues[2],), concurrency=1), [0, 2, 3, 0, 2, 3, 0, 2, 0, 2])

    def test_one_slot_goes_round_with_jobs_that_are_popped_ahead(self) -> None:
        served = self.served(self.filled((3000,), (3000,), (3000,)), calls=6000, concurrency=1)

        # A pop brings at most 1,000 jobs.
        self.assertGreater(min(map(served.count, range(3))), 500)

    def test_more_queues_than_slots(self) -> None:
        served = self.served(self.filled(*[(40, SLOW)] * 8), calls=32, concurrency=3)
        self.assertEqual(set(served), set(range(8)))

    def test_fewest_running_goes_before_longest_ago(self) -> None:
        long, short = self.filled((2, ["gate", self.gate]), (0,))
        with self.agent({long: {}, short: {}}, concurrency=3):
            self.until(lambda: len(self.seen("call")) == 2)
            self.push(range(10, 15), ["gate", f"{self.gate}.short"], SLOW, queue=short)
            self.until(lambda: len(self.seen("call")) == 3)
            self.push([2], queue=long)
            Path(f"{self.gate}.short").touch()
            self.until(lambda: len(self.seen("call")) == 8)
            self.open_gate()
        self.assertEqual(self.seen("call")[2:], [10, 11, 12, 13, 14, 2])

    def test_long_jobs_that_are_popped_ahead_leave_slots_to_quick_ones(self) -> None:
        def attempt(_: int) -> None:
            quick, long = self.filled((3000,), (100, ["gate", self.gate]))
            with self.agent({quick: {}, long: {}}):
                self.until(lambda: len(self.seen("call", queue=quick)) > 2000 or len(self.seen("call", queue=long)) == 10)
                calls = len(self.seen("call", queue=quick)), len(self.seen("call", queue=long))
                self.open_gate()
            self.assertTrue(calls[0] > 2000 and calls[1] > 0, calls)
        self.at_some_pace(attempt)

    def test_order_is_strict_without_fair(self) -> None:
        queues = self.filled((3, SLOW), (2, SLOW), (2, SLOW))
        self.assertEqual(self.served(queues, calls=7, concurrency=1, fair=False), [0, 0, 0, 1, 1, 2, 2])
