"""The connections for the runner's own statements. Its threads share them, so that one is enough on a full server."""

from __future__ import annotations

import threading
from collections import deque
from typing import Any


class OwnConnections:
    def __init__(self) -> None:
        self.count = 0  # idle or in use
        self.opening = threading.Lock()  # for handlers that find none
        self._changed = threading.Condition()
        self._idle: list[Any] = []
        self._turns: deque[object] = deque()
        self._is_closed = False

    def _drop_ended(self) -> None:
        """A server sends nothing on an idle connection but the news of its end."""
        while self._idle and self._idle[-1].qlog_line.has_input():
            self.drop(self._idle.pop())

    def has_one(self) -> bool:
        with self._changed:
            self._drop_ended()
            return self.count > 0

    def take(self, patience: float) -> Any:
        """Return an idle connection, or None. Callers wait in the order of their arrival, or the fetcher would keep it for ever."""
        with self._changed:
            self._drop_ended()
            self._turns.append(turn := object())
            is_due = self._changed.wait_for(
                lambda: not self.count or self._turns.index(turn) < len(self._idle), patience
            )
            self._turns.remove(turn)
            return self._idle.pop() if is_due and self._idle else None

    def note_opened(self) -> None:
        with self._changed:
            self.count += 1

    def put(self, connection: Any) -> None:
        with self._changed:
            if self._is_closed:
                return self.drop(connection)
            self._idle.append(connection)
            self._changed.notify_all()

    def drop(self, connection: Any) -> None:
        connection.pgconn.finish()
        connection.qlog_line.close()
        with self._changed:
            self.count -= 1
            self._changed.notify_all()

    def trim(self, count: int) -> None:
        """Close idle connections until only so many are open."""
        with self._changed:
            while self._idle and self.count > count:
                self.drop(self._idle.pop(0))

    def close(self) -> None:
        self._is_closed = True
        self.trim(0)
