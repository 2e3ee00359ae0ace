"""What follows when a call fails: its answer, a line in the log, and rarely the end of the run."""

from __future__ import annotations

import random
from typing import Callable

import psycopg

from ..db.job_db import JobDbTransaction
from ..db.transaction import TransactionTools
from ..orm.django import drop_broken_connections
from ..rules.answers import RELEASE, Answer, answer_for, answer_for_snooze
from ..rules.backoff import conflict_delay
from ..rules.errors import Blameless, Snooze, WrongDatabase, brief_reason, is_conflict
from ..rules.lease import ATTEMPT
from .call import Call
from .log import warn
from .state import RunState


def _log_with_traceback(call: Call, error: BaseException) -> None:
    attempt = call.rows[0][ATTEMPT]
    message = 'message %s failed: queue "%s", attempt %s'
    warn(message, call.first_id, call.lease.queue, attempt, error=error)


def _is_refused_export(error: BaseException) -> bool:
    """Has pg_export_snapshot() failed? The server refuses it below a savepoint."""
    return isinstance(error, psycopg.Error) and error.diag.source_function == "ExportSnapshot"


class Failures:
    def __init__(
        self, state: RunState, tools: TransactionTools, fail_run: Callable[[BaseException], None]
    ) -> None:
        self._backlog = state.backlog
        self._mode = state.mode
        self._tools = tools
        self._fail_run = fail_run

    def answer(self, call: Call, error: BaseException) -> Answer:
        """Deal with the error of a call, and return what the server is told."""
        if call.is_abandoned:
            return RELEASE  # It has had its answer, so this one is ignored.
        if isinstance(error, Snooze):
            return self._answer_snooze(call, error)
        if self._mode.ends_run(error):
            self._fail_run(error)
        if call.answer is not None:
            return call.answer  # The error came after the work was done.
        drop_broken_connections()
        if call.is_cancelled and isinstance(error, Blameless):
            return RELEASE  # The cancel is in the log already.
        answer = answer_for(
            error,
            conflict_delay=self._delay_after_conflict(call) if is_conflict(error) else None,
            is_excused=self._is_excused(call, error),
            describe=self._mode.reason,
        )
        self._log(call, error, answer)
        return answer

    def _answer_snooze(self, call: Call, snooze: Snooze) -> Answer:
        try:
            return answer_for_snooze(snooze)
        except (TypeError, ValueError) as bad_delay:
            if isinstance(bad_delay, TypeError) and self._mode.answer_to_bad_snooze is not None:
                _log_with_traceback(call, bad_delay)
                return self._mode.answer_to_bad_snooze
            return self.answer(call, bad_delay)

    def _delay_after_conflict(self, call: Call) -> str | None:
        return conflict_delay(self._backlog.count_conflict(call), random.random())

    def _is_excused(self, call: Call, error: BaseException) -> bool:
        """Is the runner or its set-up to blame, and not the job?"""
        transaction = call.transaction
        if isinstance(transaction, JobDbTransaction) and _is_refused_export(error):
            self._tools.uses_savepoint = False  # The next try, and all later jobs, do without.
            return transaction.has_savepoint
        if isinstance(error, (KeyboardInterrupt, WrongDatabase)):
            return True

        # A connection that the runner or the kernel has cut may surface as any error.
        return transaction is not None and transaction.was_cut

    def _log(self, call: Call, error: BaseException, answer: Answer) -> None:
        if answer.kind == "release" or self._mode.is_logged_briefly(error):
            warn("message %s will be delivered again: %s", call.first_id, brief_reason(error))
        elif len(call.rows) == 1:
            _log_with_traceback(call, error)
        elif not call.lane.is_halved:  # A batch is logged once, not for each of its parts.
            message = "a batch of %s messages failed, and is run again in parts: %s"
            warn(message, len(call.rows), brief_reason(error))
