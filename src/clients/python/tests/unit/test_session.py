"""Which settings a handler's SQL touches, and telling a full server from other refusals."""

import pytest
from qlog_pg.db.servers import is_refusal_for_room
from qlog_pg.db.session import touches_of


@pytest.mark.parametrize(
    "sql, touched",
    [
        ("UPDATE t\nSET a = 1", ""),
        ("SELECT '; SET a = 1', $x$; SET b = 1 $x$ -- ; SET c = 1", ""),
        ("SET TRANSACTION READ ONLY; SET CONSTRAINTS ALL DEFERRED", ""),
        ("ALTER ROLE r SET a = 1", ""),
        ("/* why */ set Work_Mem to '1MB';\nRESET app.tenant", "work_mem app.tenant"),
        ("SET SESSION a=1; SET LOCAL b=1; SET locale.c=1", "a (b) locale.c"),
        ('SET "App"."Tenant" = 1; SET schema.x = 1', "app.tenant schema.x"),
        (
            "SET TIME ZONE LOCAL; SET SCHEMA 's'; SET NAMES 'x'",
            "timezone search_path client_encoding",
        ),
        ("SET ROLE shop; SET LOCAL ROLE NONE; RESET ALL", "role (role) all"),
        ("SET SESSION SESSION AUTHORIZATION a", "session_authorization role"),
        ("RESET SESSION AUTHORIZATION", "session_authorization role"),
        ("SELECT pg_catalog.set_config('a.b', concat(1, ')'), false)", "a.b"),
        ("SELECT set_config('a', set_config('b', 'x,y', false), TRUE)", "(a) b"),
        ("SELECT set_config('a', 'b', %s)", "a"),
        ("SELECT set_config('app.' || %s, '', false)", "all"),
        ("DO $$ BEGIN SET a = 1; END $$", "all"),
        ("DO $$ BEGIN UPDATE t SET a = 1; SET LOCAL b = 1; END $$", ""),
        ("SELECT set_config(%s, %s, false)", "app.user"),
    ],
)
def test_touches(sql, touched):
    found = touches_of(sql, ["app.user", "no name", 7])
    assert " ".join(f"({name})" if is_local else name for name, is_local in found) == touched


@pytest.mark.parametrize(
    "text, is_full",
    [
        ("FATAL:  sorry, too many clients already", True),
        ("FATAL:  no more connections allowed (max_client_conn)", True),  # PgBouncer
        ("FATAL:  max client connections reached", True),  # Supavisor
        ("FATAL:  the database system is starting up", False),
        ("connection failed: Connection refused", False),
    ],
)
def test_refusals(text, is_full):
    assert is_refusal_for_room(Exception(text)) == is_full
