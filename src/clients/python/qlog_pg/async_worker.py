"""The worker for coroutine functions. worker.py has the same steps, and explains them."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import itertools
from concurrent.futures import Future
from typing import AsyncIterator, Awaitable, Callable

import psycopg
from psycopg.rows import dict_row

from .base import ACK, CHECK_OPTIONS, CONNECT, POP, RELEASE_REST, TOO_MANY_WAITERS, WAIT, Row, Statement, WorkerBase, decode
from .completion import AsyncConnection, TracedAsyncConnection, TracedAsyncCursor, begin_trace, check_connection, check_result, has_committed
from .extension import FIND, Extension
from .message import Message


class AsyncWorker(WorkerBase[Callable[[AsyncConnection, Message], Awaitable[object]]]):
    """Like Worker, with tasks instead of threads."""

    _can_await = True

    async def run(self) -> None:
        """Work until stop() is called. Reconnects after errors, unless they are permanent."""
        self._turn_to_wait = asyncio.Lock()
        if self._concurrency == 1:
            return await self._serve()
        for outcome in await asyncio.gather(*(self._serve() for _ in range(self._concurrency)), return_exceptions=True):
            if outcome is not None:
                raise outcome

    @contextlib.asynccontextmanager
    async def _new_connection(self) -> AsyncIterator[AsyncConnection]:
        connection = await TracedAsyncConnection.connect(self._conninfo, cursor_factory=TracedAsyncCursor, **CONNECT)
        try:
            yield connection
        finally:
            await connection.close()

    async def _serve(self) -> None:
        try:
            while not self._stopping:
                try:
                    async with self._new_connection() as connection:
                        await connection.execute(*self._statement(CHECK_OPTIONS))
                        self._extension = Extension(*await (await connection.execute(FIND)).fetchone() or ())
                        while not self._stopping:
                            await self._step(connection)
                            self._failures = 0
                except psycopg.Error as error:
                    for seconds in self._backoff(error):
                        await asyncio.sleep(seconds)
        except BaseException:
            self._stopping |= self._concurrency > 1
            raise

    async def _step(self, connection: AsyncConnection) -> None:
        cursor = await connection.cursor(row_factory=dict_row).execute(*self._statement(POP))
        rows = await cursor.fetchall()
        if not rows:
            return await self._wait(connection)
        with self._keeping_lease(rows[0]):
            for row in rows:
                if self._stopping or connection.closed:
                    await self._send_answer(connection, self._statement(RELEASE_REST, row))
                    break
                try:
                    await self._handle(connection, row)
                except Exception as error:
                    await self._send_answer(connection, self._answer_to(row, error))

    async def _wait(self, connection: AsyncConnection) -> None:
        async with self._turn_to_wait:
            try:
                if not self._stopping:
                    await connection.execute(*self._statement(WAIT))
            except psycopg.Error as error:
                if error.sqlstate != TOO_MANY_WAITERS:
                    raise
                await asyncio.sleep(1)

    async def _handle(self, connection: AsyncConnection, row: Row) -> None:
        if not self._atomic:
            await self._run_handler(connection, row)
            return await self._send_answer(connection, self._statement(ACK, row))
        savepoint = self._uses_savepoint
        async with connection.transaction():
            await connection.execute(self._opening(row, savepoint))
            await self._run_handler(connection, row)
            cursor = await connection.cursor(row_factory=dict_row).execute(self._closing_ack(row, savepoint, has_committed(connection)))
            cursor.nextset()
            cursor.nextset()
            [ack] = await cursor.fetchall()
            if ack["acked"] == 0:
                async with self._new_connection() as other, other.transaction():
                    await other.execute(self._trial_ack(row))
        if ack["acked"] is None:
            await self._send_answer(connection, self._statement(ACK, row))

    async def _run_handler(self, connection: AsyncConnection, row: Row) -> None:
        begin_trace(connection)
        try:
            result: object = self._handler(connection, decode(row))
            if not inspect.isawaitable(result):
                raise TypeError("the handler returned nothing to await; an ordinary function needs Worker")
            while inspect.isawaitable(result) or isinstance(result, Future):
                result = await (asyncio.wrap_future(result) if isinstance(result, Future) else result)
        except psycopg.Rollback as error:
            raise RuntimeError("the handler rolled its transaction back") from error
        await asyncio.sleep(0)  # Statements that were made into tasks take their place before the ack.
        check_result(result)
        check_connection(connection, self._atomic)

    async def _send_answer(self, connection: AsyncConnection, statement: Statement) -> None:
        for tries in itertools.count(1):
            try:
                async with contextlib.AsyncExitStack() as stack:
                    sender = connection if tries == 1 and not connection.closed else await stack.enter_async_context(self._new_connection())
                    await sender.rollback()
                    await sender.execute(*statement)
                return
            except psycopg.Error as error:
                for seconds in self._resend_pauses(error, tries):
                    await asyncio.sleep(seconds)
