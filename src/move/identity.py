"""The tables in which green could not find the row that blue has updated or deleted."""

from typing import Iterator

from .replication import TABLES
from .server import Server
from .tools import run, warn

# PostgreSQL refuses UPDATE and DELETE on such a table as soon as it is published.
LACKS_IDENTITY = """NOT is_qlogs AND relreplident <> 'f' AND NOT EXISTS (
    SELECT FROM pg_index
    WHERE indrelid = relations.oid AND indisvalid AND indimmediate
      AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)"""

# Green finds a row of such a table by comparing all its columns.
HAS_ONLY_FULL_IDENTITY = """relreplident = 'f' AND NOT EXISTS (
    SELECT FROM pg_index WHERE indrelid = relations.oid AND indisprimary AND indimmediate)"""

UNDEFINED_FUNCTION = "42883"


def comparability(server: Server, database: str, condition: str) -> dict[str, bool]:
    """Tells for each such table whether all its types have an equality operator. json has none."""
    tables = server.column(f"SELECT name FROM {TABLES} AND {condition} ORDER BY name", database)
    if not tables:
        return {}
    script = ["\\unset ON_ERROR_STOP"]
    for number, table in enumerate(tables):
        script += [f"PREPARE p{number} AS SELECT DISTINCT * FROM {table};", "\\echo :SQLSTATE"]
    states = run(server.psql(database), "\n".join(script)).split()
    return {table: state != UNDEFINED_FUNCTION for table, state in zip(tables, states)}


def insert_only_tables(server: Server, database: str) -> list[str]:
    """Returns the tables whose first UPDATE or DELETE stops the replication."""
    tables = comparability(server, database, HAS_ONLY_FULL_IDENTITY)
    return [table for table, is_comparable in tables.items() if not is_comparable]


def warn_of_insert_only_tables(blue: Server) -> None:
    for database in blue.databases():
        for table in insert_only_tables(blue, database):
            warn(
                f'an UPDATE or DELETE of {table} in database "{database}" would stop the '
                "replication, because it has no primary key, and a type that cannot be compared"
            )


def identity_problems(blue: Server) -> Iterator[str]:
    for database in blue.databases():
        for table, is_comparable in comparability(blue, database, LACKS_IDENTITY).items():
            remedy = "a primary key or REPLICA IDENTITY FULL" if is_comparable else "a primary key"
            yield (
                f'Give table {table} in database "{database}" {remedy}. '
                "Otherwise its updates would fail during the move."
            )
