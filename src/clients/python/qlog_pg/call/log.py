"""The runner's log. Nothing here raises an error, although the application's log handler may."""

from __future__ import annotations

import contextlib
import logging
from typing import TYPE_CHECKING

from ..rules.lease import ATTEMPT, ID, Lease, Row

if TYPE_CHECKING:
    from ..rules.answers import PendingAnswer
    from .call import Call

log = logging.getLogger("qlog")


def warn(message: str, *arguments: object, error: BaseException | None = None) -> None:
    """Log a warning, with the traceback of the error if one is given."""
    with contextlib.suppress(Exception):
        log.warning(message, *arguments, exc_info=error)


def warn_about(
    call: Call, message: str, *arguments: object, error: BaseException | None = None
) -> None:
    """Like warn(), with the fields of a call's job. A batch has those of its first job."""
    warn_about_rows(call.lease, call.rows, message, *arguments, error=error)


def warn_about_rows(
    lease: Lease, rows: list[Row], message: str, *arguments: object, error: BaseException | None
) -> None:
    """Likewise for a transaction, which knows its messages but not its call."""
    _log(logging.WARNING, (lease.queue, rows[0][ID], rows[0][ATTEMPT]), message, arguments, error)


def warn_about_answer(sent: PendingAnswer, message: str, *arguments: object) -> None:
    """Likewise for the first message of an answer. An ack does not know its attempt."""
    _log(logging.WARNING, (sent.lease.queue, sent.ids[0], sent.attempt or None), message, arguments)


def report_death(sent: PendingAnswer) -> None:
    """The record has the job's error, because an error tracker groups its events by that."""
    _, error = sent.lease.failures.get(sent.ids[0], (None, None))
    log_death(sent.lease.queue, sent.ids[0], sent.attempt, sent.answer.detail, error)


def log_death(
    queue: str, message_id: str, attempt: int, reason: str | None, error: BaseException | None
) -> None:
    message = 'message %s is dead: queue "%s", attempt %s: %s'
    arguments = (message_id, queue, attempt, reason)
    _log(logging.ERROR, (queue, message_id, attempt), message, arguments, error)


def log_dropped(queue: str, count: int) -> None:
    message = '%s messages are dead: queue "%s" keeps no dead letters, and their last leases ended'
    _log(logging.ERROR, (queue, None, None), message, (count, queue))


def _log(
    level: int,
    job: tuple[str, str | None, int | None],
    message: str,
    arguments: tuple[object, ...],
    error: BaseException | None = None,
) -> None:
    fields = dict(zip(("queue", "message_id", "attempt"), job))
    with contextlib.suppress(Exception):
        try:
            log.log(level, message, *arguments, exc_info=error, extra=fields)
        except KeyError:  # The application's record factory sets one of these fields itself.
            log.log(level, message, *arguments, exc_info=error)
