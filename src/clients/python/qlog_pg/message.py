"""What a handler receives, and what it may raise."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Optional, Union
from uuid import UUID

Duration = Union[timedelta, str]


@dataclass(frozen=True)
class Message:
    """A leased message. The payload and the headers are decoded JSON."""

    queue: str
    message_id: UUID
    partition: str
    attempt: int
    payload: Any
    payload_bytes: Optional[bytes]
    headers: Any
    dedup_id: Optional[str]
    pushed_at: datetime
    lease_id: int


class Reject(Exception):
    """Raise this in a handler to make the message a dead letter without retries."""


class Snooze(Exception):
    """Raise this in a handler to put the message off without using up an attempt."""

    def __init__(self, delay: Duration) -> None:
        """The delay is a timedelta, or a string such as "5 min"."""
        super().__init__(delay)
        self.delay = delay
