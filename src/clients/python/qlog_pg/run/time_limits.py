"""Which calls have run out of time. Each function returns a call's answer, or None to leave it."""

from __future__ import annotations

from ..rules.answers import RELEASE, Answer, answer_for_timeout
from ..rules.settings import Settings
from .call import Call
from .handling import Stall


def if_overdue(settings: Settings, now: float, call: Call) -> Answer | None:
    if now > call.deadline + call.stalled:
        return answer_for_timeout(settings.timeout_of(call.lease.queue))
    return None


def if_without_connection(now: float, call: Call) -> Answer | None:
    """An ORM's pool that hangs is not the job's fault."""
    return RELEASE if now > call.connect_deadline + call.stalled else None


def if_stalled_for_good(settings: Settings, stall: Stall, call: Call) -> Answer | None:
    """If one step blocks the event loop for longer than a call's limit, it may never end."""
    limit = settings.timeout_of(call.lease.queue)
    if call.slot is stall.slot or stall.seconds <= limit:
        return None
    if stall.slot is None:
        return answer_for_timeout(limit)  # The cause may be a task that this handler has started.
    return RELEASE


def stop_clocks(calls: list[Call], stall: Stall, seconds: float) -> None:
    """The event loop was blocked for so many seconds. They count only against the blocker."""
    for call in calls:
        if call.slot is not stall.slot:
            call.stalled += seconds
