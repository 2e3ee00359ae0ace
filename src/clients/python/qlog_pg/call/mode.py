"""How a run connects, pops, begins, commits and reports. legacy/ and Django's tasks vary this."""

from __future__ import annotations

from ..db.job_db import JobDbTransaction
from ..rules.answers import Answer
from ..rules.errors import WrongDatabase, full_reason
from ..rules.pop_size import Load, room_for
from ..rules.settings import BATCH_MAX
from .call import Call


class Mode:
    """The ways of Runner and AsyncRunner."""

    # The run has no connections of its own, and borrows those of its handlers.
    borrows_connections = False

    # Popping
    wait: str | None = "2 s"  # the length of one queue_wait
    pop_max = BATCH_MAX
    ahead_max = 1000

    # The parts that a run may lack
    renews_leases = True
    finds_cancels = True
    records_outcomes = True
    reports_deaths = True

    transaction_class = JobDbTransaction  # for a call that has no ORM

    def room_for(self, load: Load) -> int:
        """Return how many messages to pop now."""
        return room_for(load)

    def ends_run(self, error: BaseException) -> bool:
        """Does this error of a call stop the whole run?"""
        return isinstance(error, (KeyboardInterrupt, WrongDatabase))

    def after_failure(self, call: Call, error: BaseException, answer: Answer) -> Answer:
        """Return the answer for a call that has raised an error. It may get another reason."""
        return answer

    def after_time_limit(self, call: Call, error: TimeoutError) -> Answer:
        """Likewise for a call that is being abandoned. The backlog is locked, so do not wait."""
        return Answer("nack", full_reason(error))

    def after_last_conflict(self, call: Call, error: BaseException) -> None:
        """The server has made this call's job a dead letter. Other answers wait for this method."""
