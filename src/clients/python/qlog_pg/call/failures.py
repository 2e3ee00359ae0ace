"""What follows when a call fails: its answer, a line in the log, and rarely the end of the run."""

from __future__ import annotations

import random
from typing import Callable

from ..orm.django import drop_broken_connections
from ..rules.answers import RELEASE, Answer, answer_for, answer_for_snooze, answer_for_suspension
from ..rules.backoff import conflict_delay
from ..rules.errors import (
    Blameless,
    Snooze,
    Suspension,
    WrongDatabase,
    brief_reason,
    is_conflict,
    way_out,
)
from ..rules.lease import ATTEMPT
from .call import Call
from .log import warn_about
from .state import RunState


def _log_with_traceback(call: Call, error: BaseException) -> None:
    attempt = call.rows[0][ATTEMPT]
    message = 'message %s failed: queue "%s", attempt %s'
    hint = way_out(error)
    if hint is not None:
        message += f"; {hint}"
    warn_about(call, message, call.first_id, call.lease.queue, attempt, error=error)


class Failures:
    """Turns the error of a call into its answer. fail_run asks the run to stop, and returns."""

    def __init__(self, state: RunState, fail_run: Callable[[BaseException], None]) -> None:
        self._backlog = state.backlog
        self._mode = state.mode
        self._fail_run = fail_run

    def answer(self, call: Call, error: BaseException) -> Answer:
        """Deal with the error of a call, and return what the server is told."""
        if call.is_abandoned:
            # The run has answered for this call already, and ignores what we return.
            return RELEASE
        if isinstance(error, Snooze):
            return self._answer_snooze(call, error)
        if isinstance(error, Suspension):
            return answer_for_suspension(error)
        if self._mode.ends_run(error):
            # This only asks the run to stop. The call still needs its answer, so we go on.
            self._fail_run(error)
        if call.answer is not None:
            return call.answer  # The error came after the work was done.

        # The error may have come from a lost connection of Django, which would fail this thread's
        # next job too. The returns above need no such care: an abandoned call's thread ends, and in
        # the other two cases the handler has not failed.
        drop_broken_connections()

        # If a handler returns after a cancel, _check_success() raises Blameless. The cancel is in
        # the log already, so this release is not logged. Nor is the error of a handler whose
        # transaction the cancel has undone. A lost connection signals the handler too, but has not
        # been logged yet.
        was_undone = call.transaction is not None and call.transaction.is_cancelled
        is_logged = call.is_cancelled and not call.has_lost_connection
        if is_logged and (isinstance(error, Blameless) or was_undone):
            return RELEASE

        # Three failures use up no attempt: a conflict, an error of our own class Blameless, and an
        # ordinary error that the runner has caused. is_excused stands for the last.
        answer = answer_for(
            error,
            conflict_delay=self._delay_after_conflict(call) if is_conflict(error) else None,
            is_excused=self._is_fault_of_runner(call, error),
            describe=self._mode.reason,
        )
        self._log(call, error, answer)
        return self._mode.after_failure(call, error, answer)

    def _answer_snooze(self, call: Call, snooze: Snooze) -> Answer:
        """Return the release that the handler asks for. A bad delay makes the job fail instead."""
        try:
            return answer_for_snooze(snooze)
        except (TypeError, ValueError) as bad_delay:
            # Only the class Worker has an answer_to_bad_snooze: for a delay of the wrong type, it
            # sends nothing, and the message comes again when its lease ends.
            if isinstance(bad_delay, TypeError) and self._mode.answer_to_bad_snooze is not None:
                _log_with_traceback(call, bad_delay)
                return self._mode.answer_to_bad_snooze
            return self.answer(call, bad_delay)

    def _delay_after_conflict(self, call: Call) -> str | None:
        return conflict_delay(self._backlog.count_conflict(call), random.random())

    def _is_fault_of_runner(self, call: Call, error: BaseException) -> bool:
        """Is the runner or its set-up to blame, and not the job?"""
        # Ctrl-C and an ORM on the wrong database would have hit any job.
        if isinstance(error, (KeyboardInterrupt, WrongDatabase)):
            return True

        # A connection that the runner or the kernel has cut may surface as any error.
        return call.transaction is not None and call.transaction.was_cut

    def _log(self, call: Call, error: BaseException, answer: Answer) -> None:
        """Log a failure. Only the failure of a single job gets a traceback."""
        if answer.kind == "release" or self._mode.is_logged_briefly(error):
            message = "message %s will be delivered again: %s"
            warn_about(call, message, call.first_id, brief_reason(error))
        elif len(call.rows) == 1:
            _log_with_traceback(call, error)
        elif not call.lane.is_halved:
            # A failed batch is run again in halves. is_halved marks those halves, whose failures
            # are not logged again until a single job fails.
            message = "a batch of %s messages failed, and is run again in parts: %s"
            warn_about(call, message, len(call.rows), brief_reason(error))
