"""The payloads of a batch arrive byte for byte, and their number never changes."""

import asyncio
import os
from typing import Any
from uuid import UUID

import awkward
import psycopg
import sqlalchemy.ext.asyncio
from qlog_pg import push_batch, push_batch_async
from support import IS_DIRECT, QueueTest, sql
from test_producer import with_django, with_psycopg, with_psycopg2, with_session, with_sqlalchemy


class Payloads(QueueTest):
    def push_all(self, db: Any, **options: Any) -> list[UUID]:
        ids = []
        for batch in awkward.batches():
            ids += push_batch(db, self.queue, batch, dumps=awkward.dumps, **options)
        return ids

    def assert_stored(self, ids: list[UUID]) -> None:
        rows = sql(
            "SELECT message_id, payload::text, payload_bytes "
            "FROM qlog.queue_pop(%s, 1000, auto_ack => true)",
            self.queue,
        )
        wanted = [
            (None, each) if awkward.is_binary(each) else (awkward.dumps(each), None)
            for each in awkward.payloads()
        ]
        self.assertEqual([row[0] for row in rows], ids)
        self.assertEqual([row[1:] for row in rows], wanted)

    def test_each_library_stores_the_same_bytes(self) -> None:
        for transaction in with_psycopg, with_psycopg2, with_sqlalchemy, with_session, with_django:
            with transaction() as (db, _):
                ids = self.push_all(db)
            self.assert_stored(ids)

    def test_a_generic_plan_stores_the_same_bytes(self) -> None:
        with psycopg.connect() as db:
            db.execute("SET LOCAL plan_cache_mode = force_generic_plan")
            ids = self.push_all(db, prepare=True, ttl="1 h")
        self.assert_stored(ids)

    def test_asynchronous_connections_store_the_same_bytes(self) -> None:
        async def check(db: Any) -> None:
            ids = []
            for batch in awkward.batches():
                ids += await push_batch_async(db, self.queue, batch, dumps=awkward.dumps)
            await db.commit()
            self.assert_stored(ids)

        async def main() -> None:
            async with await psycopg.AsyncConnection.connect() as db:
                await check(db)
            if IS_DIRECT:  # asyncpg prepares statements, which the other run's pooler forgets.
                driver = os.environ.get("QLOG_DRIVER", "asyncpg")
                engine = sqlalchemy.ext.asyncio.create_async_engine(f"postgresql+{driver}://")
                async with sqlalchemy.ext.asyncio.AsyncSession(engine) as session:
                    await check(session)
                await engine.dispose()

        asyncio.run(main())

    def test_a_faulty_dumps_fails_the_whole_batch(self) -> None:
        with psycopg.connect(autocommit=True) as db:
            for faulty in "1\x1e2", "1\x1e", "", "1,2", "1\0", None:
                with self.assertRaises(psycopg.DataError, msg=repr(faulty)):
                    push_batch(db, self.queue, ["1" * 9000, faulty], dumps=lambda text: text)
        self.assertEqual(self.stat("pushed"), (0,))

    def test_a_runner_gets_the_same_payloads(self) -> None:
        with psycopg.connect() as db:
            self.push_all(db)
        self.assertEqual(awkward.drained(self.queue), awkward.payloads())
