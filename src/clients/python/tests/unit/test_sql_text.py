"""Which statements change a setting of the session."""

import pytest
from qlog_pg.db.sql_text import sets_session


@pytest.mark.parametrize(
    "sql, values",
    [
        ("SET search_path TO tenant", None),
        ('/* why */ SELECT 1; set "app.tenant" = 7', None),
        ("RESET ROLE", None),
        ("DO $$ BEGIN SET ROLE tenant; END $$", None),
        ("DO $$ BEGIN PERFORM set_config('a.b', '1', false); END $$", None),
        ("DO 'BEGIN IF true THEN SET a.b = ''c''; END IF; END'", None),
        ("DO $$ BEGIN EXECUTE 'SET work_mem = 888'; END $$", None),
        ("DO LANGUAGE plpgsql $x$ BEGIN EXECUTE format($$SET ROLE %I$$, 'a'); END $x$", None),
        ("DO 'BEGIN EXECUTE ''RESET '' || name; END'", None),
        ("DO $$ DECLARE command text := 'SET ROLE a'; BEGIN EXECUTE command; END $$", None),
        ("SELECT 1; DO $$ BEGIN NULL; /* now */ RESET ROLE; END $$", None),
        ("SELECT set_config('a.b', coalesce(x, 'true'), false)", None),
        ("SELECT set_config('a.b', '1', true), set_config(%s, %s, %s)", ["a.c", "on", False]),
        ("SELECT set_config('a.b', '1', %(local)s)", {"local": False}),
    ],
)
def test_a_statement_that_sets(sql, values):
    assert sets_session(sql, values)


@pytest.mark.parametrize(
    "sql, values",
    [
        ("SET  LOCAL ROLE tenant; SET TRANSACTION READ ONLY; SET CONSTRAINTS ALL DEFERRED", None),
        ("UPDATE account\nSET balance = 1", None),
        ("SELECT '; SET a = 1', 'set_config(a, b, false)'", None),
        ("DO $$ BEGIN RAISE NOTICE 'Set up done'; END $$", None),
        ("DO 'BEGIN RAISE NOTICE ''Set up done; reset the rest''; END'", None),
        ("DO $$ BEGIN INSERT INTO log VALUES ('Reset done'); EXECUTE 'ANALYZE'; END $$", None),
        ("DO $$ BEGIN EXECUTE 'UPDATE account ' || 'SET balance = 1'; END $$", None),
        ("DO $$ DECLARE note text := 'Set up'; BEGIN /* then set it */ NULL; END $$", None),
        ("DO $$ BEGIN EXECUTE 'SET LOCAL ROLE a'; END $$", None),
        ("SELECT set_config('a.b', concat('),', false), 't'::bool)", None),
        ("SELECT '%%s', set_config(%s, %s, %s)", ["a.b", "1", True]),
        ("SELECT set_config('a.b', $2, $1::BOOLEAN)", [True, "1"]),
        ("SELECT set_config('a.b', '1', %(local)s)", {"local": True}),
    ],
)
def test_a_statement_that_does_not(sql, values):
    assert not sets_session(sql, values)
