"""The rules of the manual. Each takes a finished trial, and yields what speaks against it.

A call begins after its pop and ends before its answer, so a slow machine only makes the limits easier to keep.
"""

import math
from collections import Counter, defaultdict

import plan as sizes
from service import BANNED, DONE, DOWN, LATER, TROUBLE


def grouped(items, key):
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups.items()


def queue_of(job):
    return job.queue


def key_of(job):
    return job.queue, job.tenant


def each_job_ends_once(trial):
    """doc/howto/workers.md: changes on job.db commit with the ack. Without a transaction, a kill can repeat them."""
    case, noted = trial.case, Counter(trial.noted)
    served = Counter(job.id for call in trial.calls if call.status == DONE for job in call.jobs)
    was_killed = case["kill"] != "none"
    for job in trial.plan.jobs:
        least = 1 if job.must_run else 0
        most = 0 if job.role == "debounced" else 1
        most_outside = math.inf if was_killed and most > 0 else most
        if not least <= noted[job.id, "end"] <= (most if case["atomic"] else most_outside):
            yield f"{job} has ended {noted[job.id, 'end']} times"
        if not least <= served[job.id] <= most_outside:
            yield f"{job} was served {served[job.id]} times"
        if trial.plan.shape(job.queue) == "steps" and not least <= noted[job.id, "step"] <= most:
            yield f"{job} has committed its step {noted[job.id, 'step']} times"


def no_job_dies(trial):
    """doc/reference/failures.md: a Snooze is free, and so is a refusal in an outage or a short ban."""
    for payload, reason in trial.dead:
        yield f"job {payload} is dead: {reason}"


def runners_stop_cleanly(trial):
    if any(trial.exit_codes):
        yield f"the exit codes are {trial.exit_codes}"


def keys_keep_their_order(trial):
    """doc/howto/order-and-limits.md: the jobs of a key run in order. A delayed job enters its key when it is due."""
    if trial.case["keys"] != "ordered":
        return
    ended = [trial.plan.jobs[number] for number in dict.fromkeys(number for number, what in trial.noted if what == "end")]
    for key, jobs in grouped([job for job in ended if job.must_run and not job.delay], key_of):
        if jobs != sorted(jobs, key=lambda job: job.pushed_at):
            yield f"{key} has ended in the order {[job.id for job in jobs]}"


def most_at_once(calls_and_weights):
    changes = [change for call, weight in calls_and_weights for change in [(call.began, weight), (call.ended, -weight)]]
    running = most = 0
    for _, change in sorted(changes):
        running += change
        most = max(most, running)
    return most


def concurrency_limits_hold(trial):
    """doc/howto/order-and-limits.md: the limits count leased messages. A replacement or a crash may end a lease early."""
    calls = [call for call in trial.calls if trial.case["kill"] != "server" or not trial.killed_at < call.ended < trial.recovered_at + 1]
    running = [(call, job) for call in calls for job in call.jobs if job.must_run]
    if trial.case["concurrency_limit"]:
        for queue, pairs in grouped(running, lambda pair: queue_of(pair[1])):
            if (most := most_at_once((call, 1) for call, _ in pairs)) > sizes.CONCURRENCY_LIMIT:
                yield f"{queue} has run {most} jobs at once"
    for key, pairs in grouped(running if trial.plan.has_keys else [], lambda pair: key_of(pair[1])):
        if trial.case["keys"] == "concurrent":
            most, limit = most_at_once((call, 1) for call, _ in pairs), sizes.PARTITION_CONCURRENCY
        else:
            most, limit = most_at_once({id(call): (call, 1) for call, _ in pairs}.values()), 1
        if most > limit:
            yield f"{key} has run {most} at once"


def rate_limits_hold(trial):
    """doc/howto/order-and-limits.md: at most so many deliveries in any period, and so in all periods since the work began."""
    limits = [(queue_of, sizes.RATE_LIMIT)] if trial.case["rate_limit"] else []
    if trial.case["partition_rate_limit"] and trial.plan.has_keys:
        limits.append((key_of, sizes.PARTITION_RATE_LIMIT))

    # A runner calls the halves of a failed batch again, without another pop.
    deliveries = {}
    for call in trial.calls:
        for job in call.jobs:
            deliveries.setdefault((call.lease, job.id), (call.began, job))
    for scope, limit in limits:
        for name, pairs in grouped(deliveries.values(), lambda pair: scope(pair[1])):
            for count, (began, _) in enumerate(pairs, 1):
                periods = math.floor((began - trial.began) / sizes.PERIOD) + 1
                if count > limit * periods:
                    yield f"{name} has got {count} deliveries in {periods} periods"
                    break


def no_job_comes_early(trial):
    """A job waits for its delay, for a Snooze, and for the Retry-After of a refusal. A kill may lose the answer."""
    due = {job.id: job.pushed_at + job.delay for job in trial.plan.jobs}
    waits = {LATER: sizes.SNOOZE}
    if trial.case["refusal"] != "error":
        waits |= dict.fromkeys([BANNED, DOWN], sizes.RETRY_AFTER)
    for call in trial.calls:
        for job in call.jobs:
            if call.began < due[job.id]:
                yield f"{job} has come {due[job.id] - call.began:.3f} s early"
        if call.status in waits and (trial.killed_at is None or call.began > trial.recovered_at + 1):
            # In an ordered key, the later jobs of a batch only wait behind the first.
            waiting = [jobs[0] for _, jobs in grouped(call.jobs, key_of)] if trial.case["keys"] == "ordered" else call.jobs
            due |= {job.id: call.ended + waits[call.status] for job in waiting}


def held_keys_wait(trial):
    """doc/reference/queues.md, failures.md: a paused or refused key starts no job until it is resumed, even through a kill.

    The trial resumes it only when all other keys have finished.
    """
    if trial.plan.hold == "none":
        return
    early = [job for call in trial.calls if call.began < trial.resumed_at for job in call.jobs if job.tenant == sizes.HELD_TENANT]
    for number, count in Counter(job.id for job in early).items():
        job = trial.plan.jobs[number]

        # Other jobs may be popped beside the one that is about to hold the key.
        has_company = trial.case["keys"] == "concurrent" or trial.plan.shape(job.queue) == "batch"
        if trial.plan.hold == "operator" or job.role == "held" or not (job.holds_key or has_company):
            yield f"{job} was called while its key was held"
        elif job.holds_key and count > 1:
            yield f"{job} was called {count} times before its key was resumed"


def no_tenant_starves(trial):
    """doc/howto/order-and-limits.md: partitions take turns, so a tenant does not wait for the backlog of another.

    A lease that a kill leaves behind holds its job up. A stalled runner would have to keep a job beyond the outage.
    """
    if not trial.plan.has_keys or trial.case["kill"] != "none":
        return
    first_call = {}
    for call in trial.calls:
        for job in call.jobs:
            first_call.setdefault(job.id, call.began)
    for queue in trial.plan.busy:
        jobs = [job for job in trial.plan.jobs if job.queue == queue and job.role == "plain" and not job.delay and job.id in first_call]
        times = {tenant: [first_call[job.id] for job in own] for tenant, own in grouped(jobs, lambda job: job.tenant)}
        for tenant, own in times.items():
            if (queue, tenant) not in trial.held_keys and min(own) > max(times[sizes.LARGE_TENANT]):
                yield f"{tenant} in {queue} has waited for all jobs of the large tenant"


def refused_calls_are_bounded(trial):
    """doc/howto/services.md: up to one refused call for each slot and pause.

    While others succeed, a refused job starts no further pause, but its wait doubles. So it is refused a few times at most.
    """
    if trial.case["refusal"] == "error":
        return
    pauses = math.ceil(TROUBLE / sizes.RETRY_AFTER) + 1
    repeats = math.ceil(math.log2(pauses + 1))
    places = sizes.RUNNERS * sizes.SLOTS
    for status, most in [(DOWN, places * pauses), (BANNED, places * pauses * repeats)]:
        # A kill loses a pause, or the answers that would have begun it.
        most += places * repeats * (trial.case["kill"] != "none")
        refused = [call.jobs[0] for call in trial.calls if call.status == status]
        for name, jobs in grouped(refused, key_of if trial.plan.pauses_keys else queue_of):
            if len(jobs) > most:
                yield f"{name} has made {len(jobs)} calls that got {status}, and at most {most} are expected"


def refused_keys_wait_longer(trial):
    """doc/reference/failures.md: a key waits with its refused job, and each further refusal doubles that wait."""
    if trial.case["keys"] != "ordered" or trial.case["refusal"] == "error" or trial.case["kill"] != "none":
        return
    calls = [call for call in trial.calls if trial.plan.shape(call.jobs[0].queue) != "batch"]
    for key, own in grouped(calls, lambda call: key_of(call.jobs[0])):
        refusals = Counter()
        for call, following in zip(own, own[1:]):
            if call.status in (BANNED, DOWN):
                wait = sizes.RETRY_AFTER * 2 ** min(refusals[call.jobs[0].id], 4)
                refusals[call.jobs[0].id] += 1
                if following.began < call.ended + wait:
                    yield f"{key} has waited {following.began - call.ended:.3f} s instead of {wait} s"


def the_troubles_have_come(trial):
    statuses = {call.status for call in trial.calls}
    if DOWN not in statuses:
        yield "no call has met the outage"


RULES = [each_job_ends_once, no_job_dies, runners_stop_cleanly, keys_keep_their_order, concurrency_limits_hold, rate_limits_hold,
         no_job_comes_early, held_keys_wait, no_tenant_starves, refused_calls_are_bounded, refused_keys_wait_longer, the_troubles_have_come]
