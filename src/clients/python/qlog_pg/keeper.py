"""The thread that renews leases, and finds cancelled jobs and silent connections. Its statements do not wait for locks or standbys.

A time limit cannot tell a lost statement from a slow one, such as a COMMIT that waits for a standby. So the keeper asks
the server whether it is still at work on each statement that takes long.
"""

from __future__ import annotations

import contextlib
import math
import threading
from time import monotonic

import psycopg

from .dispatch import Dispatcher
from .line import Line
from .link import Link
from .options import Settings
from .reports import sqlstate, warn
from .server import Server, Silence, literal
from .task import ID, Lease, Task

SLOW = 2  # seconds without a reply, after which the keeper asks
TICK = 0.5
LOCK_TIMEOUT = "55P03"

# A session belongs to the role that has logged in. The role of an ALTER ROLE ... SET role can neither see nor end it.
_AS_LOGIN = "SET LOCAL ROLE NONE; "
_AT_WORK = f"""{_AS_LOGIN}SELECT json_agg(json_build_array(pid, substr(query, 4, 16))) FROM pg_catalog.pg_stat_activity
               WHERE state IS NULL OR state NOT LIKE 'idle%' OR state_change > clock_timestamp() - interval '{SLOW} s'"""


class Keeper:
    def __init__(
        self, settings: Settings, server: Server, dispatcher: Dispatcher, over: threading.Event
    ) -> None:
        self.wake = threading.Event()
        self.is_failing = False
        self._link = Link(server, patience=3)
        self._settings, self._server, self._dispatcher, self._over = (
            settings,
            server,
            dispatcher,
            over,
        )
        self._missed: dict[
            Line, float
        ] = {}  # the statements that the server did not know at the last look
        self._look_at = self._check_at = 0.0

    def run(self) -> None:
        try:
            while not self._over.is_set():
                self.wake.clear()
                slow, pause = self._slow_lines(), TICK
                try:
                    pause = self._renew()
                    self._look_for(slow)
                    self._end_orphans()
                    self._find_cancelled()
                    self.is_failing = False
                except psycopg.Error as error:
                    self.is_failing = True
                    self._lost_touch(slow, error)
                    pause = (
                        TICK / 5 if self._server.is_starved() else pause
                    )  # The supervisor is making room.
                self._link.rest()
                self.wake.wait(pause)
        finally:
            self._link.close()

    def _renew(self) -> float:
        """Renew all leases that have used up a third of their time. Return the seconds until the next round."""
        start, leases = monotonic(), self._dispatcher.leases() if self._settings.renew else []
        if due := [lease for lease in leases if lease.renew_at <= start]:
            self._renew_these(due)
        return max(min([TICK, *(lease.renew_at - monotonic() for lease in leases)]), 0.01)

    def _renew_these(self, leases: list[Lease]) -> None:
        """A renewal waits while an ack of its lease commits. That must not hold up the other leases, so a failure is narrowed down."""
        self._link.open()
        try:
            left = self._link.value(f"""
                SELECT json_agg(extract(epoch FROM {self._server.extension.prefix}queue_renew(id, {literal(self._settings.lease)}) - clock_timestamp())
                                ORDER BY n)
                FROM set_config('synchronous_commit', 'local', true) AS no_standby, set_config('lock_timeout', '20', true) AS no_wait,
                     unnest(ARRAY{[lease.id for lease in leases]}::bigint[]) WITH ORDINALITY AS due (id, n)""")
        except psycopg.Error as error:
            if not self._link.is_open:
                raise
            if len(leases) > 1:
                self._renew_these(leases[: len(leases) // 2])
                return self._renew_these(leases[len(leases) // 2 :])
            if sqlstate(error) != LOCK_TIMEOUT:
                warn("could not renew lease %s: %s", leases[0].id, error)
            time_left = leases[0].ends_at - monotonic()
            leases[0].renew_at = monotonic() + (min(time_left / 3, 1) if time_left > 0 else 1)
            return
        for lease, seconds in zip(leases, left):
            if seconds is None:
                lease.renew_at, lease.ends_at, lease.is_lost = math.inf, 0, True
            else:
                lease.runs_for(seconds, monotonic())

    def _find_cancelled(self) -> None:
        """Signal the handlers whose messages are no longer ours."""
        now = monotonic()
        if now < self._check_at or self._settings.is_worker:
            return
        tasks = [
            task
            for task in self._dispatcher.running()
            if now > task.started_at + TICK and not task.cancelled and not task.ended
        ]
        if not tasks:
            return
        self._check_at = now + 1.5 * TICK  # every other round
        gone: set[str] = set()
        if not self._server.extension.is_router:
            with contextlib.suppress(
                psycopg.errors.InsufficientPrivilege
            ):  # Without the views, only a renewal finds the loss.
                gone = self._gone(tasks)
        for task in tasks:
            # A task that has ended meanwhile may have acknowledged its messages.
            if not task.ended and (task.lease.is_lost or all(row[ID] in gone for row in task.rows)):
                warn(
                    "message %s is cancelled: it was deleted or rescheduled, or its lease is lost",
                    task.rows[0][ID],
                )
                task.cancel()

    def _gone(self, tasks: list[Task]) -> set[str]:
        """Return the ids that have left their leases. Only a lease that has shrunk needs a look at its messages."""
        prefix, held = (
            self._server.extension.prefix,
            {task.lease: task.lease.held for task in tasks},
        )
        found = (
            self._link.value(f"""SELECT json_object_agg(lease_id, json_build_array(messages, queue, consumer_group))
                                     FROM {prefix}qlog_leases WHERE lease_id = ANY (ARRAY{[lease.id for lease in held]}::bigint[])""")
            or {}
        )
        gone: set[str] = set()
        for lease, expected in held.items():
            count, queue, group = found.get(str(lease.id), (0, None, None))
            if queue is None:
                self._renew_these([lease])  # That marks it as lost.
            elif count < expected and self._server.has_messages_table:
                ids = {row[ID] for task in tasks if task.lease is lease for row in task.rows}
                gone |= ids.difference(
                    self._link.value(f"""
                    SELECT json_agg(message_id) FROM {prefix}qlog_messages WHERE queue = {literal(queue)} AND consumer_group = {literal(group)}
                       AND message_id = ANY ('{{{",".join(ids)}}}') AND state = 'leased'""")
                    or []
                )
        return gone

    def _slow_lines(self) -> dict[Line, float]:
        now, slow = monotonic(), {}
        for line in list(self._server.lines):
            if line.is_active is not None:
                line.since = (line.since or now) if line.is_active() else None
            if (since := line.since) is not None and now > since + SLOW and not line.is_cut:
                slow[line] = since
        return slow

    def _look_for(self, slow: dict[Line, float]) -> None:
        if not slow or monotonic() < self._look_at:
            return
        at_work = {mark for marks in self._link.value(_AT_WORK) or [] for mark in marks}
        missed = {}
        for line, since in slow.items():
            if line.backend is not None and line.knows_backend():
                is_lost = line.backend.pid not in at_work
            else:
                is_lost = (
                    line.token not in at_work
                    if line.is_ours
                    else self._server.host_is_silent(line, since)
                )
            if is_lost and not line.has_input():
                missed[line] = since

        # The reply may have been on its way, so only the second miss counts.
        self._cut(
            {line: since for line, since in missed.items() if self._missed.get(line) == since}
        )
        self._missed, self._look_at = missed, monotonic() + (TICK if missed else SLOW)

    def _lost_touch(self, slow: dict[Line, float], error: psycopg.Error) -> None:
        """The server cannot be asked. Behind a pooler, the reason may be that handlers use all its connections, so these stay."""
        if not self._over.is_set():
            warn("could not renew leases or check connections: %s", error)
        self._cut(
            {
                line: since
                for line, since in slow.items()
                if (line.is_ours and isinstance(error, Silence))
                or (
                    (line.is_ours or (line.backend is not None and line.backend.is_direct))
                    and self._server.host_is_silent(line, since)
                )
            }
        )

    def _cut(self, lines: dict[Line, float]) -> None:
        for line, since in lines.items():
            if line.since == since:
                warn("giving up a connection that has been silent for %.0f s", monotonic() - since)
                self._server.losses += 1
                line.cut()

    def _end_orphans(self) -> None:
        """A server notices a lost client only when its statement ends, or never. Until then the retry would wait for its locks."""
        for backend in list(self._server.orphans):
            terminate = f"SELECT pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity WHERE pid = {backend.pid} AND {backend.condition}"
            for role in _AS_LOGIN, "":
                with contextlib.suppress(
                    psycopg.errors.InsufficientPrivilege
                ):  # An ORM may use another role.
                    if self._link.text(role + terminate) == "t":
                        break
            self._server.orphans.discard(backend)
