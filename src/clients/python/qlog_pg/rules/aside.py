"""The pushes of a Producer that wait for the dedup id of an open transaction.

They cannot wait in the server, because that would hold up the producer's only connection. So each
is tried again now and then. Later pushes with the same dedup id keep their places behind it.
"""

from __future__ import annotations

from collections import deque

from .errors import sqlstate
from .sharing import DedupKey, Push

_PAUSE_SECONDS = 0.1  # between two tries of a push

_CONTEXT = "while waiting for another transaction's dedup id"  # The server never translates it.


def is_lock_timeout(error: BaseException) -> bool:
    return sqlstate(error) == "55P03"


def is_wait_for_twin(error: BaseException) -> bool:
    """Did the statement give up waiting for a transaction that has pushed one of its dedup ids?"""
    context = getattr(getattr(error, "diag", None), "context", None)
    return is_lock_timeout(error) and _CONTEXT in (context or "")


class Aside:
    """A line of pushes for each such dedup id. It is true while there is a line."""

    def __init__(self) -> None:
        self._lines: dict[DedupKey, deque[Push]] = {}
        self._tries: deque[tuple[float, DedupKey]] = deque()  # when each line is next
        self._tried: Push | None = None  # It has left its line for a try.
        self.size = 0  # of the pushes in the lines

    def __bool__(self) -> bool:
        return bool(self._lines)

    def holds_up(self, push: Push) -> bool:
        """If an earlier push waits for this one's dedup id, put it in line and return True."""
        if push is self._tried or push.dedup_key not in self._lines:
            return False
        self._lines[push.dedup_key].append(push)
        self.size += push.size
        return True

    def put(self, push: Push, now: float) -> None:
        """A push has met an open transaction. It is the first of its line."""
        self._lines.setdefault(push.dedup_key, deque()).appendleft(push)
        self._tries.append((now + _PAUSE_SECONDS, push.dedup_key))
        self.size += push.size
        self._tried = None

    def begin_try(self, now: float) -> Push | None:
        """Take out the push whose pause is over, if there is one."""
        if not self._tries or self._tries[0][0] > now:
            return None
        _, key = self._tries.popleft()
        self._tried = self._lines[key].popleft()
        self.size -= self._tried.size
        return self._tried

    def end_try(self) -> None:
        """Unless the push has been put back, the next one of its line may go at once."""
        tried, self._tried = self._tried, None
        if tried is None:
            return
        if self._lines[tried.dedup_key]:
            self._tries.appendleft((0, tried.dedup_key))
        else:
            del self._lines[tried.dedup_key]

    def take_all(self) -> list[Push]:
        """Remove all pushes that are in a line, and return them."""
        pushes = [push for line in self._lines.values() for push in line]
        self._lines.clear()
        self._tries.clear()
        self._tried = None
        self.size = 0
        return pushes
