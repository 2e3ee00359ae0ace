"""The options, statements and decisions that both workers share."""

from __future__ import annotations

import contextlib
import json
import logging
import random
import signal
from dataclasses import fields
from typing import Any, Callable, ClassVar, ContextManager, Generic, Iterable, Iterator, TypeVar

import psycopg

from .completion import check_handler
from .extension import Extension
from .message import Duration, Message, Reject, Snooze
from .renewal import renewing

log = logging.getLogger("qlog")

Row = dict[str, Any]
Statement = tuple[str, Row]
Handler = TypeVar("Handler", bound=Callable[..., object])

POP = """SELECT queue, message_id, partition, attempt, payload::text, payload_bytes, headers::text, dedup_id, pushed_at, lease_id,
                extract(epoch FROM leased_until - clock_timestamp())::float8 AS seconds
         FROM qlog.queue_pop(queues => %(queues)s, batch => %(batch)s, consumer_group => %(group)s, lease => %(lease)s, fair => %(fair)s)"""
WAIT = "CALL qlog.queue_wait(queues => %(queues)s, wait => %(wait)s, consumer_group => %(group)s)"
ACK = "SELECT qlog.queue_ack(%(lease_id)s, ARRAY[%(message_id)s], strict => true)"
RELEASE_REST = "SELECT qlog.queue_release(%(lease_id)s)"
CHECK_OPTIONS = "SELECT %(retry_delay)s::interval"
_RENEW = "SELECT extract(epoch FROM qlog.queue_renew(%(lease_id)s, %(lease)s) - clock_timestamp())::float8"
_RELEASE = "SELECT qlog.queue_release(%(lease_id)s, ARRAY[%(message_id)s], delay => %(delay)s)"
_REJECT = "SELECT qlog.queue_reject(%(lease_id)s, ARRAY[%(message_id)s], reason => %(reason)s)"
_NACK = "SELECT qlog.queue_nack(%(lease_id)s, ARRAY[%(message_id)s], reason => %(reason)s, retry_after => {})"

# NULL for a queue that has a retry_delay, which leaves the wait to the queue.
_BACK_OFF = """(SELECT least(%(retry_delay)s::interval * 2 ^ least(%(attempt)s - 1, 20), coalesce(options->>'retry_delay_max', '1 h')::interval)
                FROM qlog.qlog_queues WHERE queue = %(queue)s AND options->'retry_delay' IS NULL)"""

TOO_MANY_WAITERS = "53400"
LEASE_LOST = "QL001"
_CONFLICTS = ("40001", "40P01")
_PERMANENT = ("22", "42", "54")  # a bad argument, a missing queue or privilege, a fixed limit

# Older versions of PgBouncer do not support prepared statements.
CONNECT: dict[str, Any] = {"autocommit": True, "prepare_threshold": None}


def decode(row: Row) -> Message:
    """Decode one message at a time, so that JSON which Python refuses fails only that message."""
    decoded = {key: json.loads(row[key] or "null") for key in ("payload", "headers")}
    return Message(**{field.name: decoded.get(field.name, row[field.name]) for field in fields(Message)})


class WorkerBase(Generic[Handler]):
    _can_await: ClassVar[bool]

    def __init__(self, conninfo: str, queues: str | Iterable[str], handler: Handler, *, batch: int | None = None,
                 group: str | None = None, lease: Duration | None = None, fair: bool = False, wait: Duration = "2 s",
                 atomic: bool = True, concurrency: int = 1, retry_delay: Duration = "1 s", renew: bool = True) -> None:
        """Prepare to call handler(connection, message) for each message of the queues.

        conninfo:    a connection string; "" uses the PG* environment variables.
        queues:      a name, or a list of names with the most urgent first.
        batch, group, lease, fair: as in queue_pop; group is its consumer_group.
        wait:        the length of one wait, and so the time that an idle worker needs to stop.
        atomic:      True runs the handler in the transaction of the ack. False runs it before the
                     ack, outside any transaction, and pops one message at a time.
        concurrency: the number of handlers that run at once, each with its own connection.
        retry_delay: the wait before the first retry, for queues without that option. It doubles.
        renew:       False lets a lease end under a slow handler.
        """
        check_handler(handler, self._can_await)
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency must be a whole number from 1 on, not {concurrency!r}")
        if batch is None:
            batch = 10 if concurrency == 1 else 1  # A batch would wait for one handler while others are idle.
        self._conninfo = conninfo
        self._handler = handler
        self._atomic = atomic
        self._concurrency = concurrency
        self._renews_leases = renew
        self._arguments = {"queues": [queues] if isinstance(queues, str) else list(queues), "batch": batch if atomic else 1,
                           "group": group, "lease": lease, "fair": fair, "wait": wait, "retry_delay": retry_delay or "0"}
        self._extension = Extension()
        self._uses_savepoint = True
        self._failures = 0
        self._stopping = False

    def stop(self) -> None:
        """Let run() return after the current messages. Safe in signal handlers and other threads."""
        self._stopping = True

    def stop_on_signals(self) -> None:
        """Call stop() at SIGTERM or SIGINT. A second signal ends the process at once. Only for the main thread."""
        def set_handlers(action: Any) -> None:
            for number in signal.SIGTERM, signal.SIGINT:
                signal.signal(number, action)

        def on_signal(*_: object) -> None:
            set_handlers(signal.SIG_DFL)
            self.stop()
        set_handlers(on_signal)

    def _statement(self, sql: str, row: Row | None = None, **values: object) -> Statement:
        return self._extension.qualify(sql), {**self._arguments, **(row or {}), **values}

    def _trial_ack(self, row: Row) -> str:
        """Return statements that fail if the message is no longer ours, as after a nack of an earlier one in its partition.

        The real ack follows the handler, so that not even a COMMIT in the handler acknowledges unfinished work.
        """
        if self._extension.is_router:  # Its acks cannot be rolled back.
            return "SELECT"
        return f"SAVEPOINT trial; SELECT {self._ack_call(row, strict=True)}; ROLLBACK TO trial; RELEASE trial"

    def _opening(self, row: Row, savepoint: bool) -> str:
        """Return the statements before an atomic handler.

        The release of the savepoint undoes a SET TRANSACTION READ ONLY, and fails in any other transaction.
        """
        return self._trial_ack(row) + ("; SAVEPOINT qlog_handler" if savepoint else "")

    def _closing_ack(self, row: Row, savepoint: bool, committed: bool) -> str:
        """Return the statements that follow an atomic handler. The third result has the number of messages acknowledged.

        The handler's SET ROLE is suspended for the ack, and holds again for deferred triggers. If the handler has committed and
        left a read-only transaction, the number is NULL, and the ack must follow its commit.
        """
        return f"""{"RELEASE qlog_handler" if savepoint and not committed else "SELECT"};
                   SELECT set_config('qlog_pg.role', current_setting('role'), true), set_config('role', NULL, true);
                   SELECT CASE WHEN current_setting('transaction_read_only') = 'off' OR NOT {committed}
                               THEN {self._ack_call(row, strict=self._extension.is_router)} END AS acked;
                   SELECT set_config('role', current_setting('qlog_pg.role'), true)"""

    def _ack_call(self, row: Row, strict: bool) -> str:
        return f"{self._extension.prefix}queue_ack({row['lease_id']}, '{{{row['message_id']}}}', strict => {strict})"

    def _keeping_lease(self, row: Row) -> ContextManager[None]:
        return renewing(self._conninfo, *self._statement(_RENEW, row), row["seconds"]) if self._renews_leases else contextlib.nullcontext()

    def _answer_to(self, row: Row, error: Exception) -> Statement:
        """Report a failure, and return the statement that answers its message."""
        if isinstance(error, Snooze):
            return self._statement(_RELEASE, row, delay=error.delay)
        reason = (str(error) or repr(error)).replace("\0", "").encode(errors="replace").decode()
        state = getattr(error, "sqlstate", None)
        blameless = state in _CONFLICTS
        if isinstance(error, psycopg.Error) and error.diag.source_function == "ExportSnapshot" and self._uses_savepoint:
            self._uses_savepoint, blameless = False, True  # pg_export_snapshot() is refused below a savepoint.
        if state == LEASE_LOST or blameless:
            log.warning("message %s will be delivered again: %s", row["message_id"], reason)
        else:
            log.warning("message %s failed", row["message_id"], exc_info=error)
        if blameless:
            return self._statement(_RELEASE, row, delay=None)
        if isinstance(error, Reject):
            return self._statement(_REJECT, row, reason=reason)
        # This does nothing to a message that is no longer ours.
        return self._statement(_NACK.format("NULL" if self._extension.is_router else _BACK_OFF), row, reason=reason)

    def _backoff(self, error: psycopg.Error) -> Iterator[float]:
        """Raise the error if it is permanent. Otherwise yield the short sleeps of a growing pause."""
        if (error.sqlstate or "").startswith(_PERMANENT):
            raise error
        log.warning("trying again: %s", error)
        self._failures = min(self._failures + 1, 6)
        for _ in range(random.randint(2 ** self._failures // 2, 2 ** self._failures)):
            if not self._stopping:
                yield 0.1

    def _resend_pauses(self, error: psycopg.Error, tries: int) -> Iterator[float]:
        """Like _backoff, for an answer that has failed so often. A worker that is stopping makes one more try."""
        unsendable = isinstance(error, psycopg.ProgrammingError)  # such as a delay of a type that psycopg does not know
        if error.sqlstate == LEASE_LOST or unsendable or (self._stopping and tries > 1):
            raise error
        return self._backoff(error)
