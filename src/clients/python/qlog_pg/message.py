"""A path from which applications import these names."""

from .legacy.message import Message
from .rules.errors import Reject, Snooze
from .time.durations import Duration

__all__ = ["Duration", "Message", "Reject", "Snooze"]
