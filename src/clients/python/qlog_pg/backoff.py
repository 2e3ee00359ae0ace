"""Bounds for the failures that cost no attempt. The server does not count those, so the runner does."""

from __future__ import annotations

import random
import threading
from collections import OrderedDict

from .task import ATTEMPT, ID, Row

CONFLICTS_MAX = 10  # in one attempt
FAILURES_MAX = (
    3  # After so many single messages of a batch have failed in a row, it is not split further.
)
DOUBLINGS_MAX = 5  # of the delay of a batch
REMEMBERED = 10000


class Postponements:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._counts: OrderedDict[tuple[str, int], int] = OrderedDict()

    def _count(self, rows: list[Row]) -> int:
        most = 0
        with self._lock:
            for row in rows:
                key = row[ID], row[ATTEMPT]
                self._counts[key] = self._counts.pop(key, 0) + 1
                most = max(most, self._counts[key])
            while len(self._counts) > REMEMBERED:
                self._counts.popitem(last=False)
        return most

    def of_conflict(self, rows: list[Row]) -> str | None:
        """Count a conflict. Return the delay of the release, or None if it must cost an attempt."""
        count = self._count(rows)
        return (
            f"{min(0.005 * 2**count, 1) * random.uniform(0.5, 1):.3f} s"
            if count <= CONFLICTS_MAX
            else None
        )

    def of_batch(self, rows: list[Row]) -> int:
        """Count a failure. Return the number of the retry whose delay the messages get."""
        return min(self._count(rows), 1 + DOUBLINGS_MAX)
