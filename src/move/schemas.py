"""Copies the roles, databases and schemas, and finds later changes to them."""

import difflib
import hashlib
import os
import re
from typing import Iterator, Optional

from .state import Move
from .tools import identifier, listed, literal, run, say, warn

DUMP_FILE = "qlog_move.dump"


# The tables and sequences of users and extensions.
# `is_qlogs` is true for those of qlog's own extensions.
RELATIONS = """(
    SELECT c.*, c.oid::regclass::text AS name, extname,
           coalesce(extname ~ '^(qlog|qlog_.*|pgmq)$', false) AS is_qlogs
    FROM pg_class c
    LEFT JOIN pg_depend d ON (d.classid, d.objid, d.deptype) = (c.tableoid, c.oid, 'e')
    LEFT JOIN pg_extension e ON e.oid = d.refobjid
    WHERE c.oid >= 16384 AND relpersistence <> 't') AS relations"""

# A selection of this schema makes pg_dump and pg_restore leave out all objects that
# belong to a schema.
NO_SCHEMA = "--schema=pg_toast"


def dump_globals(move: Move) -> str:
    return run([move.green.tool("pg_dumpall"), "-w", "--globals-only", "-d", move.blue.address()])


def dump_database(move: Move, database: str, *options: str) -> str:
    return run([move.green.tool("pg_dump"), "-w", *options, "-d", move.blue.address(database)])


def dump_to_file(move: Move, database: str, *options: str) -> None:
    os.close(os.open(DUMP_FILE, os.O_WRONLY | os.O_CREAT, 0o600))
    dump_database(move, database, "--format=custom", "--no-sync", f"--file={DUMP_FILE}", *options)


def restore_file(move: Move, database: str, *options: str) -> None:
    run(
        [
            move.green.tool("pg_restore"),
            "-w",
            "--exit-on-error",
            *options,
            "-d",
            move.green.address(database),
            DUMP_FILE,
        ]
    )


def definitions(move: Move, database: Optional[str]) -> list[str]:
    """Returns the lines that define a database of blue, or with None its roles,
    without those that differ between two dumps.
    """
    if database is None:
        text = re.sub(
            r"(?<= PASSWORD )'.*?'",
            lambda match: hashlib.sha256(match[0].encode()).hexdigest()[:8],
            dump_globals(move),
        )
    else:
        text = dump_database(
            move, database, "--schema-only", "--create", "--no-publications", "--no-subscriptions"
        )
    return [
        line
        for line in text.splitlines()
        if line and not line.startswith(("--", "\\restrict", "\\unrestrict"))
    ]


def copy_globals(move: Move) -> None:
    existing = move.green.column("""
        SELECT format('CREATE ROLE %I;', rolname) FROM pg_roles
        UNION ALL SELECT format('CREATE TABLESPACE %I ', spcname) FROM pg_tablespace""")
    move.note("globals", definitions(move, None))
    move.green.sql(
        "\n".join(
            line for line in dump_globals(move).split("\n") if not line.startswith(tuple(existing))
        )
    )


def copy_schema(move: Move, database: str) -> None:
    """Makes a database anew on green.
    That includes postgres and template1, which thus get blue's settings and privileges.
    """
    green, name = move.green, identifier(database)
    green.first_database = "template1" if database == "postgres" else "postgres"
    dump_to_file(move, database, "--schema-only", "--no-subscriptions")
    green.sql(f"""SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname) FROM pg_database
                  WHERE datname = {literal(database)} AND datistemplate \\gexec
                  DROP DATABASE IF EXISTS {name} WITH (FORCE);""")

    # The database is closed before it has anything that an application could write to.
    restore_file(move, green.first_database, "--create", NO_SCHEMA)
    green.sql(f"ALTER DATABASE {name} CONNECTION LIMIT 0;")
    green.end_sessions(f"datname = {literal(database)}")
    restore_file(move, database)
    os.remove(DUMP_FILE)

    # An extension such as PostGIS fills its tables when it is created,
    # and blue's rows would collide with those.
    green.sql(
        f"""DROP PUBLICATION IF EXISTS qlog_move;
            SELECT format('TRUNCATE %s CASCADE', name) FROM {RELATIONS}
            WHERE relkind = 'r' AND extname IS NOT NULL AND NOT is_qlogs \\gexec""",
        database,
    )
    green.first_database = "postgres"


def copy_schemas(move: Move) -> None:
    move.blue.connect()
    move.green.start()
    copy_globals(move)
    copied = move.notes.setdefault("databases", {})
    for database in move.blue.databases():
        if database not in copied:
            say(f"  {database}")
            lines = definitions(move, database)
            copy_schema(move, database)
            copied[database] = lines
            move.save()


def definition_problems(move: Move) -> Iterator[str]:
    changes = []
    for database, before in [(None, move.notes["globals"]), *move.notes["databases"].items()]:
        # The first two lines of a diff name its files.
        diff = list(difflib.unified_diff(before, definitions(move, database), n=0))[2:]
        changes += [f"{database or 'roles'}: {line}" for line in diff if not line.startswith("@@")]
    if not changes:
        return
    if move.accepts_changes:
        warn("blue's definitions have changed since they were copied:" + listed(changes))
        return
    yield (
        "Blue's definitions have changed since they were copied. Undo the changes. "
        "Or make them on green too, and add --accept-schema-changes."
    )
    yield from (f"  {change}" for change in changes)
