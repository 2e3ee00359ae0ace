"""Running a call in the caller's own transaction, whichever library that belongs to. No library is imported here."""

from __future__ import annotations

import re
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Callable, Coroutine, Generic, TypeVar
from weakref import WeakKeyDictionary

from .extension import FIND, FIND_JOBS, JOBS_MISSING, Extension

T = TypeVar("T")
if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

# By the query that finds it, and by the driver's connection, which outlives sessions and belongs to one database.
_extensions: dict[str, WeakKeyDictionary[Any, Extension]] = {
    FIND: WeakKeyDictionary(),
    FIND_JOBS: WeakKeyDictionary(),
}


@dataclass
class Call(Generic[T]):
    """A statement with parameters of the form %(name)s, and the function that turns its rows into a result."""

    sql: str
    values: dict[str, Any]
    result: Callable[[list[Any]], T]
    find: str = FIND  # finds the extension that "qlog." stands for


def _is(db: object, module: str, *classes: str) -> bool:
    return module in sys.modules and isinstance(
        db, tuple(getattr(sys.modules[module], name, ()) for name in classes)
    )


def _sqlalchemy_rows(connection: Any, sql: str, values: dict[str, Any]) -> list[Any]:
    sql = re.sub(
        r"%%|%\((\w+)\)s",
        lambda found: f":{found[1]}" if found[1] else "%",
        sql.replace(":", r"\:"),
    )
    # Outside a transaction, SQLAlchemy 1.4 commits an INSERT, but would roll a SELECT back.
    statement = sys.modules["sqlalchemy"].text(sql).execution_options(autocommit=True)
    return list(connection.execute(statement, values))


def _adapt(db: Any) -> tuple[object, Callable[[str, dict[str, Any]], list[Any]]]:
    """Return the driver's connection, and a function that runs a statement whatever the connection's row factory."""

    def rows(cursor: Any, sql: str, values: dict[str, Any], **options: object) -> list[Any]:
        with cursor:
            cursor.execute(sql, values, **options)
            return list(cursor.fetchall())

    if _is(db, "sqlalchemy.orm", "Session", "scoped_session"):
        db = db.connection()
    if _is(db, "sqlalchemy.engine", "Connection"):
        return db.connection.dbapi_connection, lambda *call: _sqlalchemy_rows(db, *call)
    if _is(db, "psycopg", "Connection"):
        psycopg = sys.modules["psycopg"]
        return db, lambda *call: rows(
            psycopg.Cursor(db, row_factory=psycopg.rows.tuple_row), *call, prepare=False
        )
    if _is(db, "psycopg2.extensions", "connection"):
        return db, lambda *call: rows(
            db.cursor(cursor_factory=sys.modules["psycopg2.extensions"].cursor), *call
        )
    if getattr(db, "vendor", None) == "postgresql":  # Django
        db.ensure_connection()
        return db.connection, lambda *call: rows(db.cursor(), *call)
    raise TypeError(
        f"expected a connection of psycopg, psycopg2, SQLAlchemy or Django, or a Session, not {type(db).__name__}; "
        "asynchronous ones need the functions that end in _async"
    )


def _run(db: Any, call: Call[T]) -> T:
    connection, rows = _adapt(db)
    # The extension is remembered only while calls succeed, because it can move to another schema.
    extension = _forget(call.find, connection) or _found(call.find, rows(call.find, {}))
    found = rows(extension.qualify(call.sql), call.values)
    _remember(call.find, connection, extension)
    return call.result(found)


async def _run_async(db: Any, call: Call[T]) -> T:
    if _is(db, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        db = db()
    if _is(db, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        result: T = await db.run_sync(_run, call)
        return result
    if not _is(db, "psycopg", "AsyncConnection"):
        raise TypeError(
            f"expected an AsyncConnection of psycopg or SQLAlchemy, or an AsyncSession, not {type(db).__name__}"
        )
    psycopg = sys.modules["psycopg"]
    async with psycopg.AsyncCursor(db, row_factory=psycopg.rows.tuple_row) as cursor:
        extension = _forget(call.find, db) or _found(
            call.find, await (await cursor.execute(call.find, prepare=False)).fetchall()
        )
        await cursor.execute(extension.qualify(call.sql), call.values, prepare=False)
        _remember(call.find, db, extension)
        return call.result(await cursor.fetchall())


def _found(find: str, rows: list[Any]) -> Extension:
    if not rows and find == FIND_JOBS:
        raise RuntimeError(JOBS_MISSING)
    return Extension(*next(iter(rows), ()))


def _forget(find: str, connection: object) -> Extension | None:
    return _extensions[find].pop(connection, None) if connection in _extensions[find] else None


def _remember(find: str, connection: object, extension: Extension) -> None:
    if type(
        connection
    ).__weakrefoffset__:  # SQLAlchemy's wrappers of asynchronous drivers allow no weak reference.
        _extensions[find][connection] = extension


def blocking(prepare: Callable[P, Call[T]]) -> Callable[Concatenate[Any, P], T]:
    """Make a function that takes a connection and then the arguments of prepare, and runs the call."""

    def function(db: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return _run(db, prepare(*args, **kwargs))

    function.__doc__ = prepare.__doc__
    return function


def awaitable(
    prepare: Callable[P, Call[T]],
) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    """Like blocking, for asynchronous connections."""

    async def function(db: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await _run_async(db, prepare(*args, **kwargs))

    function.__doc__ = prepare.__doc__
    return function
