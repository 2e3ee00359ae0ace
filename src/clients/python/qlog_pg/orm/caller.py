"""Running a statement in the caller's own transaction, whichever library that belongs to.

No library is imported here: a connection can only come from one that is loaded.
"""

from __future__ import annotations

import re
import sys
from functools import partial
from typing import Any, Callable, NamedTuple
from weakref import WeakKeyDictionary

from ..db.extension import FIND, FIND_JOBS, JOBS_MISSING, Extension
from ..rules.errors import blame_extension

Values = dict[str, Any]

# By the query that finds the extension, and by the driver's connection. That outlives an ORM's
# sessions, and belongs to one database.
_extensions: dict[str, WeakKeyDictionary[Any, Extension]] = {
    FIND: WeakKeyDictionary(),
    FIND_JOBS: WeakKeyDictionary(),
}


class Statement(NamedTuple):
    sql: str  # with parameters of the form %(name)s
    values: Values
    find: str = FIND  # finds the extension that "qlog." stands for


class _Target(NamedTuple):
    connection: object  # the driver's
    rows: Callable[[str, Values], list[Any]]  # runs a statement, and returns its rows as tuples


def _is(db: object, module: str, *classes: str) -> bool:
    """Is db an instance of one of these classes of a module, if that is loaded?"""
    if module not in sys.modules:
        return False
    return isinstance(db, tuple(getattr(sys.modules[module], name, ()) for name in classes))


def _fetch(cursor: Any, sql: str, values: Values, **options: object) -> list[Any]:
    with cursor:
        cursor.execute(sql, values, **options)
        return list(cursor.fetchall())


def _plain_psycopg_cursor(db: Any, cursor_class: str) -> Any:
    """Make a psycopg cursor that the application's row factory and adapters do not affect.

    `cursor_class` is "Cursor" or "AsyncCursor". Only the adapters for str, bytes and text are put
    back to psycopg's defaults, as our statements need no others.
    """
    psycopg = sys.modules["psycopg"]
    cursor = getattr(psycopg, cursor_class)(db, row_factory=psycopg.rows.tuple_row)
    strings = psycopg.types.string

    # A str is sent without a type, so that the server infers the type from the statement.
    cursor.adapters.register_dumper(str, strings.StrDumperUnknown)
    cursor.adapters.register_dumper(bytes, strings.BytesBinaryDumper)
    cursor.adapters.register_loader("text", strings.TextLoader)
    return cursor


def _psycopg_rows(db: Any, sql: str, values: Values) -> list[Any]:
    # The connection may lead through a pooler that lacks prepared statements.
    return _fetch(_plain_psycopg_cursor(db, "Cursor"), sql, values, prepare=False)


def _psycopg2_rows(db: Any, sql: str, values: Values) -> list[Any]:
    """This ignores the connection's class of cursors, and its way to read text."""
    extensions = sys.modules["psycopg2.extensions"]
    cursor = db.cursor(cursor_factory=extensions.cursor)
    extensions.register_type(extensions.UNICODE, cursor)
    return _fetch(cursor, sql, values)


def _django_rows(db: Any, sql: str, values: Values) -> list[Any]:
    return _fetch(db.cursor(), sql, values)


def _with_colon_parameters(sql: str) -> str:
    """Rewrite %(name)s as :name and %% as %, for SQLAlchemy. Other colons are escaped."""
    escaped = sql.replace(":", r"\:")
    return re.sub(r"%%|%\((\w+)\)s", lambda found: f":{found[1]}" if found[1] else "%", escaped)


def _sqlalchemy_rows(db: Any, sql: str, values: Values) -> list[Any]:
    statement = sys.modules["sqlalchemy"].text(_with_colon_parameters(sql))

    # Outside a transaction, SQLAlchemy 1.4 commits an INSERT, but would roll a SELECT back.
    return list(db.execute(statement.execution_options(autocommit=True), values))


def _target_of(db: Any) -> _Target:
    """Return the driver's connection behind `db`, and a function that runs SQL through `db`."""
    # A session is replaced by its SQLAlchemy Connection, which the next `if` handles.
    if _is(db, "sqlalchemy.orm", "Session", "scoped_session"):
        db = db.connection()
    if _is(db, "sqlalchemy.engine", "Connection"):
        return _Target(db.connection.dbapi_connection, partial(_sqlalchemy_rows, db))
    if _is(db, "psycopg", "Connection"):
        return _Target(db, partial(_psycopg_rows, db))
    if _is(db, "psycopg2.extensions", "connection"):
        return _Target(db, partial(_psycopg2_rows, db))
    if getattr(db, "vendor", None) == "postgresql":  # Django
        db.ensure_connection()  # Django connects lazily, and we need the driver's connection now.
        return _Target(db.connection, partial(_django_rows, db))
    raise TypeError(
        "expected a connection of psycopg, psycopg2, SQLAlchemy or Django, or a Session, "
        f"not {type(db).__name__}; asynchronous ones need the functions that end in _async"
    )


def _pop_cached_extension(find: str, connection: object) -> Extension | None:
    """Take what is known of the extension out of the cache. Only a success puts it back.

    So a call that fails because the extension has moved makes the next one look for it again.
    """
    known = _extensions[find]
    return known.pop(connection, None) if connection in known else None


def _cache_extension(find: str, connection: object, extension: Extension) -> None:
    # SQLAlchemy's wrappers of asynchronous drivers allow no weak reference.
    if type(connection).__weakrefoffset__:
        _extensions[find][connection] = extension


def _extension_of(find: str, rows: list[Any]) -> Extension:
    """Read the result of the query `find`."""
    if rows:
        return Extension(*rows[0])
    if find == FIND_JOBS:
        raise blame_extension(RuntimeError(JOBS_MISSING))
    return Extension()


def fetch(db: Any, statement: Statement) -> list[Any]:
    """Run a statement on a connection or a session of any library, and return its rows."""
    # `find` is the query for the extension's schema. qualify() puts that in the place of "qlog.".
    sql, values, find = statement
    target = _target_of(db)

    # The schema leaves the cache, and goes back only if the statement succeeds. So if the extension
    # has moved to another schema, one call fails and the next looks it up again.
    extension = _pop_cached_extension(find, target.connection)
    if extension is None:  # We do not know yet in which schema this connection has the extension.
        extension = _extension_of(find, target.rows(find, {}))
    try:
        rows = target.rows(extension.qualify(sql), values)
    except Exception as error:
        extension.explain(error, find)
        raise
    _cache_extension(find, target.connection, extension)
    return rows


async def fetch_async(db: Any, statement: Statement) -> list[Any]:
    """Like fetch(), for asynchronous connections and sessions."""
    if _is(db, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        db = db()  # Calling it gives the session of the current task.
    if _is(db, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        # run_sync() calls fetch() with the blocking Session or Connection that `db` wraps.
        return list(await db.run_sync(fetch, statement))
    if _is(db, "psycopg", "AsyncConnection"):
        return await _fetch_from_async_psycopg(db, statement)
    raise TypeError(
        "expected an AsyncConnection of psycopg or SQLAlchemy, or an AsyncSession, "
        f"not {type(db).__name__}"
    )


async def _fetch_from_async_psycopg(db: Any, statement: Statement) -> list[Any]:
    """Like fetch(): find the extension's schema unless it is known, and run the statement."""
    sql, values, find = statement
    async with _plain_psycopg_cursor(db, "AsyncCursor") as cursor:
        extension = _pop_cached_extension(find, db)

        # Both statements have prepare=False, as the connection may lead through a pooler that lacks
        # prepared statements.
        if extension is None:
            await cursor.execute(find, prepare=False)
            extension = _extension_of(find, await cursor.fetchall())
        try:
            await cursor.execute(extension.qualify(sql), values, prepare=False)
        except Exception as error:
            extension.explain(error, find)
            raise
        _cache_extension(find, db, extension)
        return list(await cursor.fetchall())
