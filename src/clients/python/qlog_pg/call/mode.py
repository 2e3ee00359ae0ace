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

    # Connecting

    # The runner has no connections of its own, and borrows those of its handlers.
    borrows_connections = False

    # A slot may sit in one call of libpq, during which its thread handles no signal.
    may_block_in_libpq = True

    # Popping

    wait: str | None = "2 s"  # the length of one queue_wait
    pop_max = BATCH_MAX
    ahead_max = 1000
    renews_leases = True

    # The options of the queues are read after any pop, not only when they decide something.
    keeps_policies_fresh = True

    # A drain skips all waits, as a test wants. Otherwise it leaves delayed messages behind.
    skips_waits_in_drain = True

    def room_for(self, load: Load) -> int:
        """Return how many messages to pop now."""
        return room_for(load)

    # Beginning and committing

    transaction_class = JobDbTransaction  # for a call that has no ORM
    finds_cancels = True
    records_outcomes = True

    # A call that still waits to begin its transaction is given back at a stop.
    gives_up_begin_at_stop = False

    def awaits_earlier_answers(self, call: Call) -> bool:
        """Must the server have all answers of the lease before this call's transaction begins?"""
        return call.lane.follows_answer

    # Reporting

    rejects_bad_payloads = True
    reports_deaths = True

    # For a Snooze whose delay has a wrong type. With None, that is an ordinary failure.
    answer_to_bad_snooze: Answer | None = None

    def ends_run(self, error: BaseException) -> bool:
        """Does this error of a call stop the whole run?"""
        return isinstance(error, (KeyboardInterrupt, WrongDatabase))

    def is_logged_briefly(self, error: BaseException) -> bool:
        """Is this failure, although it may cost an attempt, logged without a traceback?"""
        return False

    def reason(self, error: BaseException) -> str:
        """Return the reason of a nack."""
        return full_reason(error)

    def after_failure(self, call: Call, error: BaseException, answer: Answer) -> Answer:
        """Return the answer for a call that has raised an error. It may get another reason."""
        return answer

    def after_time_limit(self, call: Call, answer: Answer) -> Answer:
        """Likewise for a call that is being abandoned. The backlog is locked, so do not wait."""
        return answer
