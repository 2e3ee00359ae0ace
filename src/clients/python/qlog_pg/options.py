"""A path from which applications import this name."""

from .rules.settings import Handler

__all__ = ["Handler"]
