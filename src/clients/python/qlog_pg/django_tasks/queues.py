"""Creating, setting and emptying the queues of a back end."""

from __future__ import annotations

import json
from datetime import timedelta
from typing import Any, Mapping, Sequence

from django.db import connections

from ..db.extension import FIND
from ..time.durations import as_text
from .backend import Backend, all_backends
from .options import Options

_CREATE = "SELECT qlog.queue_create(%(queue)s::text, if_not_exists => true)"
_OPTIONS = "SELECT options::text FROM qlog.qlog_queues WHERE queue = %(queue)s"
_SET = "SELECT qlog.queue_set(%(queue)s::text, %(name)s::text, %(value)s::text)"
_UNCOMMITTED = """
    SELECT 1 FROM qlog.qlog_messages
    WHERE queue = ANY (%(queues)s) AND state = 'uncommitted' LIMIT 1"""
_DELETE_ALL = """
    WITH deleted AS (DELETE FROM qlog.qlog_messages WHERE queue = %(queue)s
        AND (state <> 'dead' OR qlog.has_queue_privilege(%(queue)s::text, 'manage')) RETURNING 1)
    SELECT count(*) FROM deleted"""


def prepare_queues(backend: Backend, options: Options, queues: Sequence[str]) -> None:
    """Create those of the queues that are missing, and give all the options from the settings."""
    existing = backend.existing_queues()
    for queue in queues:
        if queue not in existing:
            backend.rows(_CREATE, queue=queue)
        if options.of_queues[queue]:
            _set_options(backend, queue, options.of_queues[queue])


def _set_options(backend: Backend, queue: str, wanted: Mapping[str, Any]) -> None:
    present = json.loads(backend.rows(_OPTIONS, queue=queue)[0][0] or "{}")
    for name, value in wanted.items():
        if present.get(name) != value:  # Only a change needs the privilege manage.
            text = as_text(name, value) if isinstance(value, timedelta) else str(value)
            backend.rows(_SET, queue=queue, name=name, value=text)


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
