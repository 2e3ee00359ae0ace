"""Lifts FORCE ROW LEVEL SECURITY on the closed green, and puts it back before green opens.

Since PostgreSQL 16, a subscription writes as the table's owner, and fails if policies apply to
that role. Its option run_as_owner is no remedy: the owner's triggers would run as a superuser.
"""

from .schemas import RELATIONS
from .state import STATE_VERSION_WITH_LIFTED_SECURITY, Move

FORCED_TABLES = f"SELECT name FROM {RELATIONS} WHERE relkind = 'r' AND relforcerowsecurity"
BLOCKED_TABLES = f"""{FORCED_TABLES} AND relrowsecurity AND relpersistence = 'p'
    AND relowner NOT IN (SELECT oid FROM pg_roles WHERE rolsuper OR rolbypassrls)"""


def alter_security(move: Move, database: str, tables: list[str], action: str) -> None:
    # The setting keeps event triggers from recording this as a migration.
    script = [f"ALTER TABLE ONLY {table} {action} ROW LEVEL SECURITY;" for table in tables]
    move.green.sql("\n".join(["SET session_replication_role = replica;", *script]), database)


def blocked_tables(move: Move, database: str) -> list[str]:
    """Returns the tables in which a FORCE that came from blue keeps the subscription out."""
    if move.green.major_version() < 16:
        return []
    blocked = set(move.green.column(BLOCKED_TABLES, database))
    return sorted(blocked & set(move.blue.column(FORCED_TABLES, database))) if blocked else []


def lift_forced_security(move: Move) -> None:
    for database in move.notes["databases"]:
        if tables := blocked_tables(move, database):
            move.notes.setdefault("forced_tables", {})[database] = tables
            move.state["version"] = STATE_VERSION_WITH_LIFTED_SECURITY
            move.save()
            alter_security(move, database, tables, "NO FORCE")


def note_forced_security(move: Move) -> None:
    """Asks the closed blue, because a migration may have renamed or changed the tables."""
    for database in move.notes.get("forced_tables", {}):
        move.notes["forced_tables"][database] = move.blue.column(FORCED_TABLES, database)


def restore_forced_security(move: Move) -> None:
    for database, tables in move.notes.get("forced_tables", {}).items():
        alter_security(move, database, tables, "FORCE")
