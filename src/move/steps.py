"""The steps of a move in their order, and the way back.
Each step can be repeated from its beginning until it is done.
"""

import time
from typing import Callable, NamedTuple

from .checks import refuse, replication_problems
from .identity import identity_problems
from .queues import (
    adopt_queues,
    copy_queues,
    describe_running_blue,
    digest_of_files,
    has_directory_of_stop,
    stop_green,
)
from .replication import (
    SLOTS,
    catch_up,
    discard_bad_copies,
    replicate_tables,
    subscribed_databases,
    unpublish,
    unsubscribe,
    wait_for_subscriptions,
)
from .row_security import lift_forced_security, note_forced_security, restore_forced_security
from .schemas import RELATIONS, copy_schemas
from .server import Row
from .state import Move
from .tools import Failure, say, warn
from .unreplicated import copy_unreplicated
from .views import refresh_views, view_problems


def close_green(move: Move) -> None:
    move.green.start()
    move.close(move.green)


def copy_tables(move: Move) -> None:
    move.blue.connect()
    move.green.start()
    refuse(identity_problems(move.blue))
    lift_forced_security(move)
    discard_bad_copies(move)
    replicate_tables(move)
    for database in subscribed_databases(move):
        move.green.sql(
            f"""SELECT format('ANALYZE %s', name) FROM {RELATIONS}
                WHERE relkind IN ('r', 'p') AND NOT is_qlogs
                  AND pg_stat_get_last_analyze_time(oid) IS NULL \\gexec""",
            database,
        )

    # This spares the switch the time of the trial.
    for database in move.notes["databases"]:
        for problem in view_problems(move, database):
            warn(problem)


def close_blue(move: Move) -> None:
    move.blue.start()
    move.notes.setdefault("downtime_began", time.time())
    move.close(move.blue)


def stop_blue(move: Move) -> None:
    blue = move.blue
    blue.start()
    move.green.start()
    refuse(replication_problems(move))
    end = catch_up(move)
    for database in move.notes["databases"]:
        copy_unreplicated(move, database)
    note_forced_security(move)
    stop = describe_running_blue(blue)

    # A clean stop sends the last rows, but only to the subscriptions that are connected.
    wait_for_subscriptions(
        move,
        lambda: int(blue.sql(f"SELECT count(*) FROM {SLOTS} AND NOT active;")),
        "subscriptions that are not connected",
    )
    blue.stop()
    stop.update(control=blue.control_data(), files=digest_of_files(blue))
    if stop["control"]["Database cluster state"] != "shut down":
        raise Failure(
            "blue has not stopped cleanly",
            'Give --blue-stop again, with a command for the mode "fast".',
        )
    if not has_directory_of_stop(blue, stop):
        raise Failure(
            "qlog's directory on blue's host is not the directory that blue had when it stopped"
        )

    # Rows that were written during this step may have used sequences after their copy.
    if move.green.column(
        f"SELECT local_id FROM pg_replication_origin_status WHERE remote_lsn > '{end}'"
    ):
        raise Failure(
            "something still writes on blue",
            "Stop the programs that connect as a superuser, and run the command again.",
        )
    move.note("blue_stop", stop)


def take_over(move: Move) -> None:
    move.green.start()
    unsubscribe(move)
    restore_forced_security(move)
    adopt_queues(move)
    for database, views in move.notes.get("materialized_views", {}).items():
        refresh_views(move, database, views)


def open_limits(move: Move) -> Row:
    own, blues = move.notes["green_limits"], move.notes["blue_limits"]
    return {**own, "connections": {**own["connections"], **blues["connections"]}}


def open_green(move: Move) -> None:
    move.green.start()
    move.green.set_limits(**open_limits(move))


class Step(NamedTuple):
    title: str
    work: Callable[[Move], None]


STEPS = {
    "close_green": Step("close green", close_green),
    "copy_schemas": Step("copy the roles and schemas", copy_schemas),
    "copy_tables": Step("replicate the tables", copy_tables),
    "close_blue": Step("close blue", close_blue),
    "stop_blue": Step("copy the last rows and the sequences, and stop blue", stop_blue),
    "stop_green": Step("stop green", stop_green),
    "copy_queues": Step("copy the queues", copy_queues),
    "take_over": Step("start green with blue's queues", take_over),
    "open_green": Step("open green", open_green),
}


def run_steps(move: Move, last: str) -> None:
    for number, (name, step) in enumerate(STEPS.items(), 1):
        if name not in move.done:
            say(f"step {number} of {len(STEPS)}: {step.title}")
            move.begun.append(name)
            move.save()
            step.work(move)
            move.done.append(name)
            move.save()
        if name == last:
            return


def go_back(move: Move) -> None:
    move.note("goes_back", True)
    move.blue.start()
    if "blue_limits" in move.notes:
        move.blue.set_limits(**move.notes["blue_limits"])
    say("Blue is open.")

    # Green is closed, so a green that is broken need not hold up the way back.
    try:
        move.green.stop()
    except Failure as failure:
        warn(f"could not stop green: {failure}")
    unpublish(move)
    move.begun.clear()
    move.save()
