"""How long to wait after a failure. `chance` is always a random number from 0 to 1."""

from __future__ import annotations

from collections import OrderedDict

from .lease import ATTEMPT, ID, Row

DOUBLINGS_MAX = 5
REMEMBERED = 10000  # attempts of messages


def _spread(seconds: float, chance: float) -> float:
    """Take up to half off, so that those who failed together do not come back together."""
    return seconds * (1 - chance / 2)


def retry_pause(failures: int, chance: float) -> float:
    """Return the seconds before the runner tries the server again: from 0.2 up to 3.2."""
    return _spread(0.1 * 2 ** min(failures, DOUBLINGS_MAX), chance)


def retry_of_batch(put_offs: int) -> int:
    """A batch that is put off for the nth time waits like the nth retry, up to a limit."""
    return min(put_offs, 1 + DOUBLINGS_MAX)


class PutOffs:
    """Counts the failures that cost no attempt, as the server does not. It needs a lock."""

    def __init__(self) -> None:
        # By message id and attempt, with the most recent last.
        self._counts: OrderedDict[tuple[str, int], int] = OrderedDict()

    def count(self, rows: list[Row]) -> int:
        """Note that these messages are put off once more, and return the highest of their counts.

        To put off is to release with a delay, after a failed batch. The count starts anew with each
        attempt of a message.
        """
        highest = 0
        for row in rows:
            key = (row[ID], row[ATTEMPT])

            # Removing the key and adding it again moves it to the end, where it is forgotten last.
            self._counts[key] = self._counts.pop(key, 0) + 1
            highest = max(highest, self._counts[key])
        while len(self._counts) > REMEMBERED:
            self._counts.popitem(last=False)  # Forget the oldest.
        return highest
