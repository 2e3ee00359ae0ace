"""Declaring queues, binding them to exchanges, and dropping the private ones that are abandoned.

A private queue serves one process, for control commands, replies, events or broadcasts. Its rows
in the table of bindings expire unless that process renews them. Each queue has a row for the
exchange without a name.
"""

from __future__ import annotations

import contextlib
import json
import re
from typing import Any, Callable

from psycopg import errors

from .database import Database, warn_once
from .table import Access, Table
from .transaction import Transaction

# Celery's names for private queues end in one of these ways.
PRIVATE_NAME = re.compile(r"(\.pidbox|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$")

_CREATE_QUEUE = """
    SELECT qlog.queue_create(%(queue)s::text, if_not_exists => true)
    WHERE NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = %(queue)s)"""
_BIND = """
    INSERT INTO qlog_celery.binding AS old
    SELECT pair->>0, %(queue)s, pair->>1, now() + %(seconds)s::float8 * interval '1 s'
    FROM json_array_elements(%(pairs)s::json) AS pair
    ON CONFLICT (exchange, queue, pattern) DO UPDATE SET expires_at = excluded.expires_at
    WHERE old.expires_at IS DISTINCT FROM excluded.expires_at"""
_BOUND = "SELECT queue, pattern FROM qlog_celery.binding WHERE exchange = %(exchange)s::text"
_UNBIND = "DELETE FROM qlog_celery.binding WHERE queue = %(queue)s"
_DROP = "SELECT qlog.queue_drop(%(queue)s::text, true)"
_ABANDONED = """
    SELECT queue FROM qlog_celery.binding LEFT JOIN qlog.qlog_queues USING (queue)
    WHERE exchange = '' AND expires_at < now() AND pg_has_role(owner::oid, 'USAGE') IS NOT FALSE
    LIMIT 20"""

# Only tasks are pushed with headers. A queue that holds one loses its bindings, but stays.
_DROP_ABANDONED = f"""
    WITH expired AS ({_UNBIND} AND expires_at < now() RETURNING 1)
    {_DROP} WHERE (SELECT count(*) FROM expired) > 0 AND NOT EXISTS (
        SELECT FROM qlog.qlog_messages WHERE queue = %(queue)s AND headers IS NOT NULL)"""


class Routes:
    """What one of Kombu's connections has declared, and the bindings of all others."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self.table = Table(database)
        self._deferred: set[str] = set()  # the queues whose bindings are yet to be stored
        self.bindings: dict[str, set[tuple[str, str]]] = {}  # each queue's exchanges and patterns
        self.lifetimes: dict[str, float] = {}  # of the private queues, in seconds
        self.refused: set[str] = set()  # the private queues that this role cannot have

    def warn_of_no_control(self) -> None:
        access = self.table.access
        if access.exists or access.is_refused:
            warn_once(
                f"Celery's remote control and events do not work for this role. {access.advice()}"
            )

    def declare(self, queue: str, transaction: Transaction | None) -> None:
        """Store a queue. If the caller's transaction finds it, that is left to a later send."""
        if queue not in self.lifetimes:
            self.table.task_queues.add(queue)
            if transaction and transaction.sees_queue(queue):
                self._deferred.add(queue)
                return
        self.store(queue)

    def store_deferred(self) -> None:
        for queue in self._deferred.copy():
            # Only the caller's role may have privileges on it, which must not fail another send.
            with contextlib.suppress(errors.InsufficientPrivilege):
                self.store(queue)
            self._deferred.discard(queue)

    def store(self, queue: str) -> None:
        """Create a queue and its bindings if they are missing, and renew a private queue."""
        seconds = self.lifetimes.get(queue)
        pairs = json.dumps([("", ""), *sorted(self.bindings.get(queue, ()))])

        # Whoever only asks the workers something, such as an administrator, must not own the table.
        is_for_replies = queue.endswith(".pidbox") and "@" not in queue
        is_usable = self.table.is_usable(create=not is_for_replies)
        try:
            if is_usable:
                # The rows are locked before the queue, as in a drop.
                sql = f"WITH bound AS ({_BIND} RETURNING 1) {_CREATE_QUEUE}"
                sql += " AND (SELECT count(*) FROM bound) >= 0"
                self.table.run(sql, queue=queue, seconds=seconds, pairs=pairs)
                self.refused.discard(queue)
                return
            if seconds is None:
                self._database.run(_CREATE_QUEUE, queue=queue)
                return
        except errors.InsufficientPrivilege:
            if seconds is None:
                raise
        self.refused.add(queue)
        self.warn_of_no_control()

    def unbind(self, queue: str, exchange: str, pattern: str) -> None:
        self.bindings.get(queue, set()).discard((exchange, pattern))
        if self.table.is_usable():
            sql = f"{_UNBIND} AND exchange = %(exchange)s AND pattern = %(pattern)s"
            self.table.run(sql, queue=queue, exchange=exchange, pattern=pattern)

    def queues_for(self, exchange: str, key: str, transaction: Transaction | None) -> list[str]:
        access, run = self.reader(transaction)
        bound = run(_BOUND, exchange=exchange) if access.is_usable else []

        # Our own bindings may be deferred, or newer than the snapshot of the transaction.
        if transaction or not access.is_usable:
            bound += [
                (queue, pattern)
                for queue, pairs in self.bindings.items()
                for name, pattern in pairs
                if name == exchange and queue not in self.lifetimes
            ]
        return sorted({queue for queue, pattern in bound if re.match(pattern, key)})

    def reader(self, transaction: Transaction | None) -> tuple[Access, Callable[..., list[Any]]]:
        """Choose the connection that reads the table: the caller's, unless ours would find more."""
        if transaction and (access := self.table.look_in(transaction)):
            is_as_good = access.is_usable or not access.exists or access.role == self._database.role

            # A superuser has to lock another role's table, which the caller would do for too long.
            if is_as_good and access.database == self._database.name and not access.outranks_owner:
                return access, transaction.run
        self.table.is_usable()
        return self.table.access, self.table.run

    def drop(self, queue: str) -> None:
        self.bindings.pop(queue, None)
        self.lifetimes.pop(queue, None)
        self._deferred.discard(queue)
        if self.table.is_usable():
            sql = f"WITH gone AS ({_UNBIND} RETURNING 1) {_DROP}, count(*) FROM gone"
            self.table.run(sql, queue=queue)
        else:
            self._database.run(_DROP, queue=queue)

    def drop_abandoned(self) -> None:
        for (queue,) in self.table.run(_ABANDONED) if self.table.is_usable() else ():
            if PRIVATE_NAME.search(queue):
                self.table.run(_DROP_ABANDONED, queue=queue)
