"""The queues and jobs of a case."""

import random
from dataclasses import dataclass

RUNNERS = 2
SLOTS = 3  # of each runner
BATCH = 5
CONCURRENCY_LIMIT = 4
PARTITION_CONCURRENCY = 3
PERIOD = 0.1  # seconds
RATE_LIMIT = 6
PARTITION_RATE_LIMIT = 3
RETRY_AFTER = 0.3
SNOOZE = 0.2
DELAY = 1.5

LARGE_TENANT, BANNED_TENANT, HELD_TENANT = "large", "banned", "held"
TENANTS = {LARGE_TENANT: 40, BANNED_TENANT: 16, HELD_TENANT: 4, "small": 3, "tiny": 1}  # Their jobs are pushed in this order.


@dataclass
class Job:
    id: int
    queue: str
    tenant: str
    delay: float = 0
    snoozes: bool = False
    holds_key: bool = False
    dedup_id: str | None = None

    # A "replaced" job may run, because its successor is pushed "late", when the work is under way.
    # A "debounced" job is replaced long before it is due. A "held" job is pushed once its key is seen to be held.
    role: str = "plain"
    pushed_at: float | None = None

    @property
    def must_run(self):
        return self.role in ("plain", "late", "held")


class Plan:
    def __init__(self, case, seed):
        self.case = case
        self.queues = [f"type {n}" for n in range(case["queues"])]

        # These two have a backlog. Some others get one job each.
        self.busy = sorted({self.queues[0], self.queues[-1]})
        self.jobs = []
        chance = random.Random(seed)
        for queue in self.busy:
            for tenant, count in TENANTS.items():
                for number in range(count):
                    self._draw_job(chance, queue, tenant, is_first=number == 0)
            if self.hold != "none":
                next(job for job in self.jobs if (job.queue, job.tenant) == (queue, HELD_TENANT)).holds_key = True
                self._add(queue, HELD_TENANT, role="held")
        quiet = self.queues[1:-1]
        for queue in chance.sample(quiet, min(8, len(quiet))):
            self._add(queue, "lone")

    def _add(self, queue, tenant, **fields):
        self.jobs.append(Job(len(self.jobs), queue, tenant, **fields))

    def _draw_job(self, chance, queue, tenant, is_first):
        kind = "plain" if is_first else chance.choice(["plain"] * 6 + ["delays", "snooze", "replace"])
        if kind == "plain" or not self.case[kind]:
            self._add(queue, tenant)
        elif kind == "delays":
            self._add(queue, tenant, delay=DELAY)
        elif kind == "snooze":
            self._add(queue, tenant, snoozes=True)
        else:
            dedup_id = str(len(self.jobs))
            if chance.random() < 0.5:
                self._add(queue, tenant, dedup_id=dedup_id, role="debounced", delay=3600)
                self._add(queue, tenant, dedup_id=dedup_id)
            else:
                self._add(queue, tenant, dedup_id=dedup_id, role="replaced")
                self._add(queue, tenant, dedup_id=dedup_id, role="late")

    @property
    def has_keys(self):
        return self.case["keys"] != "none"

    @property
    def hold(self):
        """What holds one tenant's key until all other work is done: a pause by an operator or by its first job, or a long refusal."""
        return self.case["hold"] if self.has_keys else "none"

    @property
    def pauses_keys(self):
        """Without keys, a worker has no use for only_partition."""
        return self.case["refusal"] == "partition" and self.has_keys

    def shape(self, queue):
        """What the queue's handler is like."""
        if self.case["batches"] and (queue == self.busy[0] or not self.case["steps"]):
            return "batch"
        return "steps" if self.case["steps"] else "single"

    def options(self):
        case = self.case

        # Only the leases that a crash of the server leaves behind must expire by themselves.
        options = {"lease": "10 s" if case["kill"] == "server" else "10 min", "retry_delay": "50 ms", "retry_delay_max": "200 ms"}

        # Unless a kill costs attempts, a single lost attempt then shows as a dead letter.
        options["retry_limit"] = -1 if case["refusal"] == "error" else 0 if case["kill"] == "none" else 5
        if case["keys"] == "concurrent":
            options["partition_concurrency"] = PARTITION_CONCURRENCY
        if case["fair"]:
            options["fair_partitions"] = True
        if case["concurrency_limit"]:
            options["concurrency_limit"] = CONCURRENCY_LIMIT
        if case["rate_limit"]:
            options.update(rate_limit=RATE_LIMIT, rate_period=f"{PERIOD} s")
        if case["partition_rate_limit"]:
            options.update(partition_rate_limit=PARTITION_RATE_LIMIT, partition_rate_period=f"{PERIOD} s")
        if case["replace"]:
            options["dedup_until"] = "done"
        return options
