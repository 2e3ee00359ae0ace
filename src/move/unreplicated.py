"""Copies what logical replication leaves out: sequences, unlogged tables and large objects."""

import os

from .schemas import DUMP_FILE, NO_SCHEMA, RELATIONS, dump_to_file, restore_file
from .state import Move
from .tools import run

# The unlogged tables and sequences of qlog_jobs are caches,
# and some of them hold transaction ids of blue.
UNREPLICATED_QUERY = f"""
    SELECT array(SELECT name FROM {RELATIONS}
                 WHERE relkind = 'S' AND (relpersistence = 'p' OR NOT is_qlogs)) AS sequences,
           array(SELECT name FROM {RELATIONS}
                 WHERE relkind = 'r' AND relpersistence = 'u'
                   AND extname IS DISTINCT FROM 'qlog_jobs') AS tables,
           array(SELECT name FROM {RELATIONS}
                 WHERE relkind = 'm' AND relispopulated ORDER BY oid) AS views,
           EXISTS (SELECT FROM pg_largeobject_metadata) AS has_large_objects"""

# With these settings, every value is read as it was written,
# and no trigger or foreign key sees the copy.
COPY_SETTINGS = (
    "SET datestyle = ISO; SET intervalstyle = postgres; SET extra_float_digits = 3; "
    "SET session_replication_role = replica"
)


def copy_unlogged_table(move: Move, database: str, table: str) -> None:
    os.close(os.open(DUMP_FILE, os.O_WRONLY | os.O_CREAT, 0o600))
    run([*move.blue.psql(database), "-o", DUMP_FILE], f"{COPY_SETTINGS}; COPY {table} TO STDOUT;")

    # In a script, a line end in the table's name would end this command.
    run(
        [*move.green.psql(database), "-c", f"\\copy {table} FROM {DUMP_FILE}"],
        f"{COPY_SETTINGS}; DELETE FROM ONLY {table};",
    )
    os.remove(DUMP_FILE)


def copy_unreplicated(move: Move, database: str) -> None:
    found = move.blue.rows(UNREPLICATED_QUERY, database)[0]
    for table in found["tables"]:
        copy_unlogged_table(move, database, table)
    if found["has_large_objects"]:
        dump_to_file(move, database, "--data-only", "--blobs", NO_SCHEMA)
        move.green.sql(
            "SELECT format('SELECT lo_unlink(%s)', oid) FROM pg_largeobject_metadata \\gexec",
            database,
        )
        restore_file(move, database)
        os.remove(DUMP_FILE)
    if found["sequences"]:
        reads = [
            "SELECT format('SELECT setval(%L, %s, %L);', tableoid::regclass, last_value, "
            f"is_called) FROM {name};"
            for name in found["sequences"]
        ]
        move.green.sql(move.blue.sql("\n".join(reads), database), database)
    if found["views"]:
        move.notes.setdefault("materialized_views", {})[database] = found["views"]
