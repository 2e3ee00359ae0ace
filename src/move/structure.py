"""Finds the tables, columns, constraints and unique indexes of blue that green lacks."""

import re
from typing import Iterator

from .schemas import RELATIONS
from .server import TEXT_SETTINGS, Row, Server
from .state import Move
from .tools import warn

# The tables of an extension are left out, because green may have another version of it.
# PostgreSQL derives some constraints for partitions, and its versions do that differently.
# `dumped` is the text by which a rule can be found in the output of pg_dump.
STRUCTURE_QUERY = f"""
    WITH holders AS (
        SELECT oid, oid::regtype::text AS name, 'd' AS kind FROM pg_type
        WHERE typtype = 'd' AND oid >= 16384
          AND (tableoid, oid, 'e') NOT IN (SELECT classid, objid, deptype::text FROM pg_depend)
        UNION ALL
        SELECT oid, name, relkind::text FROM {RELATIONS}
        WHERE relkind IN ('r', 'p', 'm', 'S') AND extname IS NULL)
    SELECT name, kind,
           array(SELECT json_build_object('name', attname, 'is_required', attnotnull,
                                          'type', format_type(atttypid, atttypmod))
                 FROM pg_attribute
                 WHERE kind IN ('r', 'p') AND attrelid = h.oid AND attnum > 0 AND NOT attisdropped
                 ORDER BY attnum) AS columns,
           array(SELECT json_build_object(
                     'kind', 'constraint', 'name', conname, 'is_derived', conparentid <> 0,
                     'text', pg_get_constraintdef(c.oid, true),
                     'dumped', format('%I %s', conname, pg_get_constraintdef(c.oid)))
                 FROM pg_constraint c
                 WHERE conrelid = CASE kind WHEN 'd' THEN 0 ELSE h.oid END
                   AND contypid = CASE kind WHEN 'd' THEN h.oid ELSE 0 END
                   AND contype IN ('c', 'f', 'p', 'u', 'x')
                 UNION ALL
                 SELECT json_build_object(
                     'kind', 'unique index', 'name', indexrelid::regclass,
                     'is_derived', EXISTS (SELECT FROM pg_constraint
                                           WHERE conrelid = indrelid AND conindid = indexrelid
                                             AND contype <> 'f'),
                     'text', substring(pg_get_indexdef(indexrelid, 0, true), ' (USING .*)'),
                     'dumped', pg_get_indexdef(indexrelid) || ';')
                 FROM pg_index
                 WHERE kind <> 'd' AND indrelid = h.oid AND indisunique AND indisvalid) AS rules
    FROM holders h ORDER BY name"""

# A definition that is printed and read again gets its casts to text in other places, and a newer
# PostgreSQL quotes more names. Storage options and NOT VALID do not change which rows are refused.
INCIDENTAL_TEXT = re.compile(r'::text(\[\])?|"| WITH \([^)]*\)| NOT VALID$')


def essence(text: str) -> str:
    return INCIDENTAL_TEXT.sub("", text)


def structure(server: Server, database: str) -> dict[str, Row]:
    rows = server.rows(STRUCTURE_QUERY, database, TEXT_SETTINGS)
    return {essence(row["name"]): row for row in rows}


def lacking_columns(on_blue: Row, on_green: Row, place: str) -> Iterator[str]:
    copies = {column["name"]: column for column in on_green["columns"]}
    for column in on_blue["columns"]:
        title = f'column "{column["name"]}" of {place}'
        copy = copies.get(column["name"])
        if copy is None:
            yield f"{title}: {column['type']}"
            continue
        if column["is_required"] and not copy["is_required"]:
            yield f"NOT NULL on {title}"
        if essence(column["type"]) != essence(copy["type"]):
            warn(f"{title} is {column['type']} on blue, but {copy['type']} on green")


def lacking_rules(on_blue: Row, on_green: Row, place: str, copied_schema: str) -> Iterator[str]:
    """Yields constraints and unique indexes. One with another name on green is not lacking."""
    names = {rule["name"] for rule in on_green["rules"]}
    texts = {essence(rule["text"]) for rule in on_green["rules"]}
    for rule in on_blue["rules"]:
        if rule["is_derived"] or essence(rule["text"]) in texts:
            continue

        # What came with the schema is the same rule, however green prints it.
        was_copied = rule["name"] in names and rule["dumped"] in copied_schema
        if not was_copied:
            yield f"{rule['kind']} {rule['name']} of {place}: {rule['text']}"


def structure_problems(move: Move, database: str) -> Iterator[str]:
    on_blue = structure(move.blue, database)
    on_green = structure(move.green, database) if on_blue else {}
    copied_schema = "\n".join(move.notes["databases"][database])
    lacking: list[str] = []
    for key, holder in on_blue.items():
        place = f'{holder["name"]} in database "{database}"'
        if key in on_green:
            lacking += lacking_columns(holder, on_green[key], place)
            lacking += lacking_rules(holder, on_green[key], place, copied_schema)
        elif holder["kind"] in ("r", "p", "S"):
            lacking.append(place)
    for description in lacking:
        yield f"Green lacks {description}. Add it there as on blue."
