"""Pushing Kombu's messages. A task goes through the caller's transaction, if there is one."""

from __future__ import annotations

import contextlib
import sys
import traceback
from contextvars import ContextVar
from datetime import datetime, timezone
from importlib import import_module
from typing import Any, Iterator

from kombu.utils.json import dumps
from psycopg import errors

from ..db.extension import JSON_TYPE
from ..orm.caller import blocking, fetch_async
from .database import Database, warn_once
from .routes import NO_CONTROL, PRIVATE_NAME, Routes

_PUSH = f"""SELECT qlog.queue_push(%(queue)s::text, %(payload)s::{JSON_TYPE}, NULL, NULL,
    %(headers)s::json, %(eta)s::timestamptz, NULL, %(ttl)s::interval)::text"""

# The lock keeps a late reply from creating a queue again that is just being dropped.
_PUSH_IF_DECLARED = f"""{_PUSH} FROM (
    SELECT FROM qlog_celery.binding WHERE exchange = '' AND queue = %(queue)s FOR KEY SHARE) AS b"""

_named: ContextVar[Any] = ContextVar("qlog_celery_connection", default=None)
_fetch = blocking(fetch_async)


@contextlib.contextmanager
def send_through(db: Any) -> Iterator[None]:
    """Tasks that are sent in this block commit with the transaction of db, as with push()."""
    token = _named.set(db)
    try:
        yield
    finally:
        _named.reset(token)


def _callers_connection(django_alias: str | None) -> Any:
    if _named.get() is not None or django_alias is None:
        return _named.get()
    db = import_module("django.db").connections[django_alias]
    return db if db.in_atomic_block or (db.connection and not db.autocommit) else None


def _continues_running_task() -> bool:
    """Task.retry() and replace() send, and then raise an exception, which would undo the send."""
    return any(
        frame.f_code.co_name in ("retry", "replace")
        and frame.f_globals.get("__name__") == "celery.app.task"
        for frame, _ in traceback.walk_stack(sys._getframe())
    )


def _with_zone(eta: str) -> str:
    """Celery takes a time without a zone for UTC. The server would use the session's zone."""
    time = datetime.fromisoformat(eta.replace("Z", "+00:00"))
    return time.replace(tzinfo=time.tzinfo or timezone.utc).isoformat()


def send_task(database: Database, queue: str, message: Any, django_alias: str | None) -> None:
    headers = message["headers"]
    values = {
        "queue": queue,
        "payload": dumps(message),
        "headers": dumps({"task": headers["task"], "id": headers.get("id")}),
        "eta": _with_zone(headers["eta"]) if headers.get("eta") else None,
        "ttl": None,  # A worker must get an expired task, to mark its result as revoked.
    }
    db = _callers_connection(django_alias)
    if db is None or _continues_running_task():
        database.run(_PUSH, **values)
        return
    sql = f"{_PUSH} WHERE current_database() = %(database)s::text"
    if not _fetch(db, sql, {**values, "database": database.name}):
        raise ValueError(
            "no worker would get this task, because its transaction is not in the "
            f'database of broker_url, "{database.name}"'
        )


def send_other(database: Database, routes: Routes, queue: str, message: Any) -> None:
    """Push a command, a reply, an event, or a message that is not Celery's."""
    expiration = message["properties"].get("expiration")
    ttl = f"{max(float(expiration), 1):f} ms" if expiration else None
    values = {"queue": queue, "payload": dumps(message), "headers": None, "eta": None, "ttl": ttl}
    if not PRIVATE_NAME.search(queue):
        database.run(_PUSH, **values)
        return
    with contextlib.suppress(errors.InsufficientPrivilege):
        if routes.has_table():
            database.run(_PUSH_IF_DECLARED, **values)
            return
    warn_once(NO_CONTROL)
