"""Telling a full server from other refusals."""

import pytest
from qlog_pg.db.servers import is_refusal_for_room


@pytest.mark.parametrize(
    "text, is_full",
    [
        ("FATAL:  sorry, too many clients already", True),
        ("FATAL:  no more connections allowed (max_client_conn)", True),  # PgBouncer
        ("FATAL:  max client connections reached", True),  # Supavisor
        ("FATAL:  the database system is starting up", False),
        ('FATAL:  permission denied for database "shop"', False),
        ("connection failed: Connection refused", False),
    ],
)
def test_refusals(text, is_full):
    assert is_refusal_for_room(Exception(text)) == is_full
