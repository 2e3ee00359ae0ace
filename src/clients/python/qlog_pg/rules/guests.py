"""Which jobs are suspects, and when one may run beside other jobs. See doc/internals/runner.md.

Such a suspect is a guest. If it kills the process, no job may die or look as guilty as it does. So
it never runs beside another suspect or a last attempt.
"""

from __future__ import annotations

import math
from typing import Callable, Collection

from .turns import TURN_MIN

SUSPECT_FROM = 2  # leases that have expired in a row. So one crash slows no runner down.
ALONE_FROM = 4
PASS_MIN, PASS_MAX = 0.05, 10.0  # seconds
GONE = 2 * PASS_MAX  # A suspect that has not come again by then has run elsewhere.


def is_suspect(expiries: int, is_last: bool) -> bool:
    """A last attempt gets no second chance, so one expiry is enough."""
    return expiries >= (1 if is_last else SUSPECT_FROM)


def must_run_alone(expiries: int, is_last: bool) -> bool:
    """Ask this only about a suspect."""
    return is_last or expiries >= ALONE_FROM


class Guests:
    """Guests and last attempts take turns. All times are those of a monotonic clock.

    While a suspect waits for the running last attempts, a bar keeps new ones from starting.
    """

    def __init__(self) -> None:
        self._is_guest_running: Callable[[], bool] | None = None
        self._since = 0.0  # when the guest has started, or a suspect has begun to wait
        self._held_up_at = self._last_attempts_until = self._barred_until = -math.inf
        self._barred_at: float | None = None
        self._blockers: Collection[object] = ()  # the last attempts that have outlasted the bar

    def has_guest(self, now: float) -> bool:
        if self._is_guest_running is not None and not self._is_guest_running():
            self._is_guest_running = None
            self._last_attempts_until = now + (now - self._since)
        return self._is_guest_running is not None

    def bars_last_attempts(self, now: float) -> bool:
        return self.has_guest(now) or now < min(self._barred_until, self._held_up_at + GONE)

    def note_start(self, now: float, is_running: Callable[[], bool]) -> None:
        self._is_guest_running = is_running
        self._since = now
        self._held_up_at = -math.inf

    def note_held_up(self, now: float, last_attempts: Collection[object]) -> None:
        """A suspect goes back, because these last attempts are running."""
        if now > self._held_up_at + GONE:
            self._since, self._barred_at, self._barred_until = now, None, -math.inf
        self._held_up_at = now
        if now < max(self._last_attempts_until, self._barred_until):
            return

        # Beside a blocker, another bar would be in vain. Its end shows how long the next must be.
        if self._barred_at is None:
            self._bar(now, TURN_MIN)
        elif not self._blockers:
            self._blockers = last_attempts
        elif not any(each in last_attempts for each in self._blockers):
            self._bar(now, 2 * (now - self._barred_at))

    def _bar(self, now: float, seconds: float) -> None:
        self._since = self._barred_at = now
        self._barred_until = now + seconds
        self._blockers = ()

    def pass_delay(self, now: float) -> float:
        """Return the seconds for which to put off a message that cannot start now.

        They grow with the wait, because each delivery uses up some of a rate limit.
        """
        return min(max(now - self._since, PASS_MIN), PASS_MAX)
