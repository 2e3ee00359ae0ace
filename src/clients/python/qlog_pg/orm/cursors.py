"""Seeing the statements that a library sends past the ORM, on the driver's connection.

psycopg and psycopg2 make their cursors from the connection's cursor_factory. A cursor whose class
the library chooses itself stays unseen.
"""

from __future__ import annotations

import functools
from importlib import import_module
from typing import Any, Callable

# The methods of either driver that send a statement
_SENDING = ("execute", "executemany", "callproc", "stream", "copy", "copy_expert", "copy_from")

# By the id of a connection, as those of psycopg2 take no attributes.
_watches: dict[int, CursorWatch] = {}


def _watched_method(send: Callable[..., object]) -> Callable[..., object]:
    @functools.wraps(send)
    def watched(cursor: Any, *arguments: object, **options: object) -> object:
        watch = _watches.get(id(cursor.connection))
        if watch is not None:
            watch.before_statement(arguments[0] if arguments else "")
        return send(cursor, *arguments, **options)

    return watched


@functools.lru_cache(maxsize=64)  # A tracing library may make a class for each connection.
def _watched_class(base: type) -> type:
    names = [name for name in _SENDING if hasattr(base, name)]
    methods = {name: _watched_method(getattr(base, name)) for name in names}
    return type(base.__name__, (base,), methods)


class CursorWatch:
    """Until stop(), the connection's new cursors call a function with each statement."""

    def __init__(self, driver: Any, before_statement: Callable[[object], None]) -> None:
        self.before_statement = before_statement
        self._driver = driver
        self._key = id(getattr(driver, "__wrapped__", driver))  # It may be a tracer's proxy.

        # A hook of another job may have given this connection back to its pool.
        if (earlier := _watches.get(self._key)) is not None:
            earlier.stop()
        self._factory = driver.cursor_factory
        base = self._factory or import_module("psycopg2.extensions").cursor
        if isinstance(base, type):
            driver.cursor_factory = _watched_class(base)
        self._watched_factory = driver.cursor_factory
        _watches[self._key] = self

    def stop(self) -> None:
        """This may be repeated."""
        if _watches.get(self._key) is self:
            _watches.pop(self._key, None)
            if self._driver.cursor_factory is self._watched_factory:  # The handler may set one.
                self._driver.cursor_factory = self._factory
