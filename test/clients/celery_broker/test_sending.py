"""Sending tasks, without a worker."""
import os
import re
import subprocess
import sys
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

import psycopg
import pytest
from celery.exceptions import Ignore, Retry
from conftest import ADMIN, PATIENCE, Shop, direct_url
from kombu import Connection, Queue
from qlog_pg.celery import Transport, send_through

PRIORITIES = "SELECT (headers->>'qlog_priority')::int FROM qlog.qlog_messages WHERE queue = 'QUEUE' ORDER BY message_id"


@pytest.fixture
def atomic(shop: Shop) -> Any:
    from django.conf import settings
    from django.db import transaction

    if not settings.configured:
        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}})
    shop.configure(broker_transport_options={"django": "default"})
    return transaction.atomic


def test_a_task_commits_with_django(shop: Shop, atomic: Any) -> None:
    with atomic():
        kept = shop.send("note", "kept")
        with pytest.raises(KeyError), atomic():
            shop.send("note", "undone")
            raise KeyError
        assert shop.states() == []
    alone = shop.send("note", "alone")
    assert shop.sql("SELECT headers->>'id' FROM qlog.qlog_messages WHERE queue = 'QUEUE' ORDER BY position") == [(kept.id,), (alone.id,)]


def test_a_retry_and_a_replacement_outlast_the_rollback_that_they_cause(shop: Shop, atomic: Any) -> None:
    task = shop.app.tasks["add"]
    task.push_request(id="running", args=[1, 2], kwargs={}, called_directly=False)
    with pytest.raises(Retry), atomic():
        task.retry(countdown=3600)
    with pytest.raises(Ignore), atomic():
        task.replace(task.s(3, 4))
    assert shop.states() == ["delayed", "ready"]


@pytest.mark.parametrize("library", ["psycopg", "sqlalchemy"])
def test_the_caller_names_a_connection(shop: Shop, library: str) -> None:
    from sqlalchemy import create_engine, orm

    with psycopg.connect() if library == "psycopg" else orm.Session(create_engine("postgresql://")) as db:
        with send_through(db):
            shop.send("note", "undone")
            db.rollback()
            shop.send("note", "kept", countdown=3600)
        shop.send("note", "outside")
        assert shop.states() == ["ready"]
        db.commit()
    assert shop.states() == ["delayed", "ready"]


def test_the_error_of_a_transaction_is_not_retried(shop: Shop) -> None:
    shop.send("note", "first")
    shop.sql("SELECT qlog.queue_pause('QUEUE', 'both')")
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState), psycopg.connect() as db, send_through(db):
        shop.send("note", "refused")


def test_a_transaction_in_another_database_is_refused(shop: Shop) -> None:
    other = "pooled" if ADMIN["dbname"] == "direct" else "direct"
    with pytest.raises(ValueError, match="not in the database of broker_url"), psycopg.connect(dbname=other) as db, send_through(db):
        shop.send("note", "astray")


def test_an_eta_waits_in_the_server_until_a_purge(shop: Shop) -> None:
    shop.configure(broker_url=direct_url("app") + "&options=-ctimezone%3DJST-9")
    shop.send("note", "late", eta=datetime(2090, 1, 2))
    assert shop.sql("SELECT visible_at FROM qlog.qlog_messages WHERE queue = 'QUEUE'") == [(datetime(2090, 1, 2, tzinfo=timezone.utc),)]
    shop.send("note", "now")
    assert (shop.app.control.purge(), shop.states()) == (2, [])


def test_priorities_cause_one_warning(shop: Shop, caplog: Any) -> None:
    for priority in (3, 9):
        shop.send("note", "urgent", priority=priority)
    assert (caplog.text.count("ignores priorities"), shop.sql(PRIORITIES)) == (1, [(None,), (None,)])


@pytest.mark.parametrize("order, stored", [("higher_first", [None, 3, 100, 100]), ("lower_first", [None, -3, -100, -100])])
def test_the_option_priorities(shop: Shop, order: str, stored: list[int | None]) -> None:
    shop.configure(broker_transport_options={"priorities": order})
    with psycopg.connect() as db, send_through(db):
        for priority in (0, 3):
            shop.send("note", "x", priority=priority)
    for priority in (100, 255):
        shop.send("note", "x", priority=priority)
    assert shop.sql(PRIORITIES) == [(each,) for each in stored]


def test_an_unknown_order_of_priorities_is_refused(shop: Shop) -> None:
    shop.configure(broker_transport_options={"priorities": True})
    with pytest.raises(ValueError, match="higher_first or lower_first"):
        shop.send("note", "x")


def test_more_queues_than_one_pop_takes(shop: Shop) -> None:
    names, got = [f"{shop.queue}.{n:02}" for n in range(66)], []
    with shop.app.connection() as connection, connection.Consumer([Queue(name) for name in names], no_ack=True, on_message=got.append):
        for name in names:
            connection.Producer().publish(name, routing_key=name)
        for _ in names:
            connection.drain_events(timeout=PATIENCE)
    assert sorted(message.payload for message in got) == names


def test_the_examples_of_the_manual(shop: Shop) -> None:
    page = (Path(__file__).parents[3] / "doc/howto/celery.md").read_text().replace("postgresql:///shop", "postgresql://")
    shop.sql("CREATE TABLE users (id int); GRANT INSERT ON users TO app; CREATE ROLE QUEUE_web; CREATE ROLE QUEUE_worker")
    exec("".join(re.findall(r"```python\n(.*?)```", page, re.S)), {"__name__": "tasks"})
    shop.sql("SELECT qlog.queue_reject(lease_id) FROM qlog.queue_pop('celery')")
    shop.admin.execute(f"SET search_path = {os.environ['QLOG_SCHEMA']}")
    for block in re.findall(r"```sql\n(.*?)```", page, re.S):
        shop.sql(re.sub("'(web|worker)'", r"'QUEUE_\1'", block))
    assert shop.sql("SELECT headers->>'task', state FROM qlog_messages WHERE queue = 'celery'") == [("welcome", "ready")]


def test_the_password_is_not_shown(shop: Shop) -> None:
    shop.configure(broker_url="postgresql://app:secret@")
    assert "broker_url: 'postgresql://app:********@'" in shop.app.bugreport()
    with Connection("postgresql://app:se%2Fcret@", transport=Transport) as connection:
        assert connection.as_uri() == "postgresql://app:**@"
        connection.connect()
        assert (connection.info()["hostname"], connection.password) == ("postgresql://app@", "se/cret")


def test_wrong_settings() -> None:
    with pytest.raises(ValueError, match="must begin with postgresql://"):
        Connection("memory://", transport=Transport).connect()
    with pytest.raises(ValueError, match="at least 1 s"):
        Connection("postgresql://", transport=Transport, transport_options={"lease": "0 s"}).connect()
    with pytest.raises(RuntimeError, match="lacks qlog"):
        Connection("postgresql:///postgres", transport=Transport).connect()


@pytest.mark.parametrize("setting", [True, {"cert_reqs": 2}])
def test_broker_use_ssl_is_refused(shop: Shop, setting: object) -> None:
    # Kombu shares connections among the applications that have the same URL.
    shop.configure(broker_url=direct_url("app", application_name=shop.queue), broker_use_ssl=setting)
    with pytest.raises(ValueError, match="remove that setting.*sslmode=verify-full"):
        shop.send("note", "in the clear")
    with pytest.raises(ValueError, match="broker_use_ssl"), psycopg.connect() as db, send_through(db):
        shop.send("note", "in a transaction")
    assert shop.worker("solo").wait(PATIENCE) != 0
    assert "cannot obey broker_use_ssl" in shop.log()

    shop.configure(broker_use_ssl=False)
    shop.send("note", "plain")
    assert shop.states() == ["ready"]


def test_the_package_alone_imports_nothing_of_celery() -> None:
    program = "import sys; from qlog_pg import *; print([name for name in sys.modules if 'celery' in name or 'kombu' in name])"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "[]\n"
