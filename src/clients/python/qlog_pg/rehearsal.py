"""Calling a handler in an application's test: on the test's own connection, without a queue, a lease or an ack."""

from __future__ import annotations

import contextlib
import inspect
import json
import math
import time
import uuid
from importlib import import_module
from typing import Any, Callable, Iterator

import psycopg

from .crew import NO_ORM, Crew, parse_payload
from .options import Settings
from .orm import AfterCommit, Django, SQLAlchemy
from .recorder import encode, encode_results
from .task import Lease, Policy, Task


def made_up_task(
    queue: str,
    payload: Any,
    *,
    attempt: int = 1,
    is_last_attempt: bool = False,
    headers: Any = None,
    partition: str = "",
    dedup_id: str | None = None,
    dumps: Callable[[Any], str] = json.dumps,
) -> Task:
    content = (
        [None, payload.hex()]
        if isinstance(payload, (bytes, bytearray, memoryview))
        else [dumps(payload), None]
    )
    rows = [
        [
            str(uuid.uuid4()),
            partition,
            attempt,
            *content,
            json.dumps(headers),
            dedup_id,
            time.time(),
        ]
    ]
    return Task(
        Lease(
            0,
            queue,
            Policy(retry_limit=attempt - 1 if is_last_attempt else -1, is_known=True),
            rows,
            math.inf,
            0,
        ),
        rows,
    )


async def _result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


@contextlib.contextmanager
def _spare_savepoints(session: Any) -> Iterator[None]:
    """In SQLAlchemy 1.4, a session's commit() releases the innermost savepoint of its connection. That must not be the job's."""
    spare, event = session.bind.begin_nested(), import_module("sqlalchemy.event")

    def renew(*_: object) -> None:
        nonlocal spare
        spare = spare if spare.is_active else session.bind.begin_nested()

    event.listen(session, "after_transaction_end", renew)
    yield
    session.close()
    event.remove(session, "after_transaction_end", renew)
    spare.rollback()


class Rehearsal:
    def __init__(self, settings: Settings, crew_class: type[Crew], db: Any) -> None:
        self._settings, self._crew_class, self._db = settings, crew_class, db
        self._handles: dict[str, Any] = {}

    def open_blocking(self, task: Task, wanted: str) -> Any:
        if wanted == "db" and not self._handles and self._settings.orm_of(task.lease.queue) is None:
            raise TypeError(
                f"the handler uses job.db, so run_job() needs a connection of psycopg 3, not {type(self._db).__name__}"
            )
        if wanted not in self._handles:
            raise RuntimeError(NO_ORM[wanted])
        return self._handles[wanted]

    async def open_awaiting(self, task: Task, wanted: str) -> Any:
        return self.open_blocking(task, wanted)

    def report(self, task: Task, message_id: str, progress: object) -> None:
        encode("the progress", progress)

    async def run(self, task: Task) -> Any:
        settings, crew, queue = self._settings, self._crew_class, task.lease.queue
        if (handler := settings.handlers.get(queue)) is None:
            raise ValueError(
                f"the runner has no handler for the queue {queue!r}, but for {', '.join(map(repr, settings.handlers))}"
            )
        job = crew.job_class(self, task, task.rows[0], parse_payload(handler, task.rows[0]))
        argument = crew.batch_class(self, task, [job]) if handler.batch else job
        async with contextlib.AsyncExitStack() as transaction:
            after_commit = await self._begin(transaction, settings.orm_of(queue))
            result = await self._call(handler.function, argument)
            encode_results(handler, result, 1)
            if after_commit is not None:
                await self._in_session(after_commit.flush)
                await self._in_session(after_commit.fire)
            elif (
                "db" in self._handles
                and self._handles["db"].info.transaction_status
                == psycopg.pq.TransactionStatus.INERROR
            ):
                raise RuntimeError("the handler caught an SQL error, which aborted its transaction")
        return result

    async def _call(self, function: Callable[[Any], object], argument: object) -> object:
        async with contextlib.AsyncExitStack() as hook:
            if self._settings.around is not None:
                await self._crew_class.enter(hook, self._settings.around(argument))
            try:
                return await self._crew_class.call(function, argument)
            except BaseException as error:
                failure = error
                raise
        raise failure  # The hook has swallowed it.

    async def _in_session(self, function: Callable[[], object]) -> None:
        session = self._handles["session"]
        await session.run_sync(lambda _: function()) if hasattr(session, "run_sync") else function()

    async def _begin(self, stack: contextlib.AsyncExitStack, orm: object) -> AfterCommit | None:
        """Make a savepoint, or a transaction if none is open."""
        db, enter = self._db, self._crew_class.enter
        if isinstance(orm, SQLAlchemy):
            if not hasattr(db, "begin_nested"):
                raise TypeError(
                    f"run_job() needs a Session or a Connection of SQLAlchemy for this handler, not {type(db).__name__}"
                )
            if hasattr(
                db, "flush"
            ):  # The handler gets a session of its own, whose commit() leaves the test's transaction open.
                await _result(db.flush())
                stack.callback(db.expire_all)
                db = await _result(db.connection())
            await enter(stack, db.begin_nested() if db.in_transaction() else db.begin())
            session = self._handles["session"] = orm.sessions(bind=db)
            await enter(stack, session)
            session = session.sync_session if orm.is_async else session
            if not hasattr(session, "join_transaction_mode"):
                spare = _spare_savepoints(session)
                await self._in_session(spare.__enter__)
                stack.push_async_callback(
                    self._in_session, lambda: spare.__exit__(None, None, None)
                )
            return AfterCommit(session)
        if isinstance(orm, Django) or hasattr(db, "vendor"):
            stack.enter_context(
                import_module("django.db.transaction").atomic(
                    orm.using if isinstance(orm, Django) else db.alias
                )
            )
            db = db.connection if orm is None else None
        if isinstance(db, (psycopg.Connection, psycopg.AsyncConnection)):
            await enter(stack, db.transaction())
            self._handles["db"] = db
        return None
