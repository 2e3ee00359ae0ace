"""Cutting connections on which no reply will come, and ending their server processes.

A time limit cannot tell a lost statement from a slow one, such as a COMMIT that waits for a
standby. So for each statement that takes long, the server is asked whether it is still at work.
"""

from __future__ import annotations

import contextlib
import math

import psycopg

from ..call.log import warn
from ..db.own_statements import OwnStatements, Silence
from ..db.servers import Servers
from ..db.socket import ServerProcess, WatchedSocket
from ..time.clock import monotonic

SLOW = 2  # seconds without a reply, after which the server is asked
SECOND_LOOK = 0.5  # seconds after the server has missed a statement

# Sockets that wait for a reply, with the time since when.
Waits = dict[WatchedSocket, float]

# A session belongs to the role that has logged in. The role of an ALTER ROLE ... SET role can
# neither see nor end it.
_AS_LOGIN_ROLE = "SET LOCAL ROLE NONE; "

# The pid of each session that is or has just been at work, and the token of its statement.
_AT_WORK = f"""{_AS_LOGIN_ROLE}
    SELECT json_agg(json_build_array(pid, substr(query, 4, 16))) FROM pg_catalog.pg_stat_activity
    WHERE state IS NULL OR state NOT LIKE 'idle%'
       OR state_change > clock_timestamp() - interval '{SLOW} s'"""


def ask_about(statements: OwnStatements, process: ServerProcess, expression: str) -> bool:
    """Evaluate a boolean expression on a server process's row of pg_stat_activity.

    Return False if its pid belongs to another session by now.
    """
    ask = f"""SELECT {expression} FROM pg_catalog.pg_stat_activity
              WHERE pid = {process.pid} AND {process.condition}"""

    # An ordinary role may see and end only its own sessions. So try first as the role that we
    # logged in as, and then as our current role, which an ORM may have used for its login.
    for statement in (_AS_LOGIN_ROLE + ask, ask):
        with contextlib.suppress(psycopg.errors.InsufficientPrivilege):
            answer = statements.text(statement)
            if answer != "null":
                return answer == "t"
    return False


class Watchdog:
    """Is called by the thread that renews leases, once in each of its rounds."""

    def __init__(self, servers: Servers, statements: OwnStatements) -> None:
        self._servers = servers
        self._statements = statements
        self._missed: Waits = {}  # by the server, at the last look
        self._next_query_at = 0.0

    def slow_sockets(self) -> Waits:
        """Return the sockets that have waited SLOW seconds for a reply, and since when."""
        now = monotonic()
        slow = {}
        for watched in list(self._servers.sockets):
            # Only an ORM's socket has the function is_active. Its driver does not set
            # waiting_since, so that is set here, when the socket is first seen waiting.
            if watched.is_active is not None:
                is_waiting = watched.is_active()
                watched.waiting_since = (watched.waiting_since or now) if is_waiting else None
            if watched.deadline < math.inf:
                continue  # The run cuts it at its own time limit.
            since = watched.waiting_since
            if since is not None and now > since + SLOW and not watched.is_cut:
                slow[watched] = since
        return slow

    def cut_lost(self, slow: Waits) -> None:
        """Ask the server about slow statements, and cut the sockets of those it is not running.

        Such a statement is *missed*: it or its reply was lost on the way.
        """
        if not slow or monotonic() < self._next_query_at:
            return
        sessions = self._statements.value(_AT_WORK) or []
        pids = {pid for pid, _ in sessions}
        tokens = {token for _, token in sessions}

        # Unread input means that the reply has come, and the statement is not lost.
        missed = {
            watched: since
            for watched, since in slow.items()
            if self._is_missed(watched, since, pids, tokens) and not watched.has_input()
        }
        for watched, since in missed.items():
            # The reply may have been on its way, so cut only at the second miss in a row. An equal
            # `since` shows that the socket still waits for the same statement.
            if self._missed.get(watched) == since:
                self._cut(watched, since)
        self._missed = missed
        self._next_query_at = monotonic() + (SECOND_LOOK if missed else SLOW)

    def _is_missed(
        self, watched: WatchedSocket, since: float, pids: set[int], tokens: set[str]
    ) -> bool:
        """Is the server not working on the statement whose reply this socket waits for?

        `pids` are the busy server processes, and `tokens` the random comments at the start of their
        statements. `since` is when the socket began to wait.
        """
        # We know which server process runs the handler's statements.
        if watched.process is not None and watched.knows_process():
            return watched.process.pid not in pids
        if watched.runs_own_statement:
            # Each of the runner's own statements begins with the token of its socket.
            return watched.token not in tokens

        # Behind a pooler and outside a transaction, any server process may run a handler's
        # statement. It counts as missed only if a new connection to its host has timed out.
        return self._servers.host_is_silent(watched, since)

    def cut_unreachable(self, slow: Waits, error: psycopg.Error) -> None:
        """Cut the slow sockets that are probably lost, after our query has failed with `error`.

        The sockets of handlers behind a pooler are never cut here. Our query may have failed only
        because those handlers occupy all server connections of the pooler.
        """
        for watched, since in slow.items():  # `since` is when the socket began to wait.
            is_own = watched.runs_own_statement
            is_direct = watched.process is not None and watched.process.is_direct
            if is_own and isinstance(error, Silence):
                # Silence means that the renewer got no reply either, so none is likely here.
                self._cut(watched, since)
            elif (is_own or is_direct) and self._servers.host_is_silent(watched, since):
                # A new connection to the same host has timed out since then.
                self._cut(watched, since)

    def _cut(self, watched: WatchedSocket, since: float) -> None:
        if watched.waiting_since == since:  # Else the reply has come after all.
            warn("giving up a connection that has been silent for %.0f s", monotonic() - since)
            self._servers.losses += 1
            watched.cut()

    def end_orphans(self) -> None:
        """Terminate the server processes whose connections we have lost or cut.

        Such a process notices its lost client only when its statement ends, or never. Until then it
        keeps its locks, for which the retry of its job would wait.
        """
        for process in list(self._servers.orphans):
            ask_about(self._statements, process, "pg_terminate_backend(pid)")
            self._servers.orphans.discard(process)
