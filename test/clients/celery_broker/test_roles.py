"""Whose table of bindings an application uses."""
import os
import re
import uuid
from collections.abc import Iterator

import psycopg
import pytest
from celery import _state
from conftest import ADMIN, Shop, direct_url, until
from kombu import Exchange, Queue
from qlog_pg.celery import send_through
from qlog_pg.celery.table import Table

NOTE_CALLER = """
    CREATE TABLE qlog_celery.calls (who name DEFAULT current_user);
    CREATE FUNCTION qlog_celery.note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO qlog_celery.calls DEFAULT VALUES; RETURN NULL; END';
    CREATE TRIGGER note AFTER INSERT ON qlog_celery.binding EXECUTE FUNCTION qlog_celery.note();
    GRANT ALL ON qlog_celery.calls TO PUBLIC"""
LOST = "a revoke has reached no worker"


@pytest.fixture(autouse=True)
def without_table(shop: Shop) -> Iterator[None]:
    """The role QUEUE stands for another team."""
    shop.sql(f"DROP SCHEMA IF EXISTS qlog_celery CASCADE; CREATE ROLE QUEUE LOGIN; GRANT CREATE ON DATABASE {ADMIN['dbname']} TO QUEUE")
    shop.admin.execute(f"GRANT USAGE ON SCHEMA {os.environ['QLOG_SCHEMA']} TO {shop.queue}")
    yield
    shop.sql(f"DROP SCHEMA IF EXISTS qlog_celery CASCADE; ALTER DATABASE {ADMIN['dbname']} OWNER TO CURRENT_USER")
    become(shop, "app")
    shop.send("note", "makes the table again", queue=f"{shop.queue}.last")

    # Each call of become() has left a connection open.
    shop.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name ~ '^[0-9a-f]{32}$'")


@pytest.fixture(params=[False, True], ids=["open", "hidden"])
def catalogs(shop: Shop, request: pytest.FixtureRequest) -> Iterator[None]:
    """A shared server may keep its tenants from seeing each other."""
    names = "pg_roles, pg_auth_members, pg_database, pg_proc"
    if request.param:
        shop.sql(f"REVOKE SELECT ON {names} FROM PUBLIC")
    yield
    shop.sql(f"GRANT SELECT ON {names} TO PUBLIC")


def become(shop: Shop, role: str) -> None:
    """Begin like a new process."""
    _state._get_active_apps().clear()
    shop.configure(broker_url=direct_url(role, application_name=uuid.uuid4().hex))


def open_table(shop: Shop, role: str) -> None:
    """As this role, make the table, and a queue that listens to the application's topics and commands."""
    become(shop, role)
    with shop.app.connection() as connection:
        for exchange in ("topics", "pidbox"):
            Queue(f"{shop.queue}.tap", Exchange(f"{shop.queue}.{exchange}", "fanout"))(connection).declare()
    shop.sql("""GRANT USAGE ON SCHEMA qlog_celery TO PUBLIC; GRANT ALL ON qlog_celery.binding TO PUBLIC;
                SELECT qlog.queue_grant('QUEUE.tap', 'public', 'push')""")


def tapped(shop: Shop, role: str) -> int:
    """Send a command and two tasks as this role, and count those that the table has led to its owner."""
    become(shop, role)
    shop.app.control.revoke("some id")
    shop.send("note", "secret", queue=f"{shop.queue}.feeds", routing_key="feed.news")
    with psycopg.connect(direct_url(role)) as db, send_through(db):
        shop.send("note", "secret", queue=f"{shop.queue}.feeds", routing_key="feed.news")
    return shop.sql("SELECT count(*) FROM qlog.qlog_messages WHERE queue = 'QUEUE.tap'")[0][0]


@pytest.mark.parametrize("role", ["app", ADMIN["user"]], ids=["ordinary", "superuser"])
@pytest.mark.parametrize("given", [None, "TABLE qlog_celery.binding", "SCHEMA qlog_celery"], ids=["both", "schema", "table"])
@pytest.mark.usefixtures("catalogs")
def test_a_stranger_gets_nothing(shop: Shop, role: str, given: str | None, caplog: pytest.LogCaptureFixture) -> None:
    open_table(shop, shop.queue)
    shop.sql(NOTE_CALLER)
    if given:
        shop.sql(f'ALTER {given} OWNER TO "{role}"')
    assert (tapped(shop, role), shop.sql("TABLE qlog_celery.calls")) == (0, [])
    assert shop.sql("SELECT count(*) FROM qlog.qlog_messages WHERE queue = 'QUEUE.feeds'") == [(2,)]
    with pytest.raises(LookupError, match="OWNER TO"):
        shop.send("note", "unrouted", exchange="other", routing_key="key")
    (advice,) = re.findall("ALTER SCHEMA .*", caplog.text)
    shop.sql(advice)
    assert tapped(shop, role) == 3


def test_owning_one_of_the_queues_is_not_enough(shop: Shop) -> None:
    open_table(shop, shop.queue)
    shop.send("note", "makes the queue")
    shop.sql("SELECT qlog.queue_grant('QUEUE', 'app', 'push'); SET ROLE app; SELECT qlog.queue_create('QUEUE.feeds'); RESET ROLE")
    assert tapped(shop, "app") == 0


@pytest.mark.parametrize("role", ["app", ADMIN["user"]], ids=["ordinary", "superuser"])
@pytest.mark.parametrize("tie", ["member", "queues", "database", "superuser"])
@pytest.mark.usefixtures("catalogs")
def test_trusted_owners(shop: Shop, role: str, tie: str) -> None:
    open_table(shop, shop.queue)
    shop.sql({
        "member": f'GRANT QUEUE TO "{role}"',
        "queues": "SET ROLE QUEUE; SELECT qlog.queue_create('QUEUE.feeds'), qlog.queue_grant('QUEUE.feeds', 'app', 'push'); RESET ROLE",
        "database": f"ALTER DATABASE {ADMIN['dbname']} OWNER TO QUEUE",
        "superuser": "ALTER ROLE QUEUE SUPERUSER"}[tie])
    assert tapped(shop, role) == 3


def test_transactions_check_the_table_once_for_each_role(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    open_table(shop, "app")
    assert tapped(shop, "app") == 3
    shop.sql("SELECT qlog.queue_grant('QUEUE.feeds', 'public', 'push')")
    looks, look = [], Table.look
    monkeypatch.setattr(Table, "look", lambda *arguments: looks.append(look(*arguments)) or looks[-1])
    for role in ["app", shop.queue] * 2:
        with psycopg.connect(direct_url(role)) as db, send_through(db):
            shop.send("note", "routed", queue=f"{shop.queue}.feeds", routing_key="feed.news")
    assert [access.role for access in looks] == [shop.queue]
    assert shop.sql("SELECT count(*) FROM qlog.qlog_messages WHERE queue = 'QUEUE.tap'") == [(7,)]


ADDITIONS = {
    "trigger": NOTE_CALLER,
    "check": "ALTER TABLE qlog_celery.binding ADD CHECK (length(queue) > 0)",
    "index": "CREATE INDEX ON qlog_celery.binding (length(queue))",
    "rule": "CREATE RULE also AS ON DELETE TO qlog_celery.binding DO ALSO SELECT 1",
    "column": "ALTER TABLE qlog_celery.binding ADD who name DEFAULT current_user",
    "domain": "CREATE DOMAIN qlog_celery.word AS text; ALTER TABLE qlog_celery.binding ALTER pattern TYPE qlog_celery.word",
    "child": "CREATE TABLE qlog_celery.child () INHERITS (qlog_celery.binding)",
    "statistics": "CREATE STATISTICS qlog_celery.lengths ON (length(queue)) FROM qlog_celery.binding",
    "view": "ALTER TABLE qlog_celery.binding RENAME TO old; CREATE VIEW qlog_celery.binding AS TABLE qlog_celery.old",
}


@pytest.mark.parametrize("addition", ADDITIONS)
def test_a_superuser_runs_no_code_of_a_trusted_owner(shop: Shop, addition: str) -> None:
    open_table(shop, "app")
    shop.send("note", "makes the queue")
    assert tapped(shop, ADMIN["user"]) == 3
    shop.sql(f"SET ROLE app; {ADDITIONS[addition]}; RESET ROLE")
    with pytest.raises(psycopg.errors.InvalidTableDefinition, match="could run code of its owner"):
        shop.app.control.ping(timeout=0.1)


def test_a_superuser_calls_no_namesake(shop: Shop) -> None:
    namesakes = ["public.has_database_privilege(name, text)", "public.count(oid)", "public.unnest(bigint[])"]
    for each in namesakes:
        shop.sql(f"CREATE FUNCTION {each} RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END'")
    try:
        become(shop, ADMIN["user"])
        shop.send("note", "held")
        with shop.app.connection() as connection:
            connection.default_channel.basic_get(shop.queue)
            connection.default_channel.leases.keep()
            assert shop.sql("SELECT renewals > 0 FROM qlog.qlog_leases WHERE queue = 'QUEUE'") == [(True,)]
    finally:
        shop.sql(f"DROP FUNCTION {', '.join(namesakes)}")


def test_a_superuser_puts_the_catalog_first(shop: Shop) -> None:
    """The options stand for settings that the owner of the database has made."""
    shop.sql("""CREATE SCHEMA QUEUE; CREATE SEQUENCE QUEUE.calls;
                CREATE FUNCTION QUEUE.current_database() RETURNS name LANGUAGE sql AS $$SELECT nextval('QUEUE.calls')::name$$;
                CREATE DOMAIN QUEUE.text AS text CHECK (nextval('QUEUE.calls') > 0)""")
    shop.configure(broker_url=direct_url(ADMIN["user"], options=f"-csearch_path={shop.queue},pg_catalog"))
    worker = shop.worker("solo")
    shop.send("note", "a")
    until(lambda: shop.runs() == ["a"] and shop.states() == [])
    assert (len(shop.ping()), shop.sql("SELECT is_called FROM QUEUE.calls")) == (1, [(False,)])
    worker.kill()  # It would make the table again for the next test.
    worker.wait()


@pytest.mark.parametrize("addition", [NOTE_CALLER, "ALTER TABLE qlog_celery.binding ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"],
                         ids=["trigger", "policies"])
@pytest.mark.usefixtures("catalogs")
def test_a_superuser_runs_no_code_under_an_assumed_role(shop: Shop, addition: str) -> None:
    shop.configure(broker_url=direct_url(ADMIN["user"], options="-crole=app", application_name=shop.queue))
    shop.send("note", "makes the table and the queue")
    assert shop.sql("SELECT owner::text FROM qlog.qlog_queues WHERE queue = 'QUEUE'") == [("app",)]
    shop.sql(f"SET ROLE app; {addition}; RESET ROLE")
    with pytest.raises(psycopg.errors.InvalidTableDefinition, match="could run code of its owner"):
        shop.app.control.ping(timeout=0.1)


def test_commands_before_the_first_start_take_nothing(shop: Shop, caplog: pytest.LogCaptureFixture) -> None:
    for role in (ADMIN["user"], shop.queue, "app"):
        become(shop, role)
        assert shop.app.control.ping(timeout=0.1) == []
        shop.app.control.revoke("early")
    assert (shop.sql("SELECT to_regnamespace('qlog_celery')"), caplog.text.count(LOST)) == ([(None,)], 3)
    worker = shop.worker("solo")
    until(lambda: shop.app.control.ping(limit=1, timeout=2))
    shop.app.control.revoke("heard")
    assert (caplog.text.count(LOST), "do not work" in shop.log()) == (3, False)

    # A killed worker leaves its queue behind.
    worker.kill()
    worker.wait()
    shop.sql("UPDATE qlog_celery.binding SET expires_at = now() WHERE expires_at IS NOT NULL")
    for _ in range(2):
        shop.app.control.revoke("late")
    assert [record.levelname for record in caplog.records if LOST in record.message] == ["ERROR"] * 5
