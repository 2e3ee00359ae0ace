"""The runner's side of qlog_jobs: acks with outcomes, and a thread for progress and upkeep."""

from __future__ import annotations

import json
import threading
from collections.abc import Mapping
from typing import Callable
from uuid import UUID

import psycopg

from ..db.extension import JOBS_MISSING
from ..db.own_statements import OwnStatements, find_jobs
from ..db.servers import ServerFeatures
from ..db.sql_text import GUARD_OFF, literal
from ..rules.answers import ACK, PendingAnswer
from ..rules.errors import Reject, blame_extension, brief_reason
from ..rules.lease import ATTEMPT, ID, PARTITION, Outcome
from ..rules.settings import Handler
from ..time.clock import monotonic
from .call import Call, Phase
from .log import warn
from .state import RunState

RESULT_MAX = 1048576  # bytes, as in job_ack

# A call with more characters of results gets its own transaction. Else those of a thousand jobs
# could exceed the size of a statement.
SHARED_MAX = 16384

SEARCH_EVERY = 60  # seconds, for an extension that is not installed
CHECK_EVERY = 1  # seconds, for one that is
PAUSE = 0.1  # seconds between two rounds


def _uuid_as_text(value: object) -> str:
    """A push returns a UUID, so a step or a handler that ends with a push often does too."""
    if isinstance(value, UUID):
        return str(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_dumps = json.JSONEncoder(
    allow_nan=False, ensure_ascii=False, separators=(",", ":"), default=_uuid_as_text
).encode


def check_extension(features: ServerFeatures) -> None:
    """Raise an error unless the server can store outcomes."""
    if features.is_router:
        raise RuntimeError("outcomes do not work through a router")
    if features.jobs_prefix is None:
        raise blame_extension(RuntimeError(JOBS_MISSING))


def encode(what: str, value: object) -> str:
    """Return the value as JSON that the server will take. `what` names it in error messages.

    A bad or too large value raises Reject, which makes the message a dead letter, as a retry would
    fail in the same way.
    """
    try:
        text = _dumps(value)
        size = len(text.encode())
    except (TypeError, ValueError, RecursionError) as error:
        raise Reject(f"{what} is not JSON: {brief_reason(error)}") from error
    if size > RESULT_MAX:
        raise Reject(f"{what} has {size} bytes, and the limit is {RESULT_MAX}")
    return text


def encode_results(handler: Handler, returned: object, count: int) -> list[str | None]:
    """Return the result of each of a call's `count` jobs as JSON, or None for no result.

    If the handler lacks the option `outcomes`, its return value is ignored.
    """
    if handler.outcomes is None or returned is None:
        return [None] * count

    # A batch handler returns a result for each job.
    values = returned if handler.batch else [returned]
    if not isinstance(values, (list, tuple)) or len(values) != count:
        raise Reject(
            "a batch handler with outcomes must return None, or a list with a result for each job"
        )
    return [encode("the result", value) for value in values]


class Recorder:
    """Slots note outcomes and progress here. Its thread sends progress and watches the upkeep."""

    def __init__(self, state: RunState) -> None:
        self._state = state
        self._settings = state.settings
        self._servers = state.servers

        # The newest progress that is not sent yet, by queue and message id.
        self._unsent_progress: dict[tuple[str, str], str] = {}
        self._progress_lock = threading.Lock()  # for a moment, as Lease.progress is created

        # It is held while reports are sent, so that none overtakes the last one of its job.
        self._sending_lock = threading.Lock()

        # The upkeep is the procedure job_upkeep(), which pushes the follow-ups of finished flows.
        self._upkeep_lock = threading.Lock()
        self._checked_at = monotonic()
        self._last_warning = ""

    # For the slots

    def note(self, call: Call, returned: object) -> bool:
        """Keep a call's outcomes in its lease, where ack_call() finds them.

        Return whether they are too large to share a statement with the acks of other calls.
        """
        handler, group = call.handler, self._settings.group

        # If the handler asks for no outcomes, we are here only for a member of a flow.
        if self._servers.features.jobs_prefix is None and handler.outcomes is None:
            return False  # qlog_jobs was dropped, and the flow with it.
        check_extension(self._servers.features)
        characters = 0
        for row, result in zip(call.rows, encode_results(handler, returned, len(call.rows))):
            if handler.outcomes is None and row[ID] not in call.lease.members:
                continue  # Neither a flow nor the handler needs this job's outcome.
            call.lease.outcomes[row[ID]] = Outcome(
                result, row[ATTEMPT], row[PARTITION], call.started_at, group, handler.outcomes
            )
            characters += len(result or "")
        return characters > SHARED_MAX

    def report(self, call: Call, message_id: str, progress: object) -> None:
        """Note a job's progress for the thread to send, unless the job is no longer running."""
        text = encode("the progress", progress)
        if call.phase is Phase.HANDLING and not call.is_cancelled:
            self._unsent_progress[call.lease.queue, message_id] = text
            with self._progress_lock:
                if call.lease.progress is None:
                    call.lease.progress = {}
                call.lease.progress[message_id] = text

    # For the thread that answers

    def report_last(self, answers: list[PendingAnswer], statements: OwnStatements) -> None:
        """Send the last progress of the jobs that are about to be given back or rejected.

        If the attempt does not count, the next one has the same number, and must find none.
        """
        reports: dict[tuple[str, str], str | None] = {}
        for pending in answers:
            lease = pending.lease
            if lease.progress is None or pending.answer is ACK or lease.is_lost:
                continue
            counts = pending.answer.kind in ("nack", "reject")
            for message_id in pending.ids:
                if (progress := lease.progress.pop(message_id, None)) is not None:
                    reports[lease.queue, message_id] = progress if counts else None
                    self._unsent_progress.pop((lease.queue, message_id), None)
        if not reports:
            return

        # Other answers wait meanwhile, so a connection that hangs must not hold them up for long.
        is_locked = self._sending_lock.acquire(timeout=1)
        try:
            self._store(reports, statements)
        except psycopg.Error as error:
            self._warn_once(f"could not report progress: {brief_reason(error)}")
        finally:
            if is_locked:
                self._sending_lock.release()

    # The thread

    def run(self, chore: Callable[[], None]) -> None:
        """Send progress and watch the upkeep, until the run is over.

        Each round also calls `chore`, which so needs no further connection.
        """
        over = self._state.over
        statements = OwnStatements(self._servers)
        while not over.wait(PAUSE):
            chore()
            try:
                self._round(statements)
            except psycopg.Error as error:
                # A lost connection is logged by the thread that pops, and is expected at the run's
                # end.
                if statements.is_open and not over.is_set():
                    reason = brief_reason(error)
                    self._warn_once(f"could not report progress or call job_upkeep(): {reason}")

                # Do not repeat a failing statement at the usual pace of ten rounds a second.
                over.wait(1)

    def _round(self, statements: OwnStatements) -> None:
        """Send the progress that handlers have reported, and check on qlog_jobs if that is due."""
        # A missing qlog_jobs is sought at once if there is progress to store, and else rarely.
        if self._servers.features.jobs_prefix is not None:
            is_check_due = monotonic() - self._checked_at > CHECK_EVERY
        else:
            is_check_due = (
                bool(self._unsent_progress) or monotonic() - self._checked_at > SEARCH_EVERY
            )
        if is_check_due:
            self._checked_at = monotonic()
            find_jobs(self._servers)
        if self._unsent_progress:
            self._send_reports(statements)
        if is_check_due and self._is_upkeep_stopped(statements):
            self.upkeep(statements)

    def _warn_once(self, text: str) -> None:
        if text != self._last_warning:
            warn("%s", text)
        self._last_warning = text

    def _is_upkeep_stopped(self, statements: OwnStatements) -> bool:
        """The server does the upkeep itself, unless it has no process for that, or fails at it."""
        features = self._servers.features
        if features.jobs_prefix is None or features.is_router:
            return False
        return bool(statements.value(f"SELECT to_json({features.prefix}qlog_upkeep_is_stopped())"))

    def upkeep(self, statements: OwnStatements) -> None:
        """Call job_upkeep(), which pushes the follow-ups of finished flows, if qlog_jobs exists.

        The thread of drain() calls this method too. The server skips a job_upkeep() while another
        is running, so the lock makes the two threads take turns.
        """
        with self._upkeep_lock:
            prefix = self._servers.features.jobs_prefix
            if prefix is None:
                return
            try:
                statements.text(f"CALL {prefix}job_upkeep()")
            except psycopg.errors.UndefinedFunction:
                # qlog_jobs was dropped or has moved to another schema, so update jobs_prefix.
                find_jobs(self._servers)

    def _send_reports(self, statements: OwnStatements) -> None:
        """Store the progress that handlers have reported."""
        # Other threads add and take progress meanwhile. A copy followed by clear() could lose some,
        # so each entry is removed on its own.
        with self._sending_lock:
            taken = {
                key: self._unsent_progress.pop(key, None) for key in list(self._unsent_progress)
            }
            if reports := {key: text for key, text in taken.items() if text is not None}:
                self._store(reports, statements)

    def _store(
        self, reports: Mapping[tuple[str, str], str | None], statements: OwnStatements
    ) -> None:
        """Send reports in one statement. None takes the progress of a job back."""
        prefix = self._servers.features.jobs_prefix
        if prefix is None:
            return self._warn_once(f"could not report progress: {JOBS_MISSING}")
        group = literal(self._settings.group)
        calls = ", ".join(
            f"{prefix}job_report({literal(queue)}, '{message_id}', {literal(progress)}, {group})"
            for (queue, message_id), progress in reports.items()
        )

        # This writes without an ack, which qlog.require_ack would refuse, hence GUARD_OFF. Progress
        # is not worth a wait for the disk.
        statements.text(
            f"{GUARD_OFF}; SET LOCAL synchronous_commit = off; SELECT to_json(ARRAY[{calls}])"
        )
