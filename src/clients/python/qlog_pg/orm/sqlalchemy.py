"""Handlers that use a session of SQLAlchemy, which is imported only if the application uses it."""

from __future__ import annotations

import contextlib
from importlib import import_module
from typing import Any, Callable, TypeVar

from psycopg.pq import TransactionStatus

from ..rules.settings import Orm
from .transaction import OrmTransaction

T = TypeVar("T")


class SQLAlchemy(Orm):
    """Gives a handler job.session, and acknowledges the job in its transaction."""

    def __init__(self, source: Any) -> None:
        """The source is an engine, or a sessionmaker that is bound to one.

        AsyncRunner needs an AsyncEngine.
        """
        is_maker = hasattr(source, "kw")
        self.engine = source.kw.get("bind") if is_maker else source
        has_several_engines = is_maker and source.kw.get("binds")
        if not hasattr(self.engine, "dispose") or has_several_engines:
            raise TypeError(
                "expected an engine of SQLAlchemy, or a sessionmaker that is bound to one engine, "
                f"not {source!r}"
            )
        self.is_async = hasattr(self.engine, "sync_engine")
        if is_maker:
            self.sessions = source
        elif self.is_async:
            self.sessions = import_module("sqlalchemy.ext.asyncio").AsyncSession
        else:
            self.sessions = import_module("sqlalchemy.orm").Session

    def transaction(self, *arguments: Any) -> OrmTransaction:
        return _SQLAlchemyTransaction(self, *arguments)

    async def close_idle(self) -> None:
        with contextlib.suppress(Exception):
            closing = self.engine.dispose()
            if self.is_async:
                await closing


def _listen(target: object, event: str, listener: Callable[..., object]) -> None:
    import_module("sqlalchemy.event").listen(target, event, listener)


class HeldEvents:
    """Holds back a session's after_commit, which SQLAlchemy fires even if commit() only flushes."""

    def __init__(self, session: Any) -> None:
        self._session = session
        self._is_due = False
        self._listeners = session.dispatch.after_commit.for_modify(session.dispatch)
        session.dispatch.after_commit = self

    def __getattr__(self, name: str) -> Any:
        return getattr(self._listeners, name)  # so that a handler can add listeners

    def __call__(self, session: Any) -> None:
        self._is_due = True

    def flush(self) -> None:
        """Commit the session, which writes its objects into the job's transaction."""
        self._session.expire_on_commit = False  # The listeners expect objects that are loaded.
        while self._session.in_transaction():
            self._session.commit()

    def fire(self) -> None:
        """Call the listeners, now that the job's transaction has committed."""
        if self._is_due:
            self._listeners(self._session)


class _SQLAlchemyTransaction(OrmTransaction):
    """The session joins a transaction of its connection.

    The session's commit() then only flushes, and its rollback() fails the job.
    """

    gives = "session"

    def __init__(self, orm: SQLAlchemy, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._orm = orm
        self._bind: Any = None  # a Connection or an AsyncConnection
        self._connection: Any = None  # the Connection, which an AsyncConnection has inside
        self._session: Any = None  # likewise the Session
        self._root: Any = None  # the transaction of the connection
        self._is_committing = False
        self._has_refused_commit = False

    async def _run_step(self, step: Callable[[], T]) -> T:
        if not self._orm.is_async:
            return step()
        result: T = await self._bind.run_sync(lambda _: step())
        return result

    async def begin(self) -> None:
        if self._orm.is_async:
            self._bind = await self._orm.engine.connect()
            self._connection = self._bind.sync_connection
        else:
            self._bind = self._connection = self._orm.engine.connect()
        await self._run_step(self._begin_on_connection)
        self.handle = self._orm.sessions(bind=self._bind)
        self._session = self.handle.sync_session if self._orm.is_async else self.handle
        self._events = HeldEvents(self._session)

    def _begin_on_connection(self) -> None:
        self._pooled = self._connection.connection
        self._adopt(self._pooled.driver_connection, self._pooled.dbapi_connection)
        self._root = self._connection.begin()
        _listen(self._connection, "commit", self._refuse_commit)
        self._prepare_for_handler()
        if self._is_fenced:
            _listen(self._connection, "before_cursor_execute", self._before_statement)

    def _before_statement(self, connection: object, cursor: object, sql: str, *_: object) -> None:
        self._check_fence(sql)

    def _refuse_commit(self, connection: object) -> None:
        if not self._is_committing:
            # After this error SQLAlchemy forgets the transaction, although it is still open.
            self._has_refused_commit = True
            raise RuntimeError(
                "the handler must not commit, because its transaction ends with the ack"
            )

    def _send(self, sql: str) -> Any:
        result = self._connection.exec_driver_sql(sql, execution_options={"no_parameters": True})
        return result.scalar() if result.returns_rows else None

    def _prepare_commit(self) -> None:
        if not self._root.is_active:
            raise RuntimeError(
                "the handler rolled its transaction back, or caught an error that did; "
                "session.begin_nested() undoes only a part"
            )
        self._events.flush()

    def _commit(self) -> None:
        self._is_committing = True
        self._root.commit()
        try:
            self._events.fire()
        except Exception as error:
            self._shared.warn(
                "a listener of after_commit failed after its job was acknowledged", error=error
            )

    def _leave_pool(self) -> None:
        # A coroutine is cancelled instead, and then closes its connection.
        if self._driver is not None and not self._orm.is_async:
            with contextlib.suppress(Exception):
                self._pooled.detach()

    def _close(self) -> None:
        if self._connection is None:
            return
        with contextlib.suppress(Exception):
            self._roll_back()
        try:
            if not (self._unwatch() and self._is_clean()):
                self._connection.invalidate()
        finally:
            self._connection.close()

    def _roll_back(self) -> None:
        if self._session is not None:
            self._session.close()
        if self._root is not None and self._root.is_active:
            self._root.rollback()
        if self._guards_session:
            # SQLAlchemy may have forgotten a transaction, which must not commit with the reset.
            self._dbapi.rollback()
            self._unguard_session()

    def _is_clean(self) -> bool:
        """May the application have the connection back?"""
        has_begun = self._backend is not None
        is_idle = self._status() in (TransactionStatus.IDLE, None)
        return has_begun and is_idle and not self._has_refused_commit and not self._guards_session
