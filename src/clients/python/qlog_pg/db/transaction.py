"""The transaction in which a handler's changes commit with its ack, on any kind of connection.

Words used here:
- call: one call of a handler, with one job or one batch.
- slot: a thread or an asyncio task that runs one call at a time.
- lease: the server's loan of the messages of one pop. Unless it is renewed, they are delivered
  again.
- guard: the setting qlog.require_ack. While it is on, a transaction that writes needs an ack to
  commit.
- direct: connected without a pooler, so that the server's session is ours alone.
- router: the extension qlog_router, which forwards the queue functions to other servers, its nodes.
- orphan: a server process whose connection we have lost or cut, but which may still hold locks.
- cut: to shut a socket down from another thread, so that whoever waits on it gets an error.
- strict ack: one that raises an error unless the lease still holds all of its messages.
"""

from __future__ import annotations

import contextlib
import json
import threading
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, Callable, ClassVar, NamedTuple, Protocol, TypeVar

import psycopg

from ..rules.answers import ACK, COMMITTED, Answer
from ..rules.errors import ACK_REPEATED, LEASE_LOST, Blameless, sqlstate
from ..rules.lease import Lease, Row, ids_of
from .own_statements import OwnStatements
from .pool import Pool
from .servers import Parameters, Servers
from .socket import ServerProcess, WatchedSocket
from .sql_text import ENDED_EARLY, GUARD_OFF, literal

T = TypeVar("T")

# The handler works below this savepoint. Its release undoes a SET TRANSACTION READ ONLY, and fails
# if the handler has ended the transaction and begun another.
HANDLER_SAVEPOINT = "SAVEPOINT qlog_handler"
RELEASE_HANDLER = "RELEASE qlog_handler"
_NO_SUCH_SAVEPOINT = ("25P01", "3B001")

ACK_SAVEPOINT = "SAVEPOINT qlog_ack"
UNDO_ACK = "ROLLBACK TO qlog_ack"

LEFT_OPEN = "the handler left a transaction open"

_INSUFFICIENT_PRIVILEGE = "42501"

IDENTIFY = """SELECT CAST(json_build_array(
    pg_backend_pid(), CAST(extract(epoch FROM now()) AS text),
    CAST(extract(epoch FROM pg_postmaster_start_time()) AS text), pg_is_in_recovery(),
    current_database(), nullif(current_setting('role'), 'none')) AS text)"""


def _as_role(role: str | None, statement: str) -> list[str]:
    """Return statements that run `statement` as this role, or with None as the login's role.

    The handler's role is saved in qlog_pg.role, a setting of our own, and put back afterwards.
    Deferred triggers run at the COMMIT, and must have the handler's role.
    """
    # The argument `true` makes each change end with the transaction. NULL resets the role.
    return [
        "SELECT set_config('qlog_pg.role', current_setting('role'), true), "
        f"set_config('role', {literal(role)}, true)",
        statement,
        "SELECT set_config('role', current_setting('qlog_pg.role'), true)",
    ]


class Identity(NamedTuple):
    """The result of IDENTIFY: where a transaction runs. The times are seconds since 1970."""

    pid: int
    began: str
    server_started: str
    is_standby: bool
    database: str
    role: str | None  # if one was set

    @staticmethod
    def parse(text: str) -> Identity:
        return Identity(*json.loads(text))

    def process(self, is_direct: bool) -> ServerProcess:
        """Return the server process, with a condition on pg_stat_activity that it is still ours.

        The runner may later terminate the process, and must not hit another user of the same pid.
        `began` is the start of our transaction.
        """
        if is_direct:
            # Without a pooler, the process is ours for its life. A later process with the same pid
            # would have started after our transaction.
            is_ours = f"extract(epoch FROM backend_start) <= {self.began}"
        else:
            # Behind a pooler, the process is ours only while it runs this very transaction.
            is_ours = f"extract(epoch FROM xact_start) = {self.began}"
        # After a restart or a failover, the pid belongs to some other process.
        same_server = f"extract(epoch FROM pg_postmaster_start_time()) = {self.server_started}"
        return ServerProcess(self.pid, f"{is_ours} AND {same_server}", is_direct)


class Io(Protocol):
    """What threads and asyncio do differently. The class Slots explains each."""

    failures_leave_work: ClassVar[bool]

    async def sleep(self, seconds: float) -> None: ...

    async def wait(self, future: Future[None]) -> None: ...

    async def offload(self, function: Callable[[], T]) -> T: ...

    async def connect(self, parameters: Parameters) -> Any: ...

    async def execute(self, connection: Any, sql: str) -> Any: ...


@dataclass
class TransactionTools:
    """What a run gives its transactions to work with."""

    io: Io
    servers: Servers
    pool: Pool
    ack_call: Callable[[Lease, list[str], bool], str]  # see Recorder.ack_call
    has_waiting_calls: Callable[[], bool]
    on_orphan: Callable[[], None]
    warn: Callable[[Lease, list[Row], str, BaseException], None]

    # These are learnt from the failures of earlier jobs.
    uses_savepoint: bool = True  # No handler has needed to work without one.
    handlers_take_roles: bool = False  # A handler's role has had an ack refused.
    roles_without_ack: set[str] = field(default_factory=set)  # see _commit_with_ack()

    async def connect_runner(self) -> None:
        """Make sure that the runner has a connection for its own statements, such as renewals.

        Call this before a handler connects, which could take the last connection that the server
        allows.
        """

        def connect() -> None:
            # Of the handlers that get here at once, the first connects. For the others, open() then
            # finds a connection in the pool, and does nothing.
            with self.servers.own_pool.opening:
                OwnStatements(self.servers).open()

        # A Worker needs no such connection, as it borrows from the handlers' pool (the lender).
        # offload() keeps the blocking connect out of an event loop.
        if self.servers.lender is None and not self.servers.own_pool.has_one():
            await self.io.offload(connect)


class Transaction:
    """The transaction of one call.

    Its slot calls begin(), then perhaps commit(), and always close(). Until then another thread
    may call abort(), which cuts the connection. Threads and asyncio share this code.
    """

    gives: ClassVar[str]  # the attribute of the job through which the handler gets `handle`

    # With False, the handler gets the connection in autocommit mode and without the guard, and
    # commit() only checks that its work is complete.
    is_atomic = True

    # An ORM's transaction gives this the call's answer between its last COMMIT and the hooks.
    on_done: Callable[[Answer], None] | None = None

    _last_words: psycopg.Error | None = None  # of a server that has ended the connection

    # For a job with steps, whose work commits in several parts
    is_kept = False  # The connection stays with the call after a part has ended.
    expects_next_step = False  # Another step will probably want a connection at once.
    may_begin_lazily = False  # begin() may leave the BEGIN to the first statement.
    after_ack: str | None = None  # an SQL expression that must follow the ack
    _check_origin: Callable[[], None] | None = None  # see watch_origins()

    def __init__(
        self, tools: TransactionTools, lease: Lease, rows: list[Row], ready_at: float
    ) -> None:
        """Prepare the transaction of one call of a handler, for the messages `rows` of `lease`.

        ready_at is the monotonic time of their pop, or of the end of the call that had to run
        before them. A transaction that was begun before that time must not be used.
        """
        # What the handler works with: a connection or an ORM's session. begin() sets it.
        self.handle: Any = None
        self.is_ready = False  # for the handler

        # The runner or the kernel has shut the socket down. This is known after close().
        self.was_cut = False

        # The handler runs below HANDLER_SAVEPOINT. That is given up once a handler has tried to
        # export a snapshot, which the server refuses below a savepoint.
        self.has_savepoint = tools.uses_savepoint
        self._tools = tools
        self._servers = tools.servers
        self._lease = lease
        self._rows = rows
        self._ready_at = ready_at

        # abort() runs in another thread. This guards _socket, _is_aborted and _is_closed.
        self._lock = threading.Lock()
        self._socket: WatchedSocket | None = None
        self._process: ServerProcess | None = None  # is known once the transaction has begun
        self._first_role: str | None = None  # that the connection had set before the handler ran
        self._is_aborted = False
        self._is_closed = False

    # What each kind of connection does in its own way

    async def begin(self) -> None:
        raise NotImplementedError

    def is_lost(self, error: BaseException) -> bool:
        """Has begin() failed for want of a connection, so that another try may succeed?"""
        raise NotImplementedError

    async def commit(self) -> Answer:
        """Commit the handler's work if it is complete. Return ACK if the ack is still to come."""
        raise NotImplementedError

    async def close(self) -> None:
        """Roll back whatever is left, and give the connection up. Raises nothing."""
        raise NotImplementedError

    async def _commit_after(self, statements: list[str]) -> None:
        """Run the statements, and then commit."""
        raise NotImplementedError

    def _has_sent_commit(self) -> bool:
        """_commit_after() has failed. Had it got as far as the COMMIT?"""
        raise NotImplementedError

    def _libpq_error(self) -> str:
        raise NotImplementedError

    async def _probe(self) -> BaseException | None:
        """Send a statement on a connection that the server has ended, and return the error."""
        raise NotImplementedError

    # A job with steps ends each part of its work with one of the first two methods. Then follows
    # carry_on() or close().

    async def commit_part(self, statement: str | None) -> None:
        """Commit with a step's statement in place of the ack. With None, no write may commit."""
        raise NotImplementedError

    async def roll_back_part(self) -> None:
        raise NotImplementedError

    async def carry_on(self, is_atomic: bool) -> None:
        """Get ready for the next part. Its transaction begins with its first statement."""
        raise NotImplementedError

    def is_in_own_block(self) -> bool:
        """Is the handler inside a transaction or a savepoint of its own?"""
        raise NotImplementedError

    def has_commit_hooks(self) -> bool:
        """Has the handler asked its ORM to call a function after the commit of this part?"""
        return False

    def watch_origins(self, check: Callable[[], None]) -> None:
        """Until close(), call this before each statement, in the context of whoever makes it."""
        raise NotImplementedError

    def refuse(self, error: BaseException) -> None:
        """Make each further statement of the handler raise this error."""
        raise NotImplementedError

    def _leave_pool(self) -> None:
        """Make room in the pool, although the handler may keep its connection for ever."""

    # Watching the connection

    @property
    def process(self) -> ServerProcess | None:
        """The server process, while its connection is this call's."""
        return None if self._is_closed else self._process

    def is_ended_by_server(self) -> bool:
        """Has the server closed the handler's connection? Any thread may ask."""
        with self._lock:
            is_in_use = self.is_ready and not self._is_closed
            if not is_in_use or self._socket is None or not self._socket.is_closed_by_peer():
                return False

            # Look now, as the error is lost once the handler uses the connection.
            fields = self._socket.unread_error()
            if "M" in fields:
                self._last_words = psycopg.OperationalError(fields["M"])
                self._last_words.sqlstate = fields.get("C")
            return True

    async def last_words(self) -> BaseException | None:
        """Return why the server has ended the connection, unless the handler has had that error."""
        if self._last_words is not None:
            return self._last_words
        error = await self._probe()

        # Under TLS, the driver's error may tell only of the closed connection. libpq's own text
        # begins with the server's reason.
        with contextlib.suppress(Exception):  # The driver has no libpq, or has freed it.
            if (error is None or not sqlstate(error)) and self._libpq_error():
                return psycopg.OperationalError(self._libpq_error())
        return error

    def abort(self) -> None:
        """End the transaction from another thread, whatever the handler is doing."""
        with self._lock:
            if self._is_closed:
                return  # The connection may be serving another job by now.
            self._is_aborted = True
            if self._socket is not None:
                self._socket.cut()
            # The server process may not notice the closed socket, so have the watchdog terminate
            # it. Then free our place in the pool, as the handler may never return.
            self._orphan_process()
            self._leave_pool()

    def _orphan_process(self) -> None:
        """Have the server process ended, as it may not notice that its connection is gone."""
        if self._process is not None:
            self._servers.orphans.add(self._process)
            self._tools.on_orphan()

    def _check_not_aborted(self) -> None:
        if self._is_aborted:
            raise Blameless("the job was taken away from its handler")

    def _watch(self, watched: WatchedSocket | None) -> None:
        """Let the watchdog and abort() shut this socket down. Raise if abort() has come already.

        `watched` is None for a driver that does not show its socket, such as asyncpg.
        """
        with self._lock:
            self._socket = watched
            if watched is not None:
                # The runner's own BEGIN comes first. None makes the watchdog look for that by its
                # token, until _note_process() gives it a pid.
                watched.note_process(None)
                self._servers.sockets.add(watched)
            self._check_not_aborted()

    def _unwatch(self) -> bool:
        """Undo _watch(), so that the watchdog and abort() leave the connection alone.

        Return whether it is still usable: not aborted, and not shut down by us or by the kernel.
        """
        with self._lock:
            self._is_closed = True
            if self._socket is not None:
                self._servers.sockets.discard(self._socket)
                self.was_cut = self._socket.is_cut or self._socket.has_timed_out()
            return not self._is_aborted and not self.was_cut

    def _note_identity(self, identity: Identity, pid_at_login: int | None) -> None:
        """Note the transaction's server process and role, and whether a pooler is in between.

        Without a pooler ("direct"), the pid that the login reported is that of the server process.
        A pooler makes a pid up, which can match by chance. To rule that out, the pids must also
        have matched on the runner's own connection, which features.is_direct says.
        """
        if identity.is_standby:
            # is_lost() takes this error as a reason to try again.
            raise psycopg.errors.ReadOnlySqlTransaction(
                "the handler's connection leads to a standby"
            )
        is_direct = identity.pid == pid_at_login and self._servers.features.is_direct
        self._first_role = identity.role
        self._note_process(identity.process(is_direct))

    def _note_process(self, process: ServerProcess) -> None:
        self._process = process
        if self._socket is not None:
            self._socket.note_process(process)

    # The ack

    def _acks_after_commit(self) -> bool:
        """A router's ack commits at once, so it must not precede a COMMIT that may fail."""
        return self._servers.features.is_router

    def _wants_guard(self) -> bool:
        return self._servers.features.has_guard and not self._acks_after_commit()

    def _ack(self, strict: bool) -> str:
        ack = "SELECT " + self._tools.ack_call(self._lease, ids_of(self._rows), strict)

        # Only a strict ack is sure to have taken the message.
        return f"{ack}, {self.after_ack}" if self.after_ack and strict else ack

    async def _acknowledge(self, in_first_transaction: bool = True) -> Answer:
        """Acknowledge and commit. Return COMMITTED, or ACK if the ack must follow on its own.

        The ack comes after the handler, so that not even a COMMIT in the handler can acknowledge
        work that is unfinished.
        """
        # Our savepoint is gone if the handler has committed and begun a second transaction.
        release = [RELEASE_HANDLER] if self.has_savepoint and in_first_transaction else []

        # qlog_router forwards an ack to another server, where it commits at once. So it must not be
        # sent until the handler's work has committed.
        if self._acks_after_commit():
            # The COMMIT of an aborted transaction rolls back without an error, and the job would be
            # acknowledged. The empty SELECT raises an error in that case.
            await self._commit_after([*release, "SELECT"])
            return ACK
        try:
            # ACK_SAVEPOINT lets us undo a failed ack, and keep the handler's work.
            await self._commit_with_ack([*release, ACK_SAVEPOINT], self._ack(strict=True))
        except Exception as error:
            state = sqlstate(error)

            # The handler has ended our transaction unnoticed, and the savepoint with it.
            if state in _NO_SUCH_SAVEPOINT:
                raise RuntimeError(f"{ENDED_EARLY}: {error}") from error
            if state not in (LEASE_LOST, ACK_REPEATED):
                raise

            # The ack has missed a message. If the handler has answered or deleted it in this very
            # transaction, the work may commit. Otherwise the message is done or is another
            # runner's, and Blameless rolls the work back without using up an attempt.
            if state == ACK_REPEATED or not await self._has_answered_itself():
                raise Blameless(str(error)) from error
            await self._commit_with_remaining_acks()
        return COMMITTED

    async def _commit_part_with(self, statement: str) -> None:
        """Run a step's statement where the ack would run, and commit."""
        release = [RELEASE_HANDLER] if self.has_savepoint else []
        await self._commit_with_ack([*release, ACK_SAVEPOINT], statement)

    def _role_of_ack(self) -> str | None:
        return None if self._first_role in self._tools.roles_without_ack else self._first_role

    async def _commit_with_ack(self, before: list[str], ack: str) -> None:
        """Run the statements `before`, which end with the ack's savepoint, then ack and commit.

        `ack` is a strict ack, or the statement of a step, which needs the same privilege.

        The ack runs as the role that the connection had before the handler ran, which a pooler or
        Django's assume_role may have set. But an ORM's connection may also have kept a role from
        its last user. So if that role is not allowed to ack, the login's role (None) is tried.
        """
        role = self._role_of_ack()
        try:
            await self._commit_after([*before, *_as_role(role, ack)])
        except Exception as error:
            is_refused = sqlstate(error) == _INSUFFICIENT_PRIVILEGE and not self._has_sent_commit()

            # There is no other role to try, or the error is not a refusal of the ack.
            if role is None or not is_refused:
                raise
            await self._commit_after([UNDO_ACK, *_as_role(None, ack)])
            self._tools.roles_without_ack.add(role)  # Later jobs skip the first try.

    async def _commit_with_remaining_acks(self) -> None:
        """Acknowledge only the messages that the handler has not answered or deleted itself."""
        unguard = [GUARD_OFF] if self._wants_guard() else []  # To the guard, a delete is no ack.
        ack = _as_role(self._role_of_ack(), self._ack(strict=False))
        await self._commit_after([UNDO_ACK, *unguard, *ack])

    async def _has_answered_itself(self) -> bool:
        """The ack has missed a message. Is that the doing of this very transaction?"""
        if self._servers.features.is_router:
            return False  # The trial below could not be rolled back.
        return await self._tools.io.offload(self._others_see_lease)

    def _others_see_lease(self) -> bool:
        """Does the lease still hold all messages, as seen from outside this transaction?

        A trial ack on another connection tells. If it succeeds, only our own uncommitted changes
        can have taken a message away.
        """
        with contextlib.closing(OwnStatements(self._servers)) as statements:
            try:
                statements.value_and_roll_back(self._ack(strict=True))
            except Exception as error:
                # LEASE_LOST means no. So does a lost connection (is_open is False), which is safe,
                # as the job is then rolled back. Any other error is passed on.
                if statements.is_open and sqlstate(error) != LEASE_LOST:
                    raise
                return False
            return True
