"""The caller's transaction, which a task joins.

Its send must not need a second connection: behind a pooler, transactions that all wait for one may
hold the whole pool. So it also looks up queues and bindings here. It writes only the task, because
a declaration could be rolled back, and its locks would make transactions take turns.
"""

from __future__ import annotations

import contextlib
from contextvars import ContextVar
from importlib import import_module
from typing import Any, Iterator, NamedTuple

from ..orm.caller import blocking, fetch_async
from .callers import continues_running_task

_MAY_LIST_QUEUES = """
    SELECT has_table_privilege(c.oid, 'SELECT')
        AND has_function_privilege(c.oid::regclass::text || '()', 'EXECUTE')
    FROM pg_extension
        JOIN pg_class c ON relnamespace = extnamespace AND relname = 'qlog_queues'
    WHERE extname = 'qlog'"""
_HAS_QUEUE = "SELECT 1 FROM qlog.qlog_queues WHERE queue = %(queue)s::text"

_named: ContextVar[Any] = ContextVar("qlog_celery_connection", default=None)
_fetch = blocking(fetch_async)


class Transaction(NamedTuple):
    db: Any

    def run(self, sql: str, **values: object) -> list[Any]:
        return _fetch(self.db, sql, values)

    def may_list_queues(self) -> bool:
        """The caller's role need not be the broker's, and an error would end its transaction."""
        return any(may_list for (may_list,) in self.run(_MAY_LIST_QUEUES))

    def sees_queue(self, queue: str) -> bool:
        return self.may_list_queues() and bool(self.run(_HAS_QUEUE, queue=queue))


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


def callers_transaction(django_alias: str | None) -> Transaction | None:
    """Return the transaction that a task would join now."""
    db = _callers_connection(django_alias)
    return None if db is None or continues_running_task() else Transaction(db)
