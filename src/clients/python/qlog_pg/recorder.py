"""The runner's side of the extension qlog_jobs: acks with outcomes, and a thread for progress and job_upkeep()."""

from __future__ import annotations

import json
import math
import threading
from time import monotonic

import psycopg

from .extension import FIND_JOBS, JOBS_MISSING
from .link import Link
from .message import Reject
from .options import Handler, Settings
from .reports import brief_reason, warn
from .server import Server, literal
from .task import ATTEMPT, HEADERS, ID, PARTITION, Lease, Record, Row, Task

RESULT_MAX = 1048576  # bytes, as in job_ack
SHARED_MAX = 16384  # Larger results get their own transaction, or those of a thousand jobs could exceed the size of a statement.
SEARCH_EVERY = 60  # seconds, for an extension that is not installed

_dumps = json.JSONEncoder(allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode


def check_extension(server: Server) -> None:
    if server.extension.is_router:
        raise RuntimeError("outcomes do not work through a router")
    if server.jobs_prefix is None:
        raise RuntimeError(JOBS_MISSING)


def encode(what: str, value: object) -> str:
    """Return JSON that the server will take. No retry would mend a failure, so it rejects the job."""
    try:
        text = _dumps(value)
        size = len(text.encode())
    except (TypeError, ValueError, RecursionError) as error:
        raise Reject(f"{what} is not JSON: {brief_reason(error)}") from error
    if size > RESULT_MAX:
        raise Reject(f"{what} has {size} bytes, and the limit is {RESULT_MAX}")
    return text


def encode_results(handler: Handler, returned: object, count: int) -> list[str | None]:
    """A handler that has not asked for outcomes may return anything."""
    if handler.outcomes is None or returned is None:
        return [None] * count
    values = returned if handler.batch else [returned]
    if not isinstance(values, (list, tuple)) or len(values) != count:
        raise Reject(
            "a batch handler with outcomes must return None, or a list with a result for each job"
        )
    return [encode("the result", value) for value in values]


def is_member(row: Row) -> bool:
    """A false match only stores a needless outcome."""
    return row[HEADERS] is not None and '"qlog_flow"' in row[HEADERS]


def _texts(values: list[str | None]) -> str:
    """One constant, which the server parses faster than ARRAY[...]. It is ASCII, to suit a handler's connection in any encoding."""
    text = literal(
        "{"
        + ",".join(
            "NULL" if value is None else '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'
            for value in values
        )
        + "}"
    )
    return (
        text
        if text.isascii()
        else "".join(each if each.isascii() else f"\\U{ord(each):08x}" for each in text)
    )


class Recorder:
    def __init__(self, settings: Settings, server: Server) -> None:
        self._settings, self._server = settings, server
        self._reports: dict[
            tuple[str, str], str
        ] = {}  # the newest progress that is not sent yet, by queue and message
        self._keeping_up = threading.Lock()
        self._member_at = self._upkeep_at = -math.inf
        self._upkeep_took = 0.0
        self._searched_at = monotonic()
        self._last_warning = ""

    # For the slots and the settler

    def search(self) -> None:
        """Look for the extension again, which may have been created or dropped since the runner connected."""
        self._searched_at = monotonic()
        self._server.jobs_prefix = Link(self._server).value(
            f"SELECT to_json(prefix) FROM ({FIND_JOBS}) AS found (prefix)"
        )

    def note(self, task: Task, handler: Handler) -> bool:
        """Keep the outcomes of a task for its ack. Return whether that needs a transaction of its own."""
        if self._server.jobs_prefix is None and handler.outcomes is None:
            return False  # The flow has gone with the extension.
        size = 0
        for row, result in zip(task.rows, encode_results(handler, task.result, len(task.rows))):
            if is_member(row):
                self._member_at = monotonic()
            elif handler.outcomes is None:
                continue
            task.lease.records[row[ID]] = Record(
                result, row[ATTEMPT], row[PARTITION], task.started_at
            )
            size += len(result or "")
        return size > SHARED_MAX

    @staticmethod
    def forget(task: Task) -> None:
        """Free the results of a task whose transaction is over, because its lease may last long."""
        for row in task.rows:
            task.lease.records.pop(row[ID], None)

    def ack_call(self, lease: Lease, ids: list[str], strict: bool = False) -> str:
        """Return an expression that acknowledges messages, with the outcomes of those that have one, and counts them."""
        plain = [each for each in ids if each not in lease.records] if lease.records else ids
        calls = (
            [
                f"{self._server.extension.prefix}queue_ack({lease.id}, '{{{','.join(plain)}}}', strict => {strict})"
            ]
            if plain
            else []
        )
        if len(plain) < len(ids):
            ids, now = [each for each in ids if each in lease.records], monotonic()
            records = [lease.records[each] for each in ids]
            calls.append(f"""{self._server.jobs_prefix or ""}job_ack_batch({literal(lease.queue)}, {lease.id}, '{{{",".join(ids)}}}',
                {_texts([each.result for each in records])}, '{{{",".join(str(each.attempt) for each in records)}}}',
                {_texts([each.partition for each in records])}, '{{{",".join(f"{now - each.started_at:.6f}" for each in records)}}}',
                {literal(self._settings.group)}, {literal(self._settings.handlers[lease.queue].outcomes)}, {strict})""")
        return " + ".join(calls)

    def report(self, task: Task, message_id: str, progress: object) -> None:
        text = encode("the progress", progress)
        if not task.ended and not task.cancelled:
            self._reports[task.lease.queue, message_id] = text

    # The thread

    def run(self, over: threading.Event) -> None:
        link = Link(self._server)
        while not over.wait(0.01 if monotonic() - self._member_at < 0.1 else 0.1):
            try:
                if self._server.jobs_prefix is None and (
                    self._reports or monotonic() - self._searched_at > SEARCH_EVERY
                ):
                    self.search()
                if self._reports:
                    self._send_reports(link)
                if self._is_due():
                    self.upkeep(link)
            except psycopg.Error as error:
                if link.is_open and not over.is_set():  # The fetcher reports a lost server.
                    self._warn_once(
                        f"could not report progress or call job_upkeep(): {brief_reason(error)}"
                    )
                over.wait(1)

    def _warn_once(self, text: str) -> None:
        if text != self._last_warning:
            warn("%s", text)
        self._last_warning = text

    def _is_due(self) -> bool:
        """Upkeep runs every second, and in doubling steps after a member that may have been the last. It takes at most a tenth of the time."""
        quiet, since = monotonic() - self._member_at, monotonic() - self._upkeep_at
        return since > min(10 * self._upkeep_took, 10) and (
            since > 1 or (quiet > 0.01 and since > quiet / 2)
        )

    def upkeep(self, link: Link) -> None:
        with (
            self._keeping_up
        ):  # The server would skip the drainer's call while the thread's is running.
            if (prefix := self._server.jobs_prefix) is None:
                return
            self._upkeep_at = monotonic()
            try:
                link.text(f"CALL {prefix}job_upkeep()")
            except psycopg.errors.UndefinedFunction:
                self.search()
            self._upkeep_took = monotonic() - self._upkeep_at

    def _send_reports(self, link: Link) -> None:
        server = self._server
        calls = [
            f"{server.jobs_prefix}job_report({literal(queue)}, '{message}', {literal(self._reports.pop((queue, message)))}, "
            f"{literal(self._settings.group)})"
            for queue, message in list(self._reports)
        ]
        if server.jobs_prefix is None:
            return self._warn_once(f"could not report progress: {JOBS_MISSING}")
        link.text(
            f"SET LOCAL qlog.require_ack = off; SET LOCAL synchronous_commit = off; SELECT to_json(ARRAY[{', '.join(calls)}])"
        )
