"""Honouring prepare=True on job.db, on which psycopg prepares nothing else.

A prepared statement can fail after a migration, so only a handler that asks for one gets one.
"""

from __future__ import annotations

import contextlib
from typing import Any, Iterator, NamedTuple

import psycopg

from ..rules.errors import blame_stale_statement, is_bad_parameter, may_be_stale
from .driver import (
    is_in_pipeline,
    last_prepared,
    last_result,
    parameter_types,
    prepared_keys,
    statement_key,
)

# With a prepare_threshold of None, psycopg ignores prepare=True. This one is never reached, but it
# must not stay either, because executemany() prepares its statement at any threshold.
_ONLY_ON_REQUEST = 1 << 62

# psycopg forgets a statement whose first run has failed, and the session keeps it.
_FORGOTTEN_MAX = 100


class Doubt(NamedTuple):
    """A prepared statement has refused a value, whose parameter may need another type by now."""

    key: Any
    types: list[int]  # as they were when it was prepared
    error: psycopg.Error
    is_inherited: bool

    def settling(self, connection: Any) -> Any:
        """Return a generator for wait(), which prepares the statement anew.

        It is stale if a parameter gets another type, as after a column was widened. Otherwise the
        value was bad. The connection must not be in a failed transaction.
        """
        connection.pgconn.send_prepare(b"", *self.key)
        yield from last_result(connection.pgconn)
        if (yield from parameter_types(connection.pgconn, b"")) != self.types:
            connection.qlog_trace.has_stale_statement = True
            if self.is_inherited:
                blame_stale_statement(self.error)


class Preparer:
    """Lets psycopg prepare single statements on a direct connection."""

    def __init__(self) -> None:
        self._cursors: list[Any] = []  # Tasks or threads of a handler may ask at the same time.
        self._forgotten = 0

        # The name and the parameters' types of each statement for which the server has chosen some.
        # After an error they could not be asked for, because psycopg may deallocate the statement.
        self._types: dict[object, tuple[bytes, list[int]]] = {}

    @contextlib.contextmanager
    def preparing(self, connection: Any, cursor: Any, query: Any, params: Any) -> Iterator[None]:
        """Enclose a call of cursor.execute(query, params) that has prepare=True."""
        # A handler may have set a threshold of its own. And in a pipeline an error comes later,
        # when nobody could tell that the job is not to blame.
        has_own_threshold = connection.prepare_threshold not in (None, _ONLY_ON_REQUEST)
        if has_own_threshold or is_in_pipeline(connection):
            yield
            return
        if connection.qlog_trace.inherited is None:
            connection.qlog_trace.inherited = set(prepared_keys(connection))
        self._cursors.append(cursor)
        connection.prepare_threshold = _ONLY_ON_REQUEST
        try:
            yield
        except psycopg.Error as error:
            if error.sqlstate and not connection.closed:  # The statement has reached the server.
                self._note_failure(connection, statement_key(cursor, query, params), error)
            raise
        finally:
            self._cursors.remove(cursor)
            if not self._cursors:
                connection.prepare_threshold = None

    def learning(self, connection: Any) -> Any:
        """After a success, return a generator for wait() if the statement's types are unknown."""
        last = last_prepared(connection)
        if last is None or is_in_pipeline(connection):
            return None
        key, name = last
        _, given_types = key  # The type 0 is left to the server.
        is_known = key in self._types and self._types[key][0] == name
        return None if is_known or 0 not in given_types else self._learn(connection, key, name)

    def _learn(self, connection: Any, key: object, name: bytes) -> Any:
        types = yield from parameter_types(connection.pgconn, name)
        kept = self._types.keys() & prepared_keys(connection)
        self._types = {each: self._types[each] for each in kept} | {key: (name, types)}

    def _note_failure(self, connection: Any, key: object, error: psycopg.Error) -> None:
        trace = connection.qlog_trace
        if key not in prepared_keys(connection):
            self._forgotten += 1
            trace.has_stale_statement |= self._forgotten >= _FORGOTTEN_MAX
        elif may_be_stale(error):
            trace.has_stale_statement = True

            # A job that has prepared the statement itself would fail on a new connection too.
            if key in trace.inherited:
                trace.stale_error = blame_stale_statement(error)
        elif is_bad_parameter(error) and key in self._types:
            connection.qlog_doubt = Doubt(key, self._types[key][1], error, key in trace.inherited)
            trace.stale_error = error  # settling() will mark it, if it is one.
