"""A worker whose role has a short statement_timeout."""
import contextlib

from conftest import Shop, direct_url
from kombu import Connection, Queue

SESSIONS = "SELECT pid FROM pg_stat_activity WHERE usename = 'QUEUE'"


def test_an_idle_worker_keeps_its_connection(shop: Shop) -> None:
    """A wait that fails would cost its connection."""
    shop.sql("CREATE ROLE QUEUE LOGIN IN ROLE app; ALTER ROLE QUEUE SET role = app; ALTER ROLE QUEUE SET statement_timeout = '1500 ms'")
    with Connection(direct_url(shop.queue), transport="qlog_pg.celery:Transport") as connection, connection.Consumer([Queue(shop.queue)]):
        before = shop.sql(SESSIONS)
        with contextlib.suppress(TimeoutError):
            connection.drain_events(timeout=4)
        assert before and set(before) <= set(shop.sql(SESSIONS))
