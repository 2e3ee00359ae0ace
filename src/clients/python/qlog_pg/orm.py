"""Transactions of Django and SQLAlchemy that commit with the ack. The ack runs on the ORM's own connection, whatever its driver."""

from __future__ import annotations

import contextlib
import sys
from importlib import import_module
from typing import Any, Callable, TypeVar

from .line import Line
from .options import Orm
from .reports import warn
from .statements import ENDED_EARLY, after_transaction
from .task import Outcome, Task
from .transaction import GUARD, IDENTIFY, Host, Transaction

T = TypeVar("T")

_IDLE, _ACTIVE, _IN_ERROR = 0, 1, 3  # of PQtransactionStatus


class Django(Orm):
    """Runs a handler in transaction.atomic() of this database, and acknowledges the job in it."""

    is_eager = True

    def __init__(self, using: str = "default") -> None:
        self.using = using

    def transaction(self, crew: Host, task: Task) -> Transaction:
        return _DjangoTransaction(crew, task, self.using)

    def leave_thread(self) -> None:
        import_module("django.db").connections.close_all()


class SQLAlchemy(Orm):
    """Gives a handler job.session, and acknowledges the job in its transaction."""

    def __init__(self, source: Any) -> None:
        """The source is an engine, or a sessionmaker that is bound to one. AsyncRunner needs an AsyncEngine."""
        is_maker = hasattr(source, "kw")
        self.engine = source.kw.get("bind") if is_maker else source
        if not hasattr(self.engine, "dispose") or (is_maker and source.kw.get("binds")):
            raise TypeError(
                f"expected an engine of SQLAlchemy, or a sessionmaker that is bound to one engine, not {source!r}"
            )
        self.is_async = hasattr(self.engine, "sync_engine")
        if is_maker:
            self.sessions = source
        else:
            self.sessions = (
                import_module("sqlalchemy.ext.asyncio").AsyncSession
                if self.is_async
                else import_module("sqlalchemy.orm").Session
            )

    def transaction(self, crew: Host, task: Task) -> Transaction:
        return _SQLAlchemyTransaction(crew, task, self)

    async def close_idle(self) -> None:
        with contextlib.suppress(Exception):
            if (closing := self.engine.dispose()) is not None:
                await closing


def pooled_django_databases() -> list[str]:
    if (
        "django.db" not in sys.modules
        or not (settings := sys.modules["django.conf"].settings).configured
    ):
        return []
    return [
        alias
        for alias, database in settings.DATABASES.items()
        if database.get("OPTIONS", {}).get("pool")
    ]


def close_django_connections(aliases: list[str]) -> None:
    """Django gives a connection back to its pool only at the end of a request."""
    for alias in aliases:
        with contextlib.suppress(Exception):
            if not (connection := sys.modules["django.db"].connections[alias]).in_atomic_block:
                connection.close()


def drop_broken_django_connections() -> None:
    """Django replaces a lost connection only between requests. Otherwise every later job of this thread would fail."""
    with contextlib.suppress(Exception):
        for connection in (
            sys.modules["django.db"].connections.all() if "django.db" in sys.modules else []
        ):
            if (
                connection.connection is not None
                and connection.errors_occurred
                and not connection.in_atomic_block
            ):
                if connection.is_usable():
                    connection.errors_occurred = False
                else:
                    connection.close()


class _OrmTransaction(Transaction):
    """The steps are ordinary functions, because SQLAlchemy runs such functions on its asynchronous drivers too."""

    _driver: Any = None
    _dbapi: Any = None  # the driver's connection, or SQLAlchemy's blocking wrapper of it
    _guards_session = False
    _is_fenced = False  # The guard ends with the transaction, so no statement may end that, or follow its end.
    _has_hit_fence = False

    async def _call(self, function: Callable[[], T]) -> T:
        return function()

    def _send(self, sql: str) -> Any:
        """Run a statement without parameters, and return its first value."""
        raise NotImplementedError

    def _check(self) -> None:
        raise NotImplementedError

    def _commit(self) -> None:
        raise NotImplementedError

    def _close(self) -> None:
        raise NotImplementedError

    @property
    def _has_libpq(self) -> bool:
        return hasattr(self._driver, "fileno") and hasattr(self._driver, "info")

    def _status(self) -> int | None:
        with contextlib.suppress(
            Exception
        ):  # The connection is closed, or its driver does not tell.
            return int(self._driver.info.transaction_status)
        return None

    def _execute(self, sql: str, send: Callable[[str], Any] | None = None) -> Any:
        """psycopg must not prepare the runner's statements: each is used once, and several share a text."""
        if (threshold := getattr(self._driver, "prepare_threshold", None)) is None:
            return (send or self._send)(sql)
        self._driver.prepare_threshold = None
        try:
            return (send or self._send)(sql)
        finally:
            self._driver.prepare_threshold = threshold

    def _send_and_commit(self, sql: str) -> Any:
        """Run a statement outside the ORM's transaction, and return its first row. Autocommit saves two round trips."""
        dbapi = self._dbapi
        switches = self._status() == _IDLE and not dbapi.autocommit
        if switches:
            dbapi.autocommit = True
        with contextlib.closing(dbapi.cursor()) as cursor:
            cursor.execute(sql)
            row = cursor.fetchone() if cursor.description else None
        dbapi.commit()
        if switches:
            dbapi.autocommit = False
        return row

    def _unguard(self) -> None:
        """After a rollback. If this fails, the application must not get the connection back."""
        if self._guards_session:
            with contextlib.suppress(Exception):
                self._execute(f"RESET {GUARD}", self._send_and_commit)
                self._guards_session = False

    def _tagged(self, sql: str) -> str:
        return sql if self._line is None else self._line.tagged(sql)

    def _adopt(self, driver: Any, dbapi: Any) -> None:
        """Watch a connection, and guard its session before the ORM begins. Behind a pooler the pid differs, and the session is not ours."""
        self._driver, self._dbapi = driver, dbapi
        line = Line(driver.fileno()) if self._has_libpq else None
        if line is not None:
            line.is_active, line.knows_backend = lambda: self._status() == _ACTIVE, lambda: True
        self._watch(line)
        self._pid = (
            driver.info.backend_pid
            if self._has_libpq
            else getattr(driver, "get_server_pid", lambda: None)()
        )
        if self._wants_guard and self._pid is not None:
            guard = (
                f"SELECT set_config('{GUARD}', 'on', false) WHERE pg_backend_pid() = {self._pid}"
            )
            self._guards_session = (
                self._execute(self._tagged(guard), self._send_and_commit) is not None
            )

    def _open(self) -> None:
        guard = f", set_config('{GUARD}', 'on', true)" if self._wants_guard else ""
        self._identified(self._execute(self._tagged(IDENTIFY + guard)), self._pid)
        self.has_savepoint = True
        self._execute("SAVEPOINT qlog_handler")
        self._is_fenced = self._wants_guard and not self._guards_session

    def _check_fence(self, sql: object) -> None:
        if self._is_fenced and (self._status() == _IDLE or after_transaction(str(sql)) is not None):
            self._has_hit_fence = True
            raise RuntimeError(ENDED_EARLY)

    def is_lost(self, error: BaseException) -> bool:
        return isinstance(error, Exception) and self._backend is None and not self._is_aborted

    async def commit(self) -> Outcome:
        if self._status() == _IN_ERROR:
            raise RuntimeError("the handler caught an SQL error, which aborted its transaction")
        await self._call(self._check)
        if self._has_hit_fence:
            raise RuntimeError(ENDED_EARLY)
        self._is_fenced = False
        return await self._acknowledge()

    async def _commit_after(self, statements: list[str]) -> None:
        def commit() -> None:
            steps = (
                [*statements, f"RESET {GUARD}"] if self._guards_session else statements
            )  # Hooks that follow the COMMIT may write.
            for statement in ["; ".join(steps)] if self._has_libpq else steps:
                self._execute(statement)
            self._commit()
            self._guards_session = False

        await self._call(commit)

    async def close(self) -> None:
        is_broken = self._has_libpq and bool(self._driver.closed)
        with contextlib.suppress(BaseException):  # also the cancellation of a task
            await self._call(self._close)
        self._unwatch()
        if self._line is not None:
            self._line.close()
        if is_broken:
            self._orphan()


class _DjangoTransaction(_OrmTransaction):
    gives = "django"

    def __init__(self, crew: Host, task: Task, using: str) -> None:
        super().__init__(crew, task)
        self._connections, self._using = import_module("django.db").connections, using
        self._connection = self._connections[using]
        self._block: Any = None
        self._has_committed = False

    async def begin(self) -> None:
        if not self._connection.get_autocommit():
            raise RuntimeError(
                "Django's connection must be in autocommit mode, and outside any atomic block"
            )
        self._adopt(self._connection.connection, self._connection.connection)
        block = import_module("django.db.transaction").atomic(self._using)
        block.__enter__()
        self._block = block
        self._connection.on_commit(lambda: setattr(self, "_has_committed", True))
        self._open()
        if self._is_fenced:
            self._connection.execute_wrappers.insert(0, self._fenced)

    def _fenced(self, execute: Callable[..., object], sql: object, *arguments: object) -> object:
        self._check_fence(sql)
        return execute(sql, *arguments)

    def _send(self, sql: str) -> Any:
        with self._connection.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchone()[0] if cursor.description else None

    def _check(self) -> None:
        if self._connection.needs_rollback or self._connection.savepoint_ids:
            raise RuntimeError(
                "the handler caught an error that aborted its transaction, or left an atomic block open"
            )

    def _commit(self) -> None:
        block, self._block = self._block, None
        try:
            block.__exit__(None, None, None)
        except Exception as error:
            if not self._has_committed:
                raise
            warn("a function of on_commit failed after its job was acknowledged", error=error)
        if not self._has_committed:
            raise RuntimeError("Django did not commit the transaction")

    def _close(self) -> None:
        connection = self._connection
        if self._fenced in connection.execute_wrappers:
            connection.execute_wrappers.remove(self._fenced)
        if self._block is not None:
            with contextlib.suppress(Exception):
                self._block.__exit__(RuntimeError, None, None)
        if self._status() == _IDLE:
            self._unguard()
        is_usable = self._unwatch() and not self._guards_session
        if connection.in_atomic_block:
            del self._connections[self._using]  # Django makes a new one.
        if connection.in_atomic_block or not is_usable or self._backend is None:
            if self._driver is not None:
                self._driver.close()  # Django's pool would use it again.
            connection.close()


class AfterCommit:
    """Holds back a session's event after_commit. SQLAlchemy fires it at each commit(), even one that only flushes."""

    def __init__(self, session: Any) -> None:
        self._session, self._is_due = session, False
        self._listeners = session.dispatch.after_commit.for_modify(session.dispatch)
        session.dispatch.after_commit = self

    def __getattr__(self, name: str) -> Any:
        return getattr(self._listeners, name)  # so that a handler can add listeners

    def __call__(self, session: Any) -> None:
        self._is_due = True

    def flush(self) -> None:
        self._session.expire_on_commit = (
            False  # The listeners expect objects that are still loaded.
        )
        while self._session.in_transaction():
            self._session.commit()

    def fire(self) -> None:
        if self._is_due:
            self._listeners(self._session)


class _SQLAlchemyTransaction(_OrmTransaction):
    """The session joins a transaction of its connection. Its commit() then only flushes, and its rollback() fails the job."""

    gives = "session"

    def __init__(self, crew: Host, task: Task, orm: SQLAlchemy) -> None:
        super().__init__(crew, task)
        self._orm = orm
        self._bind: Any = None
        self._connection: Any = None
        self._session: Any = None
        self._root: Any = None
        self._is_committing = self._has_refused = False

    async def _call(self, function: Callable[[], T]) -> T:
        result: T = (
            await self._bind.run_sync(lambda _: function()) if self._orm.is_async else function()
        )
        return result

    async def begin(self) -> None:
        def begin() -> None:
            self._pooled = self._connection.connection
            self._adopt(self._pooled.driver_connection, self._pooled.dbapi_connection)
            self._root = self._connection.begin()
            import_module("sqlalchemy.event").listen(
                self._connection, "commit", self._refuse_commit
            )
            self._open()
            if self._is_fenced:
                import_module("sqlalchemy.event").listen(
                    self._connection,
                    "before_cursor_execute",
                    lambda _, cursor, sql, *rest: self._check_fence(sql),
                )

        is_async = self._orm.is_async
        self._bind = await self._orm.engine.connect() if is_async else self._orm.engine.connect()
        self._connection = self._bind.sync_connection if is_async else self._bind
        await self._call(begin)
        self.handle = self._orm.sessions(bind=self._bind)
        self._session = self.handle.sync_session if is_async else self.handle
        self._after_commit = AfterCommit(self._session)

    def _refuse_commit(self, _: object) -> None:
        if not self._is_committing:
            self._has_refused = (
                True  # SQLAlchemy then forgets the transaction, which is still open.
            )
            raise RuntimeError(
                "the handler must not commit, because its transaction ends with the ack"
            )

    def _send(self, sql: str) -> Any:
        result = self._connection.exec_driver_sql(sql, execution_options={"no_parameters": True})
        return result.scalar() if result.returns_rows else None

    def _check(self) -> None:
        if not self._root.is_active:
            raise RuntimeError(
                "the handler rolled its transaction back, or caught an error that did; session.begin_nested() undoes only a part"
            )
        self._after_commit.flush()

    def _commit(self) -> None:
        self._is_committing = True
        self._root.commit()
        try:
            self._after_commit.fire()
        except Exception as error:
            warn("a listener of after_commit failed after its job was acknowledged", error=error)

    def _let_go(self) -> None:
        if self._driver is not None and not self._orm.is_async:
            with contextlib.suppress(Exception):
                self._pooled.detach()

    def _close(self) -> None:
        if self._connection is None:
            return
        with contextlib.suppress(Exception):
            if self._session is not None:
                self._session.close()
            if self._root is not None and self._root.is_active:
                self._root.rollback()
            if self._guards_session:
                self._dbapi.rollback()  # SQLAlchemy may have forgotten a transaction, which must not commit with the reset.
                self._unguard()
        try:
            if (
                not self._unwatch()
                or self._has_refused
                or self._guards_session
                or self._status()
                or self._backend is None
            ):
                self._connection.invalidate()
        finally:
            self._connection.close()
