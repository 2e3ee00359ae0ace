"""The runner's log. Nothing here raises an error, although the application's log handler may."""

from __future__ import annotations

import contextlib
import logging

log = logging.getLogger("qlog")


def warn(message: str, *arguments: object, error: BaseException | None = None) -> None:
    """Log a warning, with the traceback of the error if one is given."""
    with contextlib.suppress(Exception):
        log.warning(message, *arguments, exc_info=error)


def report_death(message_id: str, queue: str, attempt: int, reason: str | None) -> None:
    with contextlib.suppress(Exception):
        log.error(
            'message %s is dead: queue "%s", attempt %s: %s', message_id, queue, attempt, reason
        )
