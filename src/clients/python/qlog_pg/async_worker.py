"""A path from which applications import these names."""

from .legacy.worker import AsyncWorker
from .message import Message

__all__ = ["AsyncWorker", "Message"]
