"""Applies the rules of session.py to one of Django's connections, for the time of a job."""

from __future__ import annotations

import contextlib
import functools
from typing import Any, Callable, Iterator

from .past_orm import text_of
from .session import SessionRules, SettingsWatch, refuse_set_behind_pooler


class DjangoSession:
    """Sees what a job and its hooks do on a connection, which may be opened and closed meanwhile.

    Django has no signal before a connect, a cursor or a close, so these methods are wrapped.
    """

    def __init__(self, connection: Any, rules: SessionRules) -> None:
        self._connection = connection
        self._rules = rules
        self._watch: SettingsWatch | None = None

        # What the receivers of connection_created set belongs to the login, and not to the job.
        self.is_connecting = False

        # The job's transaction is open, and the server will undo its settings.
        self.is_marked = False

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        connection = self._connection
        wrappers: dict[str, Callable[..., object]] = {
            "connect": self._connect,
            "create_cursor": self._create_cursor,
            "close": self._close,
        }

        # A test or a library may have replaced one of these on the instance too.
        earlier = {name: vars(connection)[name] for name in wrappers if name in vars(connection)}
        for name, wrapper in wrappers.items():
            setattr(connection, name, functools.partial(wrapper, getattr(connection, name)))
        connection.qlog_session = self

        # Our wrapper goes first, as Django's execute_wrapper() removes the last one when it exits.
        connection.execute_wrappers.insert(0, self._execute)
        try:
            yield
        finally:
            for name in (*wrappers, "qlog_session"):
                vars(connection).pop(name, None)
            vars(connection).update(earlier)

            # The job is over, and a failure to tidy up must neither fail it nor hide its own error.
            with contextlib.suppress(Exception):
                connection.execute_wrappers.remove(self._execute)
            with contextlib.suppress(Exception):
                # Inside a block that is still open, a close would break its transaction.
                if not connection.in_atomic_block and self._close_driver_if_changed():
                    connection.close()

    def watch(self, digest: str | None = None) -> None:
        """Call this before code that could change a setting. The caller may know the digest."""
        driver = self._connection.connection
        is_watched = self._watch is not None and self._watch.driver is driver
        if self._rules.resets and driver is not None and not is_watched:
            known = None if digest is None else SettingsWatch(driver, driver, digest)
            self._watch = known or SettingsWatch.start(driver, driver)

    def _close_driver_if_changed(self) -> bool:
        """Django's close() alone would give the session back to its pool, if it has one."""
        watch, self._watch = self._watch, None
        if watch is None or watch.driver is not self._connection.connection:
            return False
        has_changed = watch.has_changed()
        if has_changed:
            watch.driver.close()
        return has_changed

    def _connect(self, connect: Callable[[], None]) -> None:
        self.is_connecting = True
        try:
            connect()
        finally:
            self.is_connecting = False

    def _create_cursor(self, create: Callable[..., object], *arguments: Any, **named: Any) -> Any:
        """A cursor's callproc() does not pass through execute_wrappers."""
        if not self.is_marked and not self.is_connecting:
            self.watch()
        return create(*arguments, **named)

    def _execute(self, execute: Callable[..., object], sql: object, *rest: object) -> object:
        driver = self._connection.connection
        if not self.is_marked and not self.is_connecting and driver is not None:
            self.watch()
            if self._rules.refuses_set:
                with self._connection.wrap_database_errors:
                    refuse_set_behind_pooler(driver, driver, text_of(sql, driver), rest[0])
        return execute(sql, *rest)

    def _close(self, close: Callable[[], None]) -> None:
        if self._connection.settings_dict["OPTIONS"].get("pool"):
            self._close_driver_if_changed()
        self._watch = None
        close()


@contextlib.contextmanager
def containing_settings(connection: Any, rules: SessionRules) -> Iterator[None]:
    """What is set on this connection inside the block ends with it, or with an enclosing one."""
    if hasattr(connection, "qlog_session"):
        yield
        return
    with DjangoSession(connection, rules).installed():
        yield
