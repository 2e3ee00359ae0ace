"""Keeping what a job sets outside its transaction from later jobs, and from a pooler's clients.

The mark covers only the job's transaction. Hooks and code with atomic=False run outside it. A reset
would also undo the ORM's own settings, so a connection whose settings have changed is closed.
"""

from __future__ import annotations

import contextlib
from typing import Any, NamedTuple

from psycopg.pq import TransactionStatus

from ..db.sql_text import SET_REFUSED, sets_session
from .past_orm import execute_and_commit, rows_past_orm, status_of, without_preparing

DIGEST = "current_setting('qlog.session_digest', true)"


class SessionRules(NamedTuple):
    """The options reset_settings and refuse_set."""

    resets: bool
    refuses_set: bool


def _is_idle(driver: Any) -> bool:
    if hasattr(driver, "is_in_transaction"):  # asyncpg
        return not driver.is_in_transaction()
    return status_of(driver) == TransactionStatus.IDLE


def _digest_of(driver: Any, dbapi: Any) -> str | None:
    """Return None if the connection is broken, or if the application has a transaction open."""
    digest: str | None = None
    with contextlib.suppress(Exception):
        if _is_idle(driver):
            [(digest,)] = execute_and_commit(driver, dbapi, f"SELECT {DIGEST}")
    return digest


class SettingsWatch(NamedTuple):
    """The digest of a connection's settings, from before the job could change them."""

    driver: Any
    dbapi: Any
    digest: str | None

    @staticmethod
    def start(driver: Any, dbapi: Any) -> SettingsWatch:
        return SettingsWatch(driver, dbapi, _digest_of(driver, dbapi))

    def has_changed(self) -> bool:
        """Without both digests, the answer is yes."""
        return self.digest is None or _digest_of(self.driver, self.dbapi) != self.digest


def refuse_set_behind_pooler(driver: Any, dbapi: Any, sql: str, values: object) -> None:
    """Raise an error if this statement would leave a setting in a pooler's session."""
    if not sets_session(sql, values) or status_of(driver) == TransactionStatus.INERROR:
        return

    # At the login, a pooler reports a pid that it has made up.
    is_asyncpg = hasattr(driver, "get_server_pid")
    pid_at_login = driver.get_server_pid() if is_asyncpg else driver.info.backend_pid
    if _is_idle(driver):
        [(pid,)] = execute_and_commit(driver, dbapi, "SELECT pg_backend_pid()")
    else:
        with without_preparing(driver):
            [(pid,)] = rows_past_orm(dbapi, "SELECT pg_backend_pid()")
    if pid != pid_at_login:
        raise RuntimeError(SET_REFUSED)
