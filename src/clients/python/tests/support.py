"""A new queue and an empty table for each test."""

import json
import os
import time
import unittest
import uuid
from typing import Any, Callable

import psycopg

SCHEMA = os.environ["QLOG_SCHEMA"]
PATIENCE = int(os.environ["PG_TEST_TIMEOUT_DEFAULT"])
_db = psycopg.connect(autocommit=True, prepare_threshold=None)


def sql(statement: str, *values: object) -> list[Any]:
    cursor = _db.execute(statement.replace("qlog.", SCHEMA.replace("%", "%%") + "."), values)
    return cursor.fetchall() if cursor.description else []


def as_admin(statement):
    with psycopg.connect(os.environ["QLOG_ADMIN"], autocommit=True) as admin:
        admin.execute(statement)


def install_jobs():
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=os.environ["PGDATABASE"]) as admin:
        admin.execute(
            f"CREATE EXTENSION IF NOT EXISTS qlog_jobs SCHEMA {os.environ['QLOG_SCHEMA']}"
        )


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "gave up waiting"
        time.sleep(0.02)


IS_DIRECT = os.environ["PGDATABASE"] == "direct"  # No pooler is in between.


class QueueTest(unittest.TestCase):
    def setUp(self) -> None:
        self.new_queue(retry_limit=1, retry_delay="0")

    def new_queue(self, **options: object) -> None:
        self.queue = f"q{uuid.uuid4().hex}"
        sql(
            "SELECT qlog.queue_create(%s, %s::jsonb)",
            self.queue,
            json.dumps({"lease": "1 h", **options}),
        )
        sql("DELETE FROM done")

    def stat(self, columns: str) -> Any:
        return sql(f"SELECT {columns} FROM qlog.qlog_stat_queues WHERE queue = %s", self.queue)[0]

    def done(self) -> list[int]:
        return [n for (n,) in sql("SELECT n FROM done ORDER BY n")]
