"""Compares the values of the columns that were added or changed after their table was copied.

Replication does not carry the values that ALTER TABLE computes, so each server has its own.
"""

import tempfile
from typing import Iterable, Iterator, Optional

from .replication import await_commits, plan_new_copy
from .schemas import RELATIONS
from .server import TEXT_SETTINGS, Row, Server
from .state import Move
from .tools import identifier, literal, run, say

# Each change of a column writes its row in pg_attribute, even one that leaves the dump as it was.
# A transaction that is older than the table's publication has ended before the table was copied.
PUBLISHED_TABLES_QUERY = """
    SELECT prrelid::regclass::text AS name,
           array(SELECT attname FROM pg_attribute a
                 WHERE attrelid = prrelid AND attnum > 0 AND NOT attisdropped
                   AND age(a.xmin) BETWEEN 0 AND age(r.xmin) ORDER BY attnum) AS changed
    FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
    WHERE pubname = 'qlog_move' ORDER BY name"""

# `version` changes with the definition of any column.
# `key` leaves out the columns of an INCLUDE, because their types may have no order.
TABLE_QUERY = f"""
    SELECT CASE relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || name AS source, types, version,
           oid IN (SELECT srrelid FROM pg_subscription_rel WHERE srsubstate = 'r') AS is_followed,
           array(SELECT attname
                 FROM unnest((SELECT trim_array(indkey::int2[], indnatts - indnkeyatts)
                              FROM pg_index
                              WHERE indrelid = relations.oid AND (indisprimary OR indisreplident)
                              ORDER BY indisreplident DESC LIMIT 1)) WITH ORDINALITY AS k (number)
                 JOIN pg_attribute ON (attrelid, attnum) = (relations.oid, number)
                 ORDER BY ordinality) AS key
    FROM {RELATIONS},
         LATERAL (SELECT json_object_agg(attname, format_type(atttypid, atttypmod)) AS types,
                         sum(xmin::text::bigint) AS version
                  FROM pg_attribute
                  WHERE attrelid = relations.oid AND attnum > 0 AND NOT attisdropped) AS columns"""

# Blue's limits for the application must not end a comparison. Not every version has both timeouts.
SCAN_SETTINGS = f"""{TEXT_SETTINGS} SET temp_file_limit = -1;
    SELECT format('SET %s = 0', name) FROM pg_settings
    WHERE name IN ('statement_timeout', 'transaction_timeout') \\gexec
"""
SAMPLE_ROWS = 1000

# The hash of a row's key and value, and the transaction that has written the row.
HashedRow = tuple[int, int]


def read_hashes(path: str) -> Iterator[HashedRow]:
    with open(path, encoding="ascii") as file:
        for line in file:
            value, writer = line.split()
            yield int(value), int(writer)


def unmatched(rows: Iterable[HashedRow], others: Iterator[HashedRow]) -> Iterator[HashedRow]:
    """Yields the rows whose hash none of the others has. Both are sorted."""
    other = next(others, None)
    for row in rows:
        while other is not None and other[0] < row[0]:
            other = next(others, None)
        if other is None or other[0] != row[0]:
            yield row


def share_a_row(rows: Iterable[HashedRow], others: Iterator[HashedRow]) -> bool:
    """Both are sorted."""
    other = next(others, None)
    for row in rows:
        while other is not None and other < row:
            other = next(others, None)
        if other == row:
            return True
    return False


class Comparison:
    """The changed columns of one table on both servers."""

    def __init__(self, move: Move, database: str, blues: Row, greens: Row, changed: list[str]):
        self.move = move
        self.database = database
        self.sources = {move.blue: blues["source"], move.green: greens["source"]}
        self.version = [blues["version"], greens["version"]]
        shared = [name for name in blues["types"] if name in greens["types"]]
        self.columns = [name for name in shared if name in changed]

        # Without a key, a row is known by its other columns, as far as both print them alike.
        self.has_key = bool(blues["key"]) and set(blues["key"]) <= set(shared)
        alike = [name for name in shared if blues["types"][name] == greens["types"][name]]
        self.key = blues["key"] if self.has_key else [name for name in alike if name not in changed]

    def hash_of(self, column: str) -> str:
        names = ", ".join(map(identifier, [*self.key, column]))
        return f'hashtextextended(ROW({names})::text COLLATE "C", 0)'

    def with_unequal_sums(self, limit: str = "") -> list[str]:
        sums = ", ".join(f"sum({self.hash_of(column)})" for column in self.columns)
        answers = []
        for server, source in self.sources.items():
            query = f"SELECT {sums} FROM (SELECT * FROM {source} {limit}) AS compared;"
            answers.append(server.sql(SCAN_SETTINGS + query, self.database).split("|"))
        return [name for name, blues, greens in zip(self.columns, *answers) if blues != greens]

    def has_equal_sample(self) -> bool:
        order = ", ".join(map(identifier, self.key))
        return self.has_key and not self.with_unequal_sums(f"ORDER BY {order} LIMIT {SAMPLE_ROWS}")

    def hashes(self, server: Server, column: str, path: str) -> Iterator[HashedRow]:
        query = f"SELECT {self.hash_of(column)}, xmin::text::bigint FROM {self.sources[server]}"
        script = f"{SCAN_SETTINGS} COPY ({query} ORDER BY 1, 2) TO STDOUT;"
        run([*server.psql(self.database), "-o", path], script)
        return read_hashes(path)

    def differs(self, column: str) -> bool:
        """Tells whether green lacks a row that blue had both before and after green was read."""
        with tempfile.TemporaryDirectory(prefix="qlog_move.", dir=".") as folder:
            before = self.hashes(self.move.blue, column, f"{folder}/before")
            await_commits(self.move)
            on_green = self.hashes(self.move.green, column, f"{folder}/green")
            after = self.hashes(self.move.blue, column, f"{folder}/after")
            return share_a_row(unmatched(before, on_green), after)

    def differing_columns(self) -> list[str]:
        # Sums are cheap, but they also differ if a row is written meanwhile.
        return [column for column in self.with_unequal_sums() if self.differs(column)]


def comparison_of(
    move: Move, database: str, table: str, changed: list[str]
) -> Optional[Comparison]:
    """Returns None if green lacks the table or the columns, which other checks report."""
    query = f"{TABLE_QUERY} WHERE oid = to_regclass({literal(table)})"
    blues, greens = move.blue.rows(query, database), move.green.rows(query, database)
    is_replicated = blues and greens and greens[0]["is_followed"]
    if not is_replicated:
        return None
    comparison = Comparison(move, database, blues[0], greens[0], changed)
    return comparison if comparison.columns else None


def value_problems(move: Move, database: str, is_switching: bool) -> Iterator[str]:
    results = move.notes.setdefault("comparisons", {}).setdefault(database, {})
    for table in move.blue.rows(PUBLISHED_TABLES_QUERY, database):
        name = table["name"]
        last = results.get(name, {"differing": [], "version": None})

        # A new copy cures nothing if green's type or expression changes the values.
        changed = table["changed"] + last["differing"]
        comparison = comparison_of(move, database, name, changed) if changed else None
        if comparison is None:
            continue

        # The application is stopped for the switch, so that does not repeat the work of "check".
        # The sample shows whether a later migration has filled the column on each server.
        was_equal = last == {"differing": [], "version": comparison.version}
        if is_switching and was_equal and comparison.has_equal_sample():
            continue
        say(f"  comparing the changed columns of {name} in {database}")
        differing = comparison.differing_columns()
        results[name] = {"differing": differing, "version": comparison.version}
        move.save()
        for column in differing:
            plan_new_copy(move, database, name)
            yield (
                f'Column "{column}" of {name} in database "{database}" has other values on green. '
                'Define it as on blue, and run "qlog_move prepare", which copies the table again.'
            )
