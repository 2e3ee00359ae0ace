"""Declaring queues, binding them to exchanges, and dropping the private ones that are abandoned.

A private queue serves one process, for control commands, replies, events or broadcasts. Its rows
in the table of bindings expire unless that process renews them. Each queue has a row for the
exchange without a name.
"""

from __future__ import annotations

import contextlib
import json
import re

from psycopg import errors

from .database import Database, warn_once

# Celery's names for private queues end in one of these ways.
PRIVATE_NAME = re.compile(r"(\.pidbox|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$")

NO_CONTROL = (
    "Celery's remote control and events do not work for this role. They need CREATE on the "
    "database, and the same role in all processes, which owns the schema qlog_celery."
)

# The first column is NULL if the table is missing.
_ACCESS = """
    SELECT (SELECT has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'INSERT')
            FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
            WHERE nspname = 'qlog_celery' AND relname = 'binding'),
        has_database_privilege(current_database(), 'CREATE')"""
_CREATE_TABLE = """
    CREATE SCHEMA IF NOT EXISTS qlog_celery;
    CREATE TABLE qlog_celery.binding (
        exchange text, queue text, pattern text, expires_at timestamptz,
        PRIMARY KEY (exchange, queue, pattern))"""
_CREATE_QUEUE = """
    SELECT qlog.queue_create(%(queue)s::text, if_not_exists => true)
    WHERE NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = %(queue)s)"""
_BIND = """
    INSERT INTO qlog_celery.binding AS old
    SELECT pair->>0, %(queue)s, pair->>1, now() + %(seconds)s::float8 * interval '1 s'
    FROM json_array_elements(%(pairs)s::json) AS pair
    ON CONFLICT (exchange, queue, pattern) DO UPDATE SET expires_at = excluded.expires_at
    WHERE old.expires_at IS DISTINCT FROM excluded.expires_at"""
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
        self._run = database.run
        self._has_table = False
        self.bindings: dict[str, set[tuple[str, str]]] = {}  # each queue's exchanges and patterns
        self.lifetimes: dict[str, float] = {}  # of the private queues, in seconds
        self.refused: set[str] = set()  # the private queues that this role cannot have

    def has_table(self) -> bool:
        """May this role use the table of bindings? Create it if it is missing."""
        if not self._has_table:
            ((may_use, may_create),) = self._run(_ACCESS)
            if may_use is None and may_create:
                # Another process may be faster, or another role may own the schema.
                with contextlib.suppress(errors.UniqueViolation, errors.ProgrammingError):
                    self._run(_CREATE_TABLE)
                ((may_use, _),) = self._run(_ACCESS)
            self._has_table = bool(may_use)
        return self._has_table

    def store(self, queue: str) -> None:
        """Create a queue and its bindings if they are missing, and renew a private queue."""
        seconds = self.lifetimes.get(queue)
        pairs = json.dumps([("", ""), *sorted(self.bindings.get(queue, ()))])
        try:
            if self.has_table():
                # The rows are locked before the queue, as in a drop.
                sql = f"WITH bound AS ({_BIND} RETURNING 1) {_CREATE_QUEUE}"
                sql += " AND (SELECT count(*) FROM bound) >= 0"
                self._run(sql, queue=queue, seconds=seconds, pairs=pairs)
                return
            if seconds is None:
                self._run(_CREATE_QUEUE, queue=queue)
                return
        except errors.InsufficientPrivilege:
            if seconds is None:
                raise
        self.refused.add(queue)
        warn_once(NO_CONTROL)

    def unbind(self, queue: str, exchange: str, pattern: str) -> None:
        self.bindings.get(queue, set()).discard((exchange, pattern))
        if self.has_table():
            sql = f"{_UNBIND} AND exchange = %(exchange)s AND pattern = %(pattern)s"
            self._run(sql, queue=queue, exchange=exchange, pattern=pattern)

    def queues_for(self, exchange: str, key: str) -> list[str]:
        if self.has_table():
            sql = "SELECT queue, pattern FROM qlog_celery.binding WHERE exchange = %(exchange)s"
            bound = self._run(sql, exchange=exchange)
        else:
            bound = [
                (queue, pattern)
                for queue, pairs in self.bindings.items()
                for name, pattern in pairs
                if name == exchange
            ]
        return sorted({queue for queue, pattern in bound if re.match(pattern, key)})

    def drop(self, queue: str) -> None:
        self.bindings.pop(queue, None)
        self.lifetimes.pop(queue, None)
        sql = _DROP
        if self.has_table():
            sql = f"WITH gone AS ({_UNBIND} RETURNING 1) {_DROP}, count(*) FROM gone"
        self._run(sql, queue=queue)

    def drop_abandoned(self) -> None:
        for (queue,) in self._run(_ABANDONED) if self.has_table() else ():
            if PRIVATE_NAME.search(queue):
                self._run(_DROP_ABANDONED, queue=queue)
