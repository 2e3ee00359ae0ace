"""Collects all that would keep a prepared green from being equal to blue after the switch."""

from typing import Iterator

from .cron import cron_problems
from .identity import insert_only_tables
from .replication import (
    ERRORS_WITHOUT_PROGRESS,
    ReplicationFailure,
    await_commits,
    plan_new_copy,
    subscribed_databases,
)
from .row_security import blocked_tables
from .state import Move
from .structure import structure_problems
from .values import value_problems
from .views import view_problems


def causes_of_standstill(move: Move, database: str) -> Iterator[str]:
    for table in insert_only_tables(move.green, database):
        # The change at which green is stuck lacks a key column that is added later.
        plan_new_copy(move, database, table)
        yield (
            f'Green cannot apply an UPDATE or DELETE of {table} in database "{database}". '
            'If that is the reason, add a primary key on both servers, and run "qlog_move prepare".'
        )
    for table in blocked_tables(move, database):
        yield (
            f'Row security keeps the replication out of {table} in database "{database}". '
            'Run "qlog_move prepare".'
        )


def difference_problems(move: Move, is_switching: bool) -> list[str]:
    problems: list[str] = []
    for database in move.notes["databases"]:
        problems += structure_problems(move, database)

    # If green lacks something, an error of the replication is unlikely to pass by itself.
    patience = 1 if problems else ERRORS_WITHOUT_PROGRESS
    subscribed = subscribed_databases(move)
    try:
        await_commits(move, patience)

        # The replication works, so only the tables that differ now need a new copy.
        move.note("new_copies", [])
        for database in subscribed:
            problems += value_problems(move, database, is_switching)
    except ReplicationFailure as failure:
        problems.append(f"No values can be compared, because {failure}. {failure.hint}")
        for database in subscribed:
            problems += causes_of_standstill(move, database)
    for database in move.notes["databases"]:
        problems += view_problems(move, database)
    return [*problems, *cron_problems(move)]
