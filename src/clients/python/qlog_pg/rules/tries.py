"""The tries of a step that has retries of its own, and which errors count as one."""

from __future__ import annotations

from typing import NamedTuple

from ..time.durations import Duration, as_wait
from .errors import (
    LEASE_LOST,
    Blameless,
    Reject,
    Retry,
    Snooze,
    class_and_text,
    is_conflict,
    is_from_function,
    lacks_extension,
    reported,
    sqlstate,
    state_for_server,
)

NO_LIMIT = -1
_RETRIES_MAX = 2**31 - 1

_VIOLATED_CONSTRAINT = "23"  # a class of SQLSTATEs


class StepOptions(NamedTuple):
    """What a handler has passed to job.step(), unchecked."""

    retries: int | None
    backoff: Duration | None
    backoff_max: Duration | None


class Retries(NamedTuple):
    """The checked options of a step. The server has defaults for the two intervals."""

    limit: int
    backoff: str | None
    backoff_max: str | None


class RunningTry(NamedTuple):
    step: str
    retries: Retries
    earlier_tries: int  # that the server has counted


class FailedTry(NamedTuple):
    """A try for job_fail_step to count."""

    step: str
    error_class: str
    error: str
    retries: Retries
    earlier_tries: int

    @staticmethod
    def of_error(running: RunningTry, error: BaseException) -> FailedTry:
        step, retries, earlier_tries = running
        if isinstance(error, Retry):
            retries = retries._replace(backoff=error.delay, backoff_max=error.delay)
        return FailedTry(step, *class_and_text(reported(error)), retries, earlier_tries)


def check_retries(name: str, retries: object) -> None:
    if type(retries) is not int or not NO_LIMIT <= retries <= _RETRIES_MAX:
        raise ValueError(
            f"{name} must be a whole number from 0 on, or -1 for no limit, not {retries!r}"
        )


def _interval(name: str, duration: Duration | None) -> str | None:
    return None if duration is None else as_wait(name, duration)


def retries_for(step: str, options: StepOptions, of_handler: int | None) -> Retries | None:
    """Return the retries of a step, or None if its failure is that of the job.

    A bad option raises Reject. It must show now, and not only once the step fails.
    """
    limit = of_handler if options.retries is None else options.retries
    try:
        if limit is not None:
            check_retries("retries", limit)
            backoff = _interval("backoff", options.backoff)
            return Retries(limit, backoff, _interval("backoff_max", options.backoff_max))
        if options.backoff is not None or options.backoff_max is not None:
            raise ValueError("a backoff needs retries, or the handler's step_retries")
    except ValueError as error:
        raise Reject(f"the step {step!r} has a wrong option: {error}") from error
    return None


def counts_as_try(error: BaseException) -> bool:
    """Has a step failed with this error? The others are decisions, or no fault of the step."""
    if not isinstance(error, Exception) or isinstance(error, (Reject, Snooze, Blameless)):
        return False
    if isinstance(error, Retry):
        return not lacks_extension(error)
    if state_for_server(error) is not None:
        return False
    return not (is_conflict(error) or sqlstate(error) == LEASE_LOST or lacks_extension(error))


def refuses_rows(error: BaseException) -> bool:
    """A step's commit has failed. Is it certain that nothing has committed, due to its own rows?"""
    if sqlstate(error).startswith(_VIOLATED_CONSTRAINT):
        return True

    # A deferred trigger may raise any SQLSTATE, also that of a lost connection or of a limit.
    return is_from_function(error) and counts_as_try(error)
