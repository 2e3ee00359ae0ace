"""Running statements and jobs in the transactions of other libraries."""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = ["Django", "SQLAlchemy"]

# These two need psycopg 3, which a producer may lack. So they are imported at their first use.
if TYPE_CHECKING:
    from .django import Django
    from .sqlalchemy import SQLAlchemy
else:

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f".{name.lower()}", __name__), name)
