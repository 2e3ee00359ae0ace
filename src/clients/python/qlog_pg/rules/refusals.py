"""What a runner holds back after a job has raised Unavailable, or has paused its key.

The server pauses the queue or the key only when it gets that job's answer. Until then nothing is
popped. The messages that were popped before, and would call the same service, go back.
"""

from __future__ import annotations

from dataclasses import dataclass

from .answers import BackOff
from .lease import PARTITION, Lease, Row

# Pops wait at most so many seconds for an answer, as its message may be locked for long.
ANSWER_PATIENCE = 1

# As on the server, so many keys that are refused without a success in between show an outage.
OUTAGE_KEYS = 3


@dataclass
class Refusal:
    back_off: BackOff
    queue: str
    partitions: set[str] | None  # None stands for the whole queue.
    at: float
    is_answered: bool = False

    def mark(self, lease: Lease) -> None:
        """Note in a lease which of its messages must not start."""
        if lease.queue != self.queue:
            return
        if self.partitions is None:
            lease.is_refused = True
        else:
            lease.refused_partitions |= self.partitions


class Refusals:
    """The refusals since the last pop has begun."""

    def __init__(self) -> None:
        self._recent: list[Refusal] = []
        self.keys_in_a_row: dict[str, set[str]] = {}  # for each queue, until a job succeeds

    def add(self, back_off: BackOff, lease: Lease, rows: list[Row], now: float) -> Refusal:
        keys = {row[PARTITION] for row in rows}
        is_for_queue = not back_off.only_partition and self._shows_outage(lease.queue, keys)
        if not lease.policy.orders(""):
            keys.discard("")  # Its messages share no key, so the server lets them go on.
        refusal = Refusal(back_off, lease.queue, None if is_for_queue else keys, now)
        self._recent.append(refusal)
        return refusal

    def _shows_outage(self, queue: str, keys: set[str]) -> bool:
        in_a_row = self.keys_in_a_row.setdefault(queue, set())
        if len(in_a_row) < OUTAGE_KEYS:
            in_a_row |= keys
        return "" in in_a_row or len(in_a_row) >= OUTAGE_KEYS

    def note_answered(self, back_off: BackOff) -> None:
        for refusal in self._recent:
            if refusal.back_off is back_off:
                refusal.is_answered = True

    def delay_pops(self, now: float) -> bool:
        """Might a pop still bring messages that the server is about to hold back?"""
        return any(
            not refusal.is_answered and now < refusal.at + ANSWER_PATIENCE
            for refusal in self._recent
        )

    def note_pop(self) -> None:
        """A pop begins, for which the server decides alone."""
        self._recent.clear()

    def mark(self, lease: Lease) -> None:
        """Mark a new lease, whose pop may have overtaken an answer."""
        for refusal in self._recent:
            # What arrives after the end of the pause may run.
            if lease.popped_at < refusal.at + refusal.back_off.seconds:
                refusal.mark(lease)
