"""Running the runner's own statements on the driver's connection, unseen by the ORM.

`driver` is a connection of psycopg, psycopg2 or asyncpg. `dbapi` is the same, or SQLAlchemy's
blocking wrapper of it.
"""

from __future__ import annotations

import contextlib
from typing import Any, Iterator

from psycopg.pq import TransactionStatus


def status_of(driver: Any) -> int | None:
    """Return libpq's TransactionStatus, or None if it is closed or the driver does not tell."""
    with contextlib.suppress(Exception):
        return int(driver.info.transaction_status)
    return None


def text_of(sql: Any, driver: Any) -> str:
    """Django also takes the statements that psycopg composes."""
    return str(sql.as_string(driver) if hasattr(sql, "as_string") else sql)


@contextlib.contextmanager
def without_preparing(driver: Any) -> Iterator[None]:
    """Inside this block, keep psycopg 3 from preparing statements.

    Preparing ours gains nothing, as each is used once. And one text may hold several statements,
    which the server cannot prepare.
    """
    threshold = getattr(driver, "prepare_threshold", None)
    if threshold is None:  # The driver is not psycopg 3, or prepares nothing anyway.
        yield
        return
    driver.prepare_threshold = None
    try:
        yield
    finally:
        driver.prepare_threshold = threshold


def rows_past_orm(dbapi: Any, sql: str) -> list[Any]:
    """Run a statement, and return its rows."""
    with contextlib.closing(dbapi.cursor()) as cursor:
        cursor.execute(sql)
        return list(cursor.fetchall()) if cursor.description else []


def execute_and_commit(driver: Any, dbapi: Any, sql: str) -> list[Any]:
    """Run a statement, commit, and return its rows. Call this only outside a transaction."""
    # Autocommit saves the round trips of BEGIN and COMMIT, but drivers allow the switch only
    # outside a transaction. In autocommit mode, commit() below does nothing.
    switches_autocommit = status_of(driver) == TransactionStatus.IDLE and not dbapi.autocommit
    if switches_autocommit:
        dbapi.autocommit = True
    try:
        with without_preparing(driver):
            rows = rows_past_orm(dbapi, sql)
        dbapi.commit()
    finally:
        # A connection that has broken refuses the switch, and that error would hide the first.
        if switches_autocommit and status_of(driver) == TransactionStatus.IDLE:
            dbapi.autocommit = False
    return rows
