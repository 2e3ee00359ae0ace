"""Which calls have run out of time. Each function returns a call's answer, or None to leave it."""

from __future__ import annotations

from ..rules.answers import RELEASE, Answer, answer_for_timeout
from ..rules.settings import Settings
from .call import Call
from .handling import Stall
from .mode import Mode


def if_overdue(settings: Settings, mode: Mode, now: float, call: Call) -> Answer | None:
    if now > call.deadline + call.stalled:
        answer = answer_for_timeout(settings.timeout_of(call.lease.queue))
        return mode.after_time_limit(call, answer)
    return None


def error_of(settings: Settings, call: Call) -> TimeoutError:
    """Return an error that stands for a call's time limit, which raises none."""
    reason = str(answer_for_timeout(settings.timeout_of(call.lease.queue)).detail)
    return TimeoutError(reason.removeprefix("TimeoutError: "))


def if_without_connection(now: float, call: Call) -> Answer | None:
    """An ORM's pool that hangs is not the job's fault."""
    return RELEASE if now > call.connect_deadline + call.stalled else None


def if_stalled_for_good(settings: Settings, stall: Stall, call: Call) -> Answer | None:
    """Return the answer for a call if the event loop is blocked for longer than its time limit.

    Return None to let the call run on. A call's clock stands still while something else blocks the
    loop, so without this it might wait for ever. stall.slot is the blocking slot, or None if the
    blocker is not a slot.
    """
    limit = settings.timeout_of(call.lease.queue)

    # The blocker's own clock runs on, so if_overdue() deals with it.
    if call.slot is stall.slot or stall.seconds <= limit:
        return None
    if stall.slot is None:
        return answer_for_timeout(limit)  # The cause may be a task that this handler has started.
    return RELEASE  # Another job is to blame.


def stop_clocks(calls: list[Call], stall: Stall, seconds: float) -> None:
    """The event loop was blocked for so many seconds. They count only against the blocker."""
    for call in calls:
        if call.slot is not stall.slot:
            call.stalled += seconds
