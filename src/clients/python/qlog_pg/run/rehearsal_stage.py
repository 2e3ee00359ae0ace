"""Steps in run_job(): each is a savepoint, no record is stored, and nothing waits.

Words used here:
- call: one call of a handler, with one job or one batch.
- record: what is stored of one step, sleep or event. It is known by its kind and its name.
- interlude: what a handler does outside its steps. A replay repeats it, so it must not write.
"""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING, Callable

from ..db.journal import Record, Records
from ..rules.settings import Settings
from .call import Call

if TYPE_CHECKING:
    from .rehearsal import Rehearsal


class RehearsalStage:
    """The Stage of a call in run_job(). `events` has the payloads as JSON."""

    def __init__(
        self, rehearsal: Rehearsal, settings: Settings, call: Call, events: dict[str, str]
    ) -> None:
        self._rehearsal = rehearsal
        self._is_batch = bool(settings.handlers[call.lease.queue].batch)
        self._events = events

    async def load(self) -> Records:
        if self._is_batch:
            raise RuntimeError("a batch handler cannot have steps, sleeps or waits")
        return {}

    def is_in_own_block(self) -> bool:
        return self._rehearsal.is_in_own_block()

    async def end_interlude(self) -> bool:
        return not await self._rehearsal.has_stray_write()

    async def begin_step(self) -> None:
        await self._rehearsal.commit_part()
        await self._rehearsal.begin_part(is_step=True)

    async def call_step(self, function: Callable[[], object]) -> object:
        return await self._rehearsal.call_step(function)

    async def commit_step(self, name: str, result: str | None) -> None:
        await self._rehearsal.commit_part()
        await self._rehearsal.begin_part(is_step=False)

    async def roll_back_step(self) -> None:
        await self._rehearsal.roll_back_part()
        await self._rehearsal.begin_part(is_step=False)

    async def sleep(self, name: str, end: str | datetime) -> bool:
        return True

    async def wait_for(self, name: str, timeout: str | None) -> Record:
        if name in self._events:
            return Record("done", self._events[name])
        if timeout is None:
            raise RuntimeError(
                f"the job would wait for ever; give run_job() events={{{name!r}: ...}}"
            )
        return Record("timed out")

    def refuse(self, ending: BaseException) -> None:
        """The connection is the test's own. What the handler still writes is rolled back."""
