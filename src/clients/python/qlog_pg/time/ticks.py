"""The moments at which a schedule ticks. All moments are seconds since 1970."""

from __future__ import annotations

import math
from datetime import datetime, timedelta, timezone, tzinfo

from .cron import Cron

_EPOCH = datetime(1970, 1, 1)
_SHIFT_MAX = 7200  # No zone moves its clocks by more seconds for summer time.


def tick_text(tick: float) -> str:
    return f"{datetime.fromtimestamp(tick, timezone.utc):%Y-%m-%dT%H:%M:%SZ}"


class Ticks:
    """A cron expression in a time zone.

    A time that the clock skips comes that much later. A time that the clock repeats comes once,
    unless the schedule runs every hour.
    """

    def __init__(self, cron: Cron, zone: tzinfo) -> None:
        self._cron = cron
        self._zone = zone

    def after(self, moment: float) -> float:
        """Return the first tick after a moment, or infinity after the last tick."""
        best = math.inf
        wall = self._cron.after(self._earliest_wall_time(moment))
        while wall is not None:
            # `fold` chooses between the two moments that a local time may mean around a change of
            # summer time. At all other times, they are equal.
            first = self._moment_of(wall, fold=0)
            second = self._moment_of(wall, fold=1)
            is_repeated = second > first

            # When the clock is put back, a wall time comes twice. Only a schedule that runs every
            # hour ticks both times.
            for tick in [first, second] if is_repeated and self._cron.runs_hourly else [first]:
                if tick > moment:
                    best = min(best, tick)
            if min(first, second) >= best:  # No later time on the wall can come earlier.
                break
            wall = self._cron.after(wall)
        return best

    def latest_between(self, start: float, end: float) -> float | None:
        """Return the last tick after start and not after end, or None."""
        latest = self.after(start)
        if latest > end:
            return None

        # There may be a great many ticks. So look back from the end, twice as far each time.
        back = 1  # seconds
        while latest <= end - back:
            candidate = self.after(end - back)
            if candidate <= end:  # Otherwise that stretch has no tick.
                latest = candidate
            back *= 2

        # A few ticks may still lie between the one found and the end.
        return max([latest, *self.between(latest, end)])

    def between(self, start: float, end: float) -> list[float]:
        """Return all ticks after start and not after end."""
        ticks = []
        tick = self.after(start)
        while tick <= end:
            ticks.append(tick)
            tick = self.after(tick)
        return ticks

    def _earliest_wall_time(self, moment: float) -> datetime:
        """Return the time on the wall. Near a change of summer time, take the lower offset."""
        offsets = [
            datetime.fromtimestamp(nearby, self._zone).utcoffset() or timedelta()
            for nearby in (moment - _SHIFT_MAX, moment + _SHIFT_MAX)
        ]
        return _EPOCH + timedelta(seconds=int(moment)) + min(offsets)

    def _moment_of(self, wall: datetime, fold: int) -> int:
        return int(wall.replace(tzinfo=self._zone, fold=fold).timestamp())
