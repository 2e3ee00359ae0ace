"""Cases in which the stuck or returning jobs of one tenant stand before the good jobs of another."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Callable

from case import Case
from handler_cases import TIMED, lock
from judge import Tolerance

if TYPE_CHECKING:
    from trial import Trial


def await_done(trial: Trial, count: int, seconds: int) -> None:
    """Let the case last for `seconds`, and up to twice as long while fewer than `count` jobs are done."""
    time.sleep(seconds)
    for _ in trial.ticks(1, count=seconds):
        if trial.value("SELECT count(*) FROM app.done") >= count:
            return


def good_behind_stuck(trial: Trial) -> None:
    """1,000 messages meet a lock that stays. 20 good ones are behind them."""
    lock(trial, "ARRAY(SELECT generate_series(1, 1000))")
    trial.push(1020)
    trial.start()
    await_done(trial, 20, seconds=8)


def two_locks(trial: Trial) -> None:
    """1,000 messages meet two locks. That of the last 100 ends after 5 s, and nothing else arrives."""

    def hold(item: int) -> Callable[[], object]:
        holder = trial.session()
        holder.execute(f"BEGIN; SELECT FROM app.items WHERE id = {item} FOR UPDATE")
        return lambda: holder.execute("COMMIT")

    trial.db.execute("CREATE TABLE app.items AS SELECT generate_series(0, 1) AS id")
    trial.create_job("PERFORM FROM app.items WHERE id = (n > 900)::int FOR UPDATE NOWAIT;")
    hold(0)
    free_last = hold(1)
    trial.push(1000)
    trial.start()
    time.sleep(5)
    free_last()
    await_done(trial, 100, seconds=20)


def good_behind_snoozers(trial: Trial) -> None:
    """50 jobs snooze again and again, so that one is always due. One good job is behind them. The case lasts for 2,000 calls."""
    trial.create_job("PERFORM pg_sleep(0.002); IF n <= 50 THEN RETURN 'snooze'; END IF;")
    trial.push(51)
    trial.start()
    trial.await_true("SELECT last_value >= 2000 FROM app.calls")


CASES = [
    Case("two_locks", two_locks, TIMED),
    Case("good_behind_stuck", good_behind_stuck, TIMED),
    Case("good_behind_snoozers", good_behind_snoozers, {**TIMED, "calls": Tolerance(1.5)}, consumer="sql"),
]
