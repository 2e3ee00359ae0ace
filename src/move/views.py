"""The materialized views: tries them before the downtime, and fills them during the switch."""

import json
from typing import Iterator

from .schemas import RELATIONS
from .server import Row
from .state import Move
from .tools import Failure, attempt, listed, literal, say, warn

VIEWS = f"SELECT name FROM {RELATIONS} WHERE relkind = 'm'"

# The result changes whenever a function or a view is defined anew.
CODE_VERSION_QUERY = """
    SELECT sum(xmin::text::bigint)
    FROM (SELECT xmin FROM pg_proc UNION ALL SELECT xmin FROM pg_rewrite) AS code;"""

# The rollback leaves the views empty, so that the switch fills them from the last rows.
# A view that reads another succeeds in a later round.
TRIAL = """
    BEGIN;
    DO $$
    DECLARE
        failures jsonb := current_setting('qlog_move.views');
        earlier jsonb;
        name text;
    BEGIN
        LOOP
            earlier := failures;
            FOR name IN SELECT jsonb_object_keys(earlier) LOOP
                BEGIN
                    EXECUTE 'REFRESH MATERIALIZED VIEW ' || name;
                    failures := failures - name;
                EXCEPTION WHEN OTHERS THEN
                    failures := jsonb_set(failures, ARRAY[name],
                                          jsonb_build_object('state', SQLSTATE, 'text', SQLERRM));
                END;
            END LOOP;
            EXIT WHEN failures ?& array(SELECT jsonb_object_keys(earlier));
        END LOOP;
        PERFORM set_config('qlog_move.views', failures::text, true);
    END $$;
    SHOW qlog_move.views;
    ROLLBACK;"""

# The class of SQLSTATE for unknown names and missing privileges.
FAULTY_DEFINITION = "42"


def empty_views(move: Move, database: str, views: list[str]) -> list[str]:
    empty = move.green.column(f"{VIEWS} AND NOT relispopulated", database) if views else []
    return [view for view in views if view in empty]


def will_recur(failure: Row) -> bool:
    """Other errors may end when the switch brings the queues, unlogged tables and large objects."""
    lacks_data = failure["text"].startswith(('queue "', 'consumer group "', "large object "))
    return failure["state"].startswith(FAULTY_DEFINITION) and not lacks_data


def view_problems(move: Move, database: str) -> Iterator[str]:
    """Tries the views that the switch will fill. A trial that has passed is not repeated."""
    filled = move.blue.column(f"{VIEWS} AND relispopulated ORDER BY oid", database)
    views = empty_views(move, database, filled)
    if not views:
        return
    passed = move.notes.setdefault("tried_views", {})
    trial = [move.green.sql(CODE_VERSION_QUERY, database), *views]
    if set(trial) <= set(passed.get(database, [])):
        return

    say(f"  trying the materialized views in {database}")
    names = json.dumps(dict.fromkeys(views), ensure_ascii=False)
    choice = f"SET qlog_move.views = {literal(names)};"
    failures = json.loads(move.green.sql(choice + TRIAL, database))
    for view, failure in failures.items():
        reason = f'cannot refresh {view} in database "{database}": {failure["text"]}'
        if will_recur(failure):
            yield (
                f"Green {reason}. Correct that on green. A function that uses names without "
                "their schema needs ALTER FUNCTION ... SET search_path."
            )
        else:
            warn(f"so far, green {reason}")
    if not any(map(will_recur, failures.values())):
        passed[database] = trial
        move.save()


def refresh_views(move: Move, database: str, views: list[str]) -> None:
    """Fills those of the materialized views that are empty on green.
    One that reads another succeeds in a later round.
    """
    left = empty_views(move, database, views)
    while left:
        say(f"  materialized views still to refresh in {database}: {len(left)}")
        results = {
            view: attempt(
                move.green.psql(database), f"REFRESH MATERIALIZED VIEW {view}; ANALYZE {view};"
            )
            for view in left
        }
        failed = [view for view in left if results[view].returncode != 0]
        if failed == left:
            raise Failure(
                f'could not refresh {left[0]} in database "{database}":'
                + listed(results[left[0]].stderr.splitlines()),
                "Refresh it on green yourself, and run the command again.",
            )
        left = failed
