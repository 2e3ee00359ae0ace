"""Pushing Kombu's messages. A task goes through the caller's transaction, if there is one."""

from __future__ import annotations

import contextlib
from datetime import datetime, timezone
from typing import Any

from kombu.utils.json import dumps
from psycopg import errors

from ..db.extension import JSON_TYPE
from ..rules.priority import PRIORITY_MAX
from .database import Database, warn_once
from .routes import PRIVATE_NAME, Routes
from .transaction import Transaction

_ARGUMENTS = f"""%(queue)s::text, %(payload)s::{JSON_TYPE}, NULL, NULL,
    %(headers)s::json, %(eta)s::timestamptz, NULL, %(ttl)s::interval"""

# The values of the transport option `priorities`: RabbitMQ's order, and that of Redis.
SIGNS = {"higher_first": 1, "lower_first": -1}

# The lock keeps a late reply from creating a queue again that is just being dropped.
_PUSH_IF_DECLARED = """{push}, expires_at < now() FROM (
    SELECT expires_at FROM qlog_celery.binding
    WHERE exchange = '' AND queue = %(queue)s FOR KEY SHARE) AS b"""


def priority_of(message: Any, order: str | None) -> int:
    """Return qlog's priority for a message. Celery's brokers disagree on what its number means."""
    given = message["properties"].get("priority")
    if not given:
        return 0
    if order is None:
        warn_once(
            "qlog ignores priorities until you set the transport option priorities to "
            "higher_first, as in RabbitMQ, or to lower_first, as in Redis"
        )
        return 0
    if abs(int(given)) > PRIORITY_MAX:
        warn_once(f"qlog takes each priority beyond {PRIORITY_MAX} for {PRIORITY_MAX}")
    return SIGNS[order] * max(-PRIORITY_MAX, min(int(given), PRIORITY_MAX))


def _push(priority: int) -> str:
    """Only a priority needs the longer form, which qlog 3.0 lacks."""
    rest = f", NULL, {priority}" if priority else ""
    return f"SELECT qlog.queue_push({_ARGUMENTS}{rest})::text"


def _with_zone(eta: str) -> str:
    """Celery takes a time without a zone for UTC. The server would use the session's zone."""
    time = datetime.fromisoformat(eta)
    return time.replace(tzinfo=time.tzinfo or timezone.utc).isoformat()


def send_task(
    database: Database, queue: str, message: Any, priority: int, transaction: Transaction | None
) -> None:
    headers = message["headers"]
    values = {
        "queue": queue,
        "payload": dumps(message),
        "headers": dumps({"task": headers["task"], "id": headers.get("id")}),
        "eta": _with_zone(headers["eta"]) if headers.get("eta") else None,
        "ttl": None,  # A worker must get an expired task, to mark its result as revoked.
    }
    if transaction is None:
        database.run(_push(priority), **values)
        return
    sql = f"{_push(priority)} WHERE current_database() = %(database)s::text"
    if transaction.run(sql, **values, database=database.name):
        return

    # The name in the URL may be a pooler's alias.
    if not transaction.run(sql, **values, database=database.confirmed_name()):
        raise ValueError(
            "no worker would get this task, because its transaction is not in the "
            f'database of broker_url, "{database.name}"'
        )


def send_other(database: Database, routes: Routes, queue: str, message: Any, priority: int) -> bool:
    """Push a command, a reply, an event, or a message that is not Celery's. May it be read?"""
    expiration = message["properties"].get("expiration")
    ttl = f"{max(float(expiration), 1):f} ms" if expiration else None
    values = {"queue": queue, "payload": dumps(message), "headers": None, "eta": None, "ttl": ttl}
    if not PRIVATE_NAME.search(queue):
        database.run(_push(priority), **values)
        return True
    if routes.table.is_usable():
        with contextlib.suppress(errors.InsufficientPrivilege):
            pushed = routes.table.run(_PUSH_IF_DECLARED.format(push=_push(priority)), **values)
            return any(not is_abandoned for _, is_abandoned in pushed)
    routes.warn_of_no_control()
    return False
