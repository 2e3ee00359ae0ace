"""The system checks, which name the usual mistakes of a set-up.

All are warnings. An error would stop every command, also the migration that mends the mistake.
"""

from __future__ import annotations

from typing import Iterator, Sequence

from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError

from ..db.extension import FIND, FIND_JOBS, FIND_OUTDATED, describe_outdated
from ..rules.errors import brief_reason
from .backend import HOW_TO_INSTALL, Backend, all_backends
from .options import Options
from .worker import TaskRunner

# Unlike qlog_queues, this also has the queues on which the role has no privilege.
_QUEUES = "SELECT queue FROM qlog.qlog_dumped_queues WHERE queue = ANY (%(queues)s)"
_MAY_CREATE = "SELECT has_database_privilege(current_database(), 'CREATE')"

# The name is in two parts, as rows() would replace "qlog." by the extension's schema.
_PUSH_CREATES = "SELECT current_setting('qlog' || '.auto_create', true) IS DISTINCT FROM 'off'"
_MAY = "SELECT qlog.has_queue_privilege(%(queue)s::text, %(privilege)s::text)"


def check_backends(**_: object) -> list[checks.Warning]:
    """Check the settings of each back end, without a connection."""
    return [warning for backend in all_backends() for warning in _check_settings(backend)]


def check_databases(databases: Sequence[str] | None = None, **_: object) -> list[checks.Warning]:
    asked = [backend for backend in all_backends() if backend.database in (databases or ())]
    return [warning for backend in asked for warning in check_database(backend)]


def _check_settings(backend: Backend) -> Iterator[checks.Warning]:
    queues = backend.queues_in_order
    try:
        # This checks the value of each option, and does not connect.
        TaskRunner(backend, queues, Options(backend.options, queues), "")
    except (ImproperlyConfigured, TypeError, ValueError) as error:
        yield backend.warning(2, f"its OPTIONS would keep a worker from starting: {error}")
    try:
        database = backend.connection.settings_dict
    except ImproperlyConfigured as error:
        yield backend.warning(3, str(error))
        return
    if not database["AUTOCOMMIT"]:
        yield backend.warning(4, f"a worker needs AUTOCOMMIT in DATABASES[{backend.database!r}]")


def check_database(backend: Backend) -> list[checks.Warning]:
    try:
        return list(_check_extensions(backend)) or list(_check_queues(backend))
    except ImproperlyConfigured:
        return []  # _check_settings() reports that.
    except DatabaseError as error:
        return [backend.warning(8, f"its queues cannot be read: {brief_reason(error)}")]


def _check_extensions(backend: Backend) -> Iterator[checks.Warning]:
    with backend.connection.cursor() as cursor:
        cursor.execute(FIND_OUTDATED)
        if outdated := cursor.fetchone()[0]:
            yield backend.warning(5, describe_outdated(outdated))
            return
        for name, find in ("qlog", FIND), ("qlog_jobs", FIND_JOBS):
            cursor.execute(find)
            if not cursor.fetchall():
                yield backend.warning(5, f"its database lacks the extension {name}", HOW_TO_INSTALL)


def _check_queues(backend: Backend) -> Iterator[checks.Warning]:
    existing = [queue for (queue,) in backend.rows(_QUEUES, queues=backend.queues_in_order)]
    missing = ", ".join(repr(queue) for queue in backend.queues_in_order if queue not in existing)
    if missing and not backend.rows(_MAY_CREATE)[0][0]:
        hint = "Grant it CREATE on the database, or let another role call queue_create()."
        yield backend.warning(6, f"the role has no permission to create the queues {missing}", hint)
    elif missing and not backend.rows(_PUSH_CREATES)[0][0]:
        hint = "Start a worker before the first enqueue(). It creates the queues."
        yield backend.warning(9, f"qlog.auto_create is off, and {missing} must be created", hint)
    for queue in existing:
        for privilege, use in ("push", "enqueue()"), ("pop", "a worker and get_result()"):
            if not backend.rows(_MAY, queue=queue, privilege=privilege)[0][0]:
                text = f"the role has no permission to {privilege} in the queue {queue!r}"
                yield backend.warning(7, text, f"queue_grant() gives it. It is needed for {use}.")
