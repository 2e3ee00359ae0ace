"""A path from which applications import these names."""

from .legacy.message import Message
from .legacy.worker import Worker

__all__ = ["Message", "Worker"]
