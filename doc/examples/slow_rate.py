"""A slow rate for each tenant, in a runner. Run slow_rate.sql first, which explains the method.

A runner does its own pops, so the handler takes the turn, and snoozes if its job has come too early.
"""

from typing import Any

from qlog_pg import Handler, Job, Runner, Snooze


def call(job: Job[Any]) -> None:
    [too_early] = job.db.execute("SELECT take_turn(%s, '2 s')", [job.partition]).fetchone()
    if too_early:
        raise Snooze(too_early)
    print(job.partition, job.payload, flush=True)


# Without atomic=False, a job that fails would roll its turn back.
Runner("", {"calls": Handler(call, atomic=False)}).run()
