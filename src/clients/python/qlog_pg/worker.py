"""A path from which applications import these names."""

from .legacy.worker import Worker
from .message import Message

__all__ = ["Message", "Worker"]
