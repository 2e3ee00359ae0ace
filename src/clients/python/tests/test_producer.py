"""push, push_batch and assert_pushed, with each kind of connection."""

import asyncio
import contextlib
import os
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from typing import Any, Callable, Iterator
from unittest import mock

import django.db.transaction
import django_settings  # noqa: F401
import psycopg
import psycopg2.extras
import sqlalchemy.ext.asyncio
import sqlalchemy.orm
from qlog_pg import (
    assert_pushed,
    assert_pushed_async,
    flow_open,
    push,
    push_async,
    push_batch,
    push_batch_async,
)
from support import IS_DIRECT, QueueTest, sql

engine = sqlalchemy.create_engine("postgresql+psycopg2://")
LATER = datetime(2100, 1, 1, tzinfo=timezone.utc)


class Undo(Exception):
    pass


# Each of these yields a connection in a transaction, and a function that runs the application's
# own statement.
Transaction = Iterator[tuple[Any, Callable[[str], object]]]


@contextlib.contextmanager
def with_psycopg() -> Transaction:
    with psycopg.connect(row_factory=psycopg.rows.dict_row) as db:
        yield db, db.execute


@contextlib.contextmanager
def with_psycopg2() -> Transaction:
    with (
        contextlib.closing(
            psycopg2.connect("", cursor_factory=psycopg2.extras.RealDictCursor)
        ) as db,
        db,
    ):
        yield db, db.cursor().execute


@contextlib.contextmanager
def with_sqlalchemy() -> Transaction:
    with engine.begin() as db:
        yield db, db.exec_driver_sql


@contextlib.contextmanager
def with_session() -> Transaction:
    db = sqlalchemy.orm.scoped_session(sqlalchemy.orm.sessionmaker(engine))
    with db() as session, session.begin():
        yield db, lambda statement: db.execute(sqlalchemy.text(statement))


@contextlib.contextmanager
def with_django() -> Transaction:
    with django.db.transaction.atomic():
        yield django.db.connection, django.db.connection.cursor().execute


class Producer(QueueTest):
    def each_library(self, trial: Callable[[Any], None]) -> None:
        for transaction in with_psycopg, with_psycopg2, with_sqlalchemy, with_session, with_django:
            with self.subTest(transaction.__name__):
                self.new_queue()
                trial(transaction)

    def popped(self) -> list[Any]:
        return sql(
            "SELECT message_id, partition, payload, payload_bytes, headers, dedup_id "
            "FROM qlog.queue_pop(%s, 100) ORDER BY 2, position",
            self.queue,
        )

    def test_pushes_share_the_transaction(self) -> None:
        def trial(transaction: Any) -> None:
            for n in 1, 2:
                with contextlib.suppress(Undo), transaction() as (db, execute):
                    push(db, self.queue, n)
                    execute(f"INSERT INTO done VALUES ({n})")
                    push_batch(db, self.queue, [n * 10])
                    self.assertEqual(self.stat("depth"), (0,))
                    if n == 1:
                        raise Undo
            self.assertEqual(([row[2] for row in self.popped()], self.done()), ([2, 20], [2]))

        self.each_library(trial)

    def test_keys_are_never_addresses(self) -> None:
        def trial(transaction: Any) -> None:
            with transaction() as (db, _):
                ids = [push(db, self.queue, n, dedup_id=memoryview(bytes([n]))) for n in range(5)]
                self.assertEqual(len(set(ids)), 5)
                self.assertEqual(push(db, self.queue, 0, dedup_id=bytes([0])), ids[0])
                with self.assertRaises(TypeError):
                    push(db, self.queue, 0, partition=object())
                with self.assertRaises(TypeError):
                    flow_open(db, self.queue, 0, partition=object())

        self.each_library(trial)

    def test_arguments(self) -> None:
        def trial(transaction: Any) -> None:
            with transaction() as (db, _):
                text = push(
                    db,
                    self.queue,
                    "100% 'é' :x \\",
                    partition=1,
                    dedup_id=7,
                    headers={"h": 1},
                    ttl="1 h",
                )
                self.assertEqual(push(db, self.queue, "again", partition=1, dedup_id=7), text)
                binary = push(db, self.queue, b"\0\xff", partition="2")
                batch = push_batch(
                    db,
                    self.queue,
                    iter([None, [1]]),
                    partitions=[3, 4],
                    dedup_ids=[None, "d"],
                    headers=[{"h": 2}, None],
                )
                [binaries] = push_batch(
                    db, self.queue, [bytearray(b"\1")], partitions=["5"], dedup_ids=[None]
                )
                dated = push(
                    db, self.queue, LATER, partition=6, dumps=lambda value: str(value.year)
                )
                self.assertEqual(push_batch(db, self.queue, []), [])
                push(db, self.queue, 1, delay=timedelta(days=2, microseconds=1))
                push_batch(db, self.queue, [2], deliver_at=LATER)
            self.assertEqual(
                self.popped(),
                [
                    (text, "1", "100% 'é' :x \\", None, {"h": 1}, "7"),
                    (binary, "2", None, b"\0\xff", None, None),
                    (batch[0], "3", None, None, {"h": 2}, None),
                    (batch[1], "4", [1], None, None, "d"),
                    (binaries, "5", None, b"\1", None, None),
                    (dated, "6", 2100, None, None, None),
                ],
            )
            delayed = sql(
                "SELECT deliver_at, deliver_at - pushed_at FROM qlog.qlog_delayed_messages "
                "WHERE queue = %s",
                self.queue,
            )
            self.assertEqual(
                (round(delayed[0][1] / timedelta(hours=1)), delayed[1][0]), (48, LATER)
            )

        self.each_library(trial)

    def test_unique_jobs(self) -> None:
        def trial(transaction: Any) -> None:
            sql("SELECT qlog.queue_set(%s, 'dedup_until', 'done')", self.queue)
            with transaction() as (db, _):
                push_batch(db, self.queue, [1, 2], partitions=["a", "b"], dedup_ids=["job", "job"])
            with transaction() as (db, _):
                push(
                    db,
                    self.queue,
                    3,
                    partition="a",
                    dedup_id="job",
                    on_duplicate="replace",
                    ttl="1 h",
                    headers={},
                )
                push_batch(
                    db, self.queue, [4], partitions=["b"], dedup_ids=["job"], on_duplicate="replace"
                )
            with self.assertRaisesRegex(Exception, "duplicate|already"), transaction() as (db, _):
                push(db, self.queue, 5, partition="a", dedup_id="job", on_duplicate="error")
            self.assertEqual(
                sql(
                    "SELECT payload "
                    "FROM qlog.queue_pop(%s, 9, auto_ack => true) ORDER BY partition",
                    self.queue,
                ),
                [(3,), (4,)],
            )
            with transaction() as (db, _):
                push(db, self.queue, 6, partition="a", dedup_id="job")
                assert_pushed(db, self.queue, 6, count=1)

        self.each_library(trial)

    def test_assertion(self) -> None:
        def trial(transaction: Any) -> None:
            sql("SELECT qlog.queue_subscribe(%s, 'second')", self.queue)
            with transaction() as (db, _):
                self.assertRaisesRegex(
                    AssertionError, "at least 1 .* found 0 among 0", assert_pushed, db, self.queue
                )
                mail = push(db, self.queue, {"to": "ann"}, partition="p", deliver_at=LATER)
                push_batch(db, self.queue, [b"x"])
                [found] = assert_pushed(
                    db, self.queue, {"to": "ann"}, partition="p", deliver_at=LATER, count=1
                )
                self.assertEqual(found["message_id"], mail)
                assert_pushed(db, self.queue, lambda payload: payload == b"x", count=1)
                assert_pushed(db, self.queue, None, count=0)
                self.assertRaisesRegex(
                    AssertionError, "(?s)bob.*ann", assert_pushed, db, self.queue, {"to": "bob"}
                )
                self.assertRaises(AssertionError, assert_pushed, db, self.queue, count=1)
                self.assertRaises(
                    AssertionError, assert_pushed, db, self.queue, {"to": "ann"}, partition="other"
                )
                self.assertRaises(TypeError, assert_pushed, db, self.queue, key="p", count=0)
            with transaction() as (db, _):
                assert_pushed(db, self.queue, count=2)

        self.each_library(trial)

    def test_asynchronous_connections(self) -> None:
        async def pushes(db: Any, n: int) -> None:
            self.assertRaisesRegex(TypeError, "_async", push, db, self.queue, 0)
            await push_async(db, self.queue, 0)
            await db.rollback()
            await push_async(
                db,
                self.queue,
                n,
                headers={},
                ttl=timedelta(hours=1),
                deliver_at=LATER.replace(year=2000),
            )
            await push_batch_async(db, self.queue, [n + 1], dedup_ids=[n])
            await assert_pushed_async(db, self.queue, n + 1, dedup_id=str(n))
            await db.commit()

        async def main() -> None:
            async with await psycopg.AsyncConnection.connect() as db:
                await pushes(db, 1)
            if not IS_DIRECT:  # asyncpg prepares statements, which this pooler forgets.
                return await pushes(await psycopg.AsyncConnection.connect(), 3)
            driver = os.environ.get("QLOG_DRIVER", "asyncpg")
            async_engine = sqlalchemy.ext.asyncio.create_async_engine(f"postgresql+{driver}://")
            async with sqlalchemy.ext.asyncio.AsyncSession(async_engine) as session:
                await pushes(session, 3)
            await async_engine.dispose()

        asyncio.run(main())
        self.assertEqual(sorted(row[2] for row in self.popped()), [1, 2, 3, 4])

    def test_adapters_of_the_connection_change_nothing(self) -> None:
        class Garbling(psycopg.adapt.Dumper):
            def dump(self, value):
                return b"garbled"

        class Muddling(psycopg.adapt.Loader):
            def load(self, data):
                return "muddled"

        new = psycopg.connect(autocommit=True, row_factory=psycopg.rows.dict_row)
        for kind in str, bytes, list, datetime:
            new.adapters.register_dumper(kind, Garbling)
        for name in "text", "bool", "bytea", "timestamptz":
            new.adapters.register_loader(name, Muddling)

        old = psycopg2.connect("", cursor_factory=psycopg2.extras.RealDictCursor)
        old.autocommit = True
        psycopg2.extensions.register_type(psycopg2.extensions.BYTES, old)
        as_json = {(list, psycopg2.extensions.ISQLQuote): psycopg2.extras.Json}

        for db in new, old:
            self.new_queue()
            with contextlib.closing(db), mock.patch.dict(psycopg2.extensions.adapters, as_json):
                first = push(db, self.queue, b"\0\\", deliver_at=LATER)
                push_batch(db, self.queue, [b'"\xff'])
                keys = ['a,"\\}', "NULL", None]
                push_batch(db, self.queue, ["é\\", None, {}], dedup_ids=keys)
                assert_pushed(db, self.queue, b"\0\\", message_id=first, deliver_at=LATER)
                assert_pushed(db, self.queue, b'"\xff', count=1)
                for payload, key in zip(["é\\", None, {}], keys):
                    assert_pushed(db, self.queue, payload, dedup_id=key, count=1)

    def test_only_the_option_prepares_a_push(self) -> None:
        prepared = "SELECT count(*) FROM pg_prepared_statements WHERE statement ~ 'queue_push'"
        with psycopg.connect() as db:  # A pooler keeps the session during one transaction.
            for n in range(10):
                push(db, self.queue, n)
            self.assertEqual(db.execute(prepared).fetchone(), (0,))
            for n in (10, 11):
                push(db, self.queue, n, prepare=True)
            self.assertEqual(db.execute(prepared).fetchone(), (1,))
        self.assertEqual([row[2] for row in self.popped()], list(range(12)))

    def test_a_push_follows_a_new_encoding(self) -> None:
        with psycopg.connect(client_encoding="UTF8") as db:
            push(db, self.queue, '"é"', dumps=str)
            db.execute("SET LOCAL client_encoding = LATIN1")
            push(db, self.queue, '"é"', dumps=str)
        self.assertEqual([row[2] for row in self.popped()], ["é", "é"])

    def test_a_push_does_not_keep_its_connection_alive(self) -> None:
        db = psycopg.connect()
        push(db, self.queue, 1)
        with self.assertWarns(ResourceWarning):
            del db

    def test_sqlalchemy_outside_a_transaction(self) -> None:
        with engine.connect() as db:
            db.execute(sqlalchemy.text("INSERT INTO done VALUES (1)"))
            push(db, self.queue, 1)
        self.assertEqual(
            [row[2] for row in self.popped()], self.done(), "a push has the fate of an INSERT"
        )

    def test_bad_input(self) -> None:
        with psycopg.connect(autocommit=True) as db:
            self.assertRaises(TypeError, push, engine, self.queue, 1)
            self.assertRaises(ValueError, push, db, self.queue, float("nan"))
            self.assertRaises(TypeError, push_batch, db, self.queue, {"a": 1})
            self.assertRaises(TypeError, push_batch, db, self.queue, [1, b"2"])
            self.assertRaises(TypeError, push_batch, db, self.queue, [1, 2], partitions="ab")
            self.assertRaises(
                psycopg.errors.InvalidParameterValue,
                push_batch,
                db,
                self.queue,
                [1, 2],
                partitions=["a"],
            )
        self.assertEqual(self.stat("depth"), (0,))

    def test_without_psycopg_3(self) -> None:
        program = (
            "import sys; sys.modules['psycopg'] = None; import psycopg2, qlog_pg\n"
            f"with psycopg2.connect('') as db: qlog_pg.push(db, '{self.queue}', 1)"
        )
        subprocess.run([sys.executable, "-c", program], check=True)
        self.assertEqual(self.stat("depth"), (1,))
