"""Where a Worker differs from a Runner."""

from __future__ import annotations

import asyncio

import psycopg

from ..call.call import Call
from ..call.mode import Mode
from ..db.job_db import JobDbTransaction
from ..db.sql_text import ENDED_EARLY
from ..rules.answers import LAPSE, Answer
from ..rules.errors import LEASE_LOST, Blameless, Snooze, brief_reason, sqlstate
from ..rules.pop_size import Load


class _WorkerTransaction(JobDbTransaction):
    """The handler of a Worker may commit, and its session keeps its settings from job to job."""

    handler_may_commit = True
    keeps_settings = True

    # Earlier versions had a savepoint of this name, by which programs recognize the error.
    _ended_unnoticed = f"{ENDED_EARLY} (qlog_handler)"

    def _check_early_end(self) -> None:
        pass

    def _put_back(self) -> None:
        self._tools.pool.put(self.handle)

    async def _begin_now(self) -> None:
        """Try a strict ack first, so that no handler runs for a message that is not ours."""
        trial = ["BEGIN", self._ack(strict=True), "ROLLBACK"]

        # qlog_router forwards an ack to another server, where it cannot be rolled back.
        if self._servers.features.is_router:
            trial = []
        try:
            self._note_opened(await self._execute([*trial, *self._opening()], is_tagged=True))
        except psycopg.Error as error:
            if sqlstate(error) != LEASE_LOST:
                raise
            self._is_sound = True
            raise Blameless(str(error)) from error  # The job goes back without using up an attempt.


class WorkerMode(Mode):
    borrows_connections = True  # It needs no more connections than it has handlers.
    finds_cancels = False
    records_outcomes = False
    reports_deaths = False
    transaction_class = _WorkerTransaction

    def __init__(self, *, batch: int, wait: str | None, renew: bool) -> None:
        self.pop_max = batch
        self.ahead_max = batch - 1
        self.wait = wait
        self.renews_leases = renew

    def room_for(self, load: Load) -> int:
        """A pop uses the connection of a free slot, and so do answers that are on their way."""
        free_slots = load.free_slots - 1 if load.unanswered > 0 else load.free_slots
        return free_slots + load.missing_ahead if free_slots > 0 else 0

    def ends_run(self, error: BaseException) -> bool:
        """An exception that is no Exception, such as SystemExit, comes out of run()."""
        return not isinstance(error, (Exception, asyncio.CancelledError))

    def after_failure(self, call: Call, error: BaseException, answer: Answer) -> Answer:
        if answer.kind != "nack":
            return answer
        if isinstance(error, TypeError) and isinstance(error.__cause__, Snooze):
            return LAPSE  # For a delay of the wrong type, the message waits for its lease's end.
        if call.transaction is None:  # Only a payload fails so early, and its cause says why.
            error = error.__cause__ or error
        return Answer("nack", brief_reason(error))
