"""Beginning the transaction of a call, when its handler or its slot first needs one."""

from __future__ import annotations

import math
from typing import Any, Callable

from ..db.transaction import Transaction, TransactionTools
from ..db.waiting import retry_pauses
from ..rules.errors import Blameless
from ..time.clock import monotonic
from .call import Call, Phase
from .log import warn
from .state import RunState

CONNECT_MIN = 5  # the seconds that an ORM has to give a connection, however short the time limit

# Why a job lacks one of its attributes.
MISSING = {
    "db": "a handler with an ORM has no job.db, "
    "because only one transaction can commit with the ack",
    "session": "job.session needs the option orm=SQLAlchemy(...)",
}
_GIVEN_UP = "the job has ended, or was taken away from its handler"


class Opener:
    def __init__(self, state: RunState, tools: TransactionTools) -> None:
        self._state = state
        self._tools = tools

    async def handle_for(self, call: Call, attribute: str) -> Any:
        """Return job.db or job.session for a handler. The caller holds the lock call.opening."""
        transaction = await self.open(call, Phase.HANDLING)
        if attribute != transaction.gives:
            raise RuntimeError(MISSING[attribute])
        return transaction.handle

    async def open(self, call: Call, phase: Phase) -> Transaction:
        """Return the call's transaction, and begin it if need be. The call must stay in `phase`."""
        if not call.is_in(phase):
            raise RuntimeError(_GIVEN_UP)
        if not call.has_transaction():
            await self._begin_off_the_clock(call, phase)
        assert call.transaction is not None
        return call.transaction

    async def _begin_off_the_clock(self, call: Call, phase: Phase) -> None:
        """The wait for a connection is not the job's fault, so its time limit stands still."""
        time_left = call.deadline - monotonic()
        call.deadline = math.inf

        # If the handler goes on without the transaction, its work is not done.
        call.begin_failure = RuntimeError(
            "the handler ended while it was still waiting for its connection"
        )
        try:
            await self._await_earlier_answers(call)
            await self._begin_with_retries(call, phase)
            call.begin_failure = None
        except Exception as error:
            call.begin_failure = error
            raise
        finally:
            call.deadline = monotonic() + time_left

    async def _await_earlier_answers(self, call: Call) -> None:
        """This call must not commit before the server has the answers that it follows."""
        mode = self._state.mode
        if not mode.awaits_earlier_answers(call):
            return
        start = monotonic()
        while call.lease.unanswered and not call.is_abandoned:
            if mode.gives_up_begin_at_stop and self._state.backlog.is_stopping:
                raise Blameless("the worker is stopping")
            waited = monotonic() - start
            await self._tools.io.sleep(min(0.001 + waited / 10, 0.1))

    async def _begin_with_retries(self, call: Call, phase: Phase) -> None:
        """Try until there is a connection, or the run stops."""
        # The first connection may have died while it was idle, so the second try comes at once.
        if await self._try_to_begin(call, phase) is None:
            return
        for pause in retry_pauses():
            loss = await self._try_to_begin(call, phase)
            if loss is None:
                return
            if self._state.backlog.is_stopping:
                raise Blameless(f"no connection: {loss}") from loss
            warn("trying again: %s", loss)
            await self._tools.io.sleep(pause)

    async def _try_to_begin(self, call: Call, phase: Phase) -> BaseException | None:
        """Return None after a success, or the error if no connection was to be had."""
        orm = self._state.settings.orm_of(call.lease.queue)
        make: Callable[..., Transaction] = self._state.mode.transaction
        if orm is not None:
            make = orm.transaction
        transaction = make(self._tools, call.lease, call.rows, call.lane.ready_at)
        call.transaction = transaction
        try:
            _check_wanted(call, phase)
            if orm is None:
                await transaction.begin()
            else:
                await self._begin_in_time(call, transaction)
            _check_wanted(call, phase)
        except BaseException as error:
            is_lost = not isinstance(error, Blameless) and transaction.is_lost(error)
            await transaction.close()
            if not is_lost:
                raise
            self._state.servers.note_refusal(error)
            return error
        transaction.is_ready = True
        return None

    async def _begin_in_time(self, call: Call, transaction: Transaction) -> None:
        """Begin on an ORM's connection. Its pool can hang, so this has a deadline of its own."""
        await self._tools.connect_runner()
        time_limit = self._state.settings.timeout_of(call.lease.queue)
        call.connect_deadline = monotonic() + max(time_limit, CONNECT_MIN)
        try:
            await transaction.begin()
        finally:
            call.connect_deadline = math.inf


def _check_wanted(call: Call, phase: Phase) -> None:
    if not call.is_in(phase):
        raise Blameless(_GIVEN_UP)
