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
        ("SELECT set_config('a.b', concat('),', false), 't'::bool)", None),
        ("SELECT '%%s', set_config(%s, %s, %s)", ["a.b", "1", True]),
        ("SELECT set_config('a.b', $2, $1::BOOLEAN)", [True, "1"]),
        ("SELECT set_config('a.b', '1', %(local)s)", {"local": True}),
    ],
)
def test_a_statement_that_does_not(sql, values):
    assert not sets_session(sql, values)
