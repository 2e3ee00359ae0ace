"""Looking into and emptying the queues of a back end."""

from __future__ import annotations

from typing import Sequence

from django.db import connections

from ..db.extension import FIND
from .backend import Backend, all_backends

_UNCOMMITTED = """
    SELECT 1 FROM qlog.qlog_messages
    WHERE queue = ANY (%(queues)s) AND state = 'uncommitted' LIMIT 1"""
_DELETE_ALL = """
    WITH deleted AS (DELETE FROM qlog.qlog_messages WHERE queue = %(queue)s
        AND (state <> 'dead' OR qlog.has_queue_privilege(%(queue)s::text, 'manage')) RETURNING 1)
    SELECT count(*) FROM deleted"""


def has_uncommitted_tasks(backend: Backend, queues: Sequence[str]) -> bool:
    """Has the open transaction of Django's connection enqueued tasks in these queues?"""
    if not backend.connection.in_atomic_block:
        return False
    return bool(backend.rows(_UNCOMMITTED, queues=list(queues)))


def _backends_in(database: str) -> list[Backend]:
    """Return the back ends that have their queues in this database, if that can have any."""
    backends = [backend for backend in all_backends() if backend.database == database]
    if not backends or connections[database].vendor != "postgresql":
        return []
    with connections[database].cursor() as cursor:
        cursor.execute(FIND)
        return backends if cursor.fetchall() else []


def remove_tasks(database: str) -> None:
    """Delete the unfinished and failed tasks of all back ends in this database."""
    for backend in _backends_in(database):
        for queue in backend.existing_queues():
            backend.rows(_DELETE_ALL, queue=queue)
