"""What Django does to its connections before and after each request, for a task."""

from __future__ import annotations

import contextlib

from django.db import connections


def close_old_connections(keep: str | None) -> None:
    """Close this thread's broken and expired connections, and let Django check the others anew.

    `keep` is the alias on which a task commits with its ack. CONN_MAX_AGE = 0, Django's default,
    does not close that connection, because a new session costs many times as much as a short task.
    It gets Django's health check instead.
    """
    for connection in connections.all(initialized_only=True):
        if connection.in_atomic_block:
            continue  # This is the transaction of a test, which a close would break.
        if connection.alias == keep and connection.settings_dict["CONN_MAX_AGE"] == 0:
            connection.close_at = None
            connection.health_check_enabled = True

        # A failure to tidy up must neither fail a task nor hide its own error.
        with contextlib.suppress(Exception):
            connection.close_if_unusable_or_obsolete()


def leave_check_to_runner(alias: str) -> None:
    """Spare a connection Django's health check. The runner's begin replaces it if it is broken.

    Django would swap the driver's connection when the runner has just begun to watch it.
    """
    connections[alias].health_check_done = True
