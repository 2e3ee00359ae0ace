"""The worker loop for qlog, on psycopg 3. See doc/howto/python.md."""

import asyncio
import contextlib
import json
import logging
import random
import time
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Optional
from uuid import UUID

import psycopg
from psycopg.rows import dict_row

__all__ = ["AsyncWorker", "Message", "Reject", "Snooze", "Worker"]

log = logging.getLogger("qlog")

_POP = """SELECT queue, message_id, partition, attempt, payload::text, payload_bytes, headers::text,
                 dedup_id, pushed_at, lease_id
          FROM queue_pop(queues => %(queues)s, batch => %(batch)s, consumer_group => %(group)s,
                         lease => %(lease)s, fair => %(fair)s)"""
_WAIT = "CALL queue_wait(queues => %(queues)s, wait => %(wait)s, consumer_group => %(group)s)"
_ACK = "SELECT queue_ack(%(lease_id)s, ARRAY[%(message_id)s], strict => true)"
_RELEASE_REST = "SELECT queue_release(%(lease_id)s)"

_NOT_ITS_FAULT = ("QL001", "40001", "40P01")  # a lost lease, or a conflict between transactions
_TOO_MANY_WAITERS = "53400"
_PERMANENT = ("22", "42", "54")  # a bad argument, a missing queue or privilege, a fixed limit

# Older versions of PgBouncer do not support prepared statements.
_CONNECT = {"autocommit": True, "prepare_threshold": None}


@dataclass(frozen=True)
class Message:
    """A leased message. The payload and the headers are decoded JSON."""

    queue: str
    message_id: UUID
    partition: str
    attempt: int
    payload: Any
    payload_bytes: Optional[bytes]
    headers: Any
    dedup_id: Optional[str]
    pushed_at: datetime
    lease_id: int


class Reject(Exception):
    """Raise this in a handler to make the message a dead letter without retries."""


class Snooze(Exception):
    """Raise this in a handler to put the message off without using up an attempt."""

    def __init__(self, delay):
        """The delay is a timedelta, or a string such as "5 min"."""
        super().__init__(delay)
        self.delay = delay


def _decode(row):
    """Decode one message at a time, so that JSON which Python refuses fails only that message."""
    decoded = {key: json.loads(row[key] or "null") for key in ("payload", "headers")}
    return Message(**{**row, **decoded})


def _answer(row, error):
    """Return the statement and the parameters that answer a message whose handling has failed."""
    key = [row["lease_id"], [row["message_id"]]]
    reason = (str(error) or repr(error)).replace("\0", "").encode(errors="replace").decode()
    if isinstance(error, Snooze):
        return "SELECT queue_release(%s, %s, delay => %s)", [*key, error.delay]
    if getattr(error, "sqlstate", None) in _NOT_ITS_FAULT:
        log.warning("message %s will be delivered again: %s", row["message_id"], reason)
        return "SELECT queue_release(%s, %s)", key
    log.warning("message %s failed", row["message_id"], exc_info=error)
    if isinstance(error, Reject):
        return "SELECT queue_reject(%s, %s, reason => %s)", [*key, reason]
    return "SELECT queue_nack(%s, %s, reason => %s)", [*key, reason]


class _WorkerBase:
    """The options and decisions that both workers share."""

    def __init__(self, conninfo, queues, handler, *, batch=10, group=None, lease=None, fair=False,
                 wait="2 s", atomic=True):
        """Prepare to call handler(connection, message) for each message of the queues.

        conninfo: a connection string; "" uses the PG* environment variables.
        queues:   a name, or a list of names with the most urgent first.
        batch, group, lease, fair: as in queue_pop; group is its consumer_group.
        wait:     the length of one wait, and so the time that an idle worker needs to stop.
        atomic:   True runs the handler in the transaction of the ack. False runs it before the
                  ack, outside any transaction, and pops one message at a time.
        """
        self._conninfo = conninfo
        self._handler = handler
        self._atomic = atomic
        self._arguments = {"queues": [queues] if isinstance(queues, str) else list(queues),
                           "batch": batch if atomic else 1, "group": group, "lease": lease,
                           "fair": fair, "wait": wait}
        self._failures = 0
        self._stopping = False

    def stop(self):
        """Let run() return after the current message. Safe in signal handlers and other threads."""
        self._stopping = True

    def _backoff(self, error):
        """Raise the error if it is permanent. Otherwise yield the short sleeps of a growing pause."""
        if (error.sqlstate or "").startswith(_PERMANENT):
            raise error
        log.warning("trying again: %s", error)
        self._failures = min(self._failures + 1, 6)
        for _ in range(random.randint(2 ** self._failures // 2, 2 ** self._failures)):
            if not self._stopping:
                yield 0.1


class Worker(_WorkerBase):
    """Handles one message at a time on a connection of its own."""

    def run(self):
        """Work until stop() is called. Reconnects after errors, unless they are permanent."""
        while not self._stopping:
            try:
                with contextlib.closing(psycopg.connect(self._conninfo, **_CONNECT)) as connection:
                    while not self._stopping:
                        self._step(connection)
                        self._failures = 0
            except psycopg.Error as error:
                for seconds in self._backoff(error):
                    time.sleep(seconds)

    def _step(self, connection):
        rows = connection.cursor(row_factory=dict_row).execute(_POP, self._arguments).fetchall()
        if not rows:
            self._wait(connection)
        for row in rows:
            if self._stopping:
                connection.execute(_RELEASE_REST, row)
                break
            try:
                self._handle(connection, row)
            except Exception as error:
                connection.execute(*_answer(row, error))

    def _wait(self, connection):
        try:
            connection.execute(_WAIT, self._arguments)
        except psycopg.Error as error:
            if error.sqlstate != _TOO_MANY_WAITERS:
                raise
            time.sleep(1)

    def _handle(self, connection, row):
        if not self._atomic:
            self._handler(connection, _decode(row))
            connection.execute(_ACK, row)
            return
        # The ack takes effect at COMMIT. Calling it first skips a message that is no longer ours.
        with connection.transaction():
            connection.execute(_ACK, row)
            self._handler(connection, _decode(row))


class AsyncWorker(_WorkerBase):
    """Like Worker, for a handler that is a coroutine function."""

    async def run(self):
        """Work until stop() is called. Reconnects after errors, unless they are permanent."""
        while not self._stopping:
            try:
                connection = await psycopg.AsyncConnection.connect(self._conninfo, **_CONNECT)
                try:
                    while not self._stopping:
                        await self._step(connection)
                        self._failures = 0
                finally:
                    await connection.close()
            except psycopg.Error as error:
                for seconds in self._backoff(error):
                    await asyncio.sleep(seconds)

    async def _step(self, connection):
        cursor = await connection.cursor(row_factory=dict_row).execute(_POP, self._arguments)
        rows = await cursor.fetchall()
        if not rows:
            await self._wait(connection)
        for row in rows:
            if self._stopping:
                await connection.execute(_RELEASE_REST, row)
                break
            try:
                await self._handle(connection, row)
            except Exception as error:
                await connection.execute(*_answer(row, error))

    async def _wait(self, connection):
        try:
            await connection.execute(_WAIT, self._arguments)
        except psycopg.Error as error:
            if error.sqlstate != _TOO_MANY_WAITERS:
                raise
            await asyncio.sleep(1)

    async def _handle(self, connection, row):
        if not self._atomic:
            await self._handler(connection, _decode(row))
            await connection.execute(_ACK, row)
            return
        async with connection.transaction():
            await connection.execute(_ACK, row)
            await self._handler(connection, _decode(row))
