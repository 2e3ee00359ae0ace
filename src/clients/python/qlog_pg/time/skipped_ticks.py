"""Finding the ticks of a schedule that no runner has pushed. Moments are seconds since 1970."""

from __future__ import annotations

from .ticks import Ticks, tick_text

_SETTING_UP = 60  # seconds after the creation of a queue, by which its runners have started


class SkippedTicks:
    def __init__(self, ticks: Ticks) -> None:
        self._ticks = ticks
        self._settled: float | None = None  # Each tick up to here is pushed or reported.
        self._expected_from: float | None = None

    def note_pushed(self, tick: float) -> None:
        self._settled = max(tick, self._settled or 0)

    def note_record(self, tick: float | None, queue_created_at: float | None) -> None:
        """Take the server's latest tick. A new schedule has none, and a crash erases it."""
        if tick is not None:
            self.note_pushed(tick)
        elif queue_created_at is not None:
            self._expected_from = queue_created_at + _SETTING_UP

    def take(self, until: float) -> str | None:
        """Describe the ticks up to a moment that are neither pushed nor reported, if any."""
        is_known = self._settled is not None
        since = self._settled if is_known else self._expected_from
        self._settled = max(until, self._settled or 0)
        last = None if since is None else self._ticks.latest_between(since, until)
        if since is None or last is None:
            return None
        if not is_known:
            return f"has no record of a tick, and pushes none up to {tick_text(last)}"
        first = self._ticks.after(since)
        if first == last:
            return f"has skipped the tick of {tick_text(last)}"
        return f"has skipped the ticks from {tick_text(first)} to {tick_text(last)}"
