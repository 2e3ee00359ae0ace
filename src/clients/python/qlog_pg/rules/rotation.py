"""Which queue is served next: that with the fewest running calls, and then that served longest ago.

A queue is *quick* if its last call took less than the horizon. Any other is *slow*, also before
its first call has ended.
"""

from __future__ import annotations

import math
from collections import Counter
from itertools import filterfalse, islice
from typing import Iterable, Mapping, NamedTuple

from .backlog import Lane
from .pop_size import HORIZON


class Ranking(NamedTuple):
    """What the next pop goes by."""

    queues: list[str]  # in the order in which to ask them
    places: Mapping[str, int]  # for some of them, the most calls that the pop may bring


class Rotation:
    def __init__(self, queues: Iterable[str]) -> None:
        # The queue that was served last is at the end. Only the start of a call counts, because the
        # messages of a pop may go back without having run.
        self._by_service = dict.fromkeys(queues)
        self._quick: set[str] = set()

    def note_start(self, queue: str) -> None:
        self._by_service[queue] = self._by_service.pop(queue)

    def note_end(self, queue: str, seconds: float) -> None:
        if seconds < HORIZON:
            self._quick.add(queue)
        else:
            self._quick.discard(queue)

    def order(self, running: Iterable[Lane], ready: Iterable[Lane]) -> list[str]:
        """Return all queues, with the next to be served first."""
        calls = Counter(lane.lease.queue for lane in running)

        # The ready lanes of a slow queue will each keep a slot. Those of a quick one pass through a
        # few slots, and would make it look far better served than it is.
        calls.update(lane.lease.queue for lane in ready if lane.lease.queue not in self._quick)
        queues = self._by_service
        with_calls = sorted(filter(calls.__contains__, queues), key=calls.__getitem__)
        return [*filterfalse(calls.__contains__, queues), *with_calls]

    def limit(self, places: Mapping[str, int], busy: Iterable[str], free: int) -> Mapping[str, int]:
        """While queues compete, let a pop from a slow one fill at most half of the free slots.

        Otherwise it would take all slots that become free together, or that quick jobs leave free
        between two pops, and keep them.
        """
        first_two = list(islice(busy, 2))
        if len(first_two) < 2 and self._quick.isdisjoint(first_two):
            return places
        most = max(math.ceil(free / 2), 1)
        limits = dict.fromkeys(filterfalse(self._quick.__contains__, self._by_service), most)
        return limits | {queue: min(own, limits.get(queue, own)) for queue, own in places.items()}
