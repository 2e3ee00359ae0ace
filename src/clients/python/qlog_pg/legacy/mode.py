"""Where a Worker differs from a Runner."""

from __future__ import annotations

import asyncio

import psycopg

from ..call.call import Call
from ..call.mode import Mode
from ..db.job_db import JobDbTransaction
from ..db.sql_text import ENDED_EARLY
from ..rules.answers import LAPSE
from ..rules.errors import LEASE_LOST, Blameless, brief_reason, sqlstate
from ..rules.pop_size import Load


class WorkerMode(Mode):
    borrows_connections = True  # It needs no more connections than it has handlers.
    may_block_in_libpq = False  # A slot may be the main thread, which must handle signals.
    keeps_policies_fresh = False
    finds_cancels = False
    records_outcomes = False
    gives_up_begin_at_stop = True  # The server may be away, and its stop has no deadline.
    rejects_bad_payloads = False
    reports_deaths = False
    answer_to_bad_snooze = LAPSE

    def __init__(self, *, batch: int, wait: str | None, atomic: bool, renew: bool) -> None:
        self.pop_max = batch
        self.ahead_max = batch - 1
        self.wait = wait
        self.renews_leases = renew
        self.transaction_class = _AtomicTransaction if atomic else _NoTransaction

    def room_for(self, load: Load) -> int:
        """A pop uses the connection of a free slot, and so do answers that are on their way."""
        free_slots = load.free_slots - 1 if load.unanswered > 0 else load.free_slots
        return free_slots + load.missing_ahead if free_slots > 0 else 0

    def awaits_earlier_answers(self, call: Call) -> bool:
        return True

    def ends_run(self, error: BaseException) -> bool:
        """An exception that is no Exception, such as SystemExit, comes out of run()."""
        return not isinstance(error, (Exception, asyncio.CancelledError))

    def is_logged_briefly(self, error: BaseException) -> bool:
        return sqlstate(error) == LEASE_LOST

    def reason(self, error: BaseException) -> str:
        return brief_reason(error)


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


class _AtomicTransaction(_WorkerTransaction):
    """It begins with a trial of the ack, so that no handler runs for a message that is not ours."""

    async def _begin_now(self) -> None:
        """The trial is a strict ack, which raises LEASE_LOST unless the lease has all messages."""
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


class _NoTransaction(_WorkerTransaction):
    """With atomic=False, the handler runs in autocommit mode, and the ack follows on its own."""

    is_atomic = False
