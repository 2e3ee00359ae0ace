"""Prints what history() returns for a database, a queue and an id or a dedup id.

history.cjs prints the same.
"""

import sys

import psycopg
from qlog_pg import history

database, queue, kind, job, *limit = sys.argv[1:]
options = {kind: job, "limit": int(limit[0]) if limit else None}
with psycopg.connect(dbname=database) as db:
    try:
        found = history(db, queue, **options)
    except psycopg.Error as error:
        print(error.sqlstate, error)
    else:
        print(*[event.outcome for event in found.events], end="; ")
        print("complete" if found.complete else "incomplete", end="")
        print("; no view" * (found.unfinished is None), end="")
        for gap in found.gaps:
            print(f"; {gap.cause}{' from ever' * (not gap.since)}", end="")
            print(" for ever" * (not gap.until), end="")
