"""The queues: lists them, copies their directories, and has green adopt them."""

import hashlib
import json
import os
import sys
from typing import NamedTuple

from .server import Row, Server
from .state import Move
from .tools import Failure, listed, literal, run, say, warn

# These settings move a part of qlog's directory elsewhere.
# That place may hold other files too, so only the part is copied.
SITES = {"qlog.journal_directory": "q0", "qlog.checkpoint_directory": "store"}
GO_BACK = 'Run "qlog_move back", and begin again with a new green.'


class Installation(NamedTuple):
    database: str
    schema: str


def installations(server: Server, limit: int = sys.maxsize) -> list[Installation]:
    found: list[Installation] = []
    for database in server.databases():
        if len(found) == limit:
            break
        query = "SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'qlog';"
        if schema := server.sql(query, database):
            found.append(Installation(database, schema))
    return found


def ask_qlog(server: Server, *sources: str) -> list[list[Row]]:
    """Reads views or functions of qlog that cover the whole cluster.
    Without the extension, they have no rows.
    """
    for database, schema in installations(server, limit=1):
        return [server.rows(f"SELECT * FROM {schema}.{source}", database) for source in sources]
    return [[] for _ in sources]


def describe_queue(queue: Row) -> str:
    counts = "{unfinished} unfinished, {delayed} delayed, {dead} dead".format(**queue)
    return f'queue "{queue["queue"]}" in database "{queue["database"]}": {counts}'


def require_no_messages(move: Move) -> int:
    """Refuses to lose green's own messages.
    Returns the number of a log entry up to which they were looked for.
    """
    log, queues = ask_qlog(move.green, "qlog_stat_log", "qlog_upgrade_check()")
    lines = [
        describe_queue(queue)
        for queue in queues
        if queue["unfinished"] + queue["delayed"] + queue["dead"] > 0
    ]
    if lines and not move.discards_messages:
        raise Failure(
            "green has messages of its own, which blue's queues would replace:" + listed(lines),
            "A superuser's program or a trigger has pushed them. "
            "Look at them in qlog_messages, and save those that you need. "
            "Then add --discard-green-messages.",
        )
    if lines:
        warn("the move discards these messages of green:" + listed(lines))
    return int(log[0]["durable_seq"]) if log else 0


def directory(server: Server, setting: str = "qlog.data_directory") -> str:
    return os.path.join(server.setting("data_directory"), server.setting(setting), "")


def read_fields(server: Server, name: str) -> dict[str, str]:
    """Reads one of the text files in qlog's directory."""
    lines = run(server.on_host("cat", directory(server) + name)).splitlines()
    return {key: value for key, _, value in (line.partition(" = ") for line in lines)}


def rsync_commands(blue: Server) -> dict[str, list[str]]:
    """Returns a command without its target for each directory of blue.
    A copied link would lead back to blue's files, so links are followed.
    """
    commands = {}
    for setting in ["qlog.data_directory", *filter(blue.setting, SITES)]:
        part = (
            [f"--include=/{SITES[setting]}", f"--include=/{SITES[setting]}.*", "--exclude=/*"]
            if setting in SITES
            else []
        )
        source = (f"{blue.ssh}:" if blue.ssh else "") + directory(blue, setting)
        commands[setting] = [
            "rsync",
            "--rsh=ssh",
            "--protect-args",
            "--recursive",
            "--copy-links",
            "--exclude=lost+found",
            *part,
            source,
        ]
    return commands


def digest_of_files(blue: Server) -> str:
    """Returns a hash of the names, sizes and times of qlog's files."""
    lines = [
        line
        for command in rsync_commands(blue).values()
        for line in run([*command, "--list-only"]).splitlines()
    ]
    return hashlib.sha256(
        json.dumps([line for line in lines if line.startswith("-")]).encode()
    ).hexdigest()


def describe_running_blue(blue: Server) -> Row:
    """Returns what identifies blue's queues, and the names of the OIDs that they refer to."""
    names = blue.rows("""
        SELECT (SELECT jsonb_object_agg(oid, datname) FROM pg_database)::text AS databases,
               (SELECT jsonb_object_agg(oid, rolname) FROM pg_roles)::text AS roles""")[0]
    return {
        **names,
        "seq": ask_qlog(blue, "qlog_stat_log")[0][0]["durable_seq"],
        "identity": read_fields(blue, "IDENTITY"),
    }


def has_directory_of_stop(server: Server, stop: Row) -> bool:
    """Tells whether the server's directory has blue's identity,
    and was closed by that stop of blue.
    """
    epoch, xid = map(int, stop["control"]["Latest checkpoint's NextXID"].split(":"))
    stopped = read_fields(server, "STOPPED")
    has_identity = read_fields(server, "IDENTITY") == stop["identity"]
    is_of_that_stop = int(stopped["next_xid"]) == (epoch << 32) + xid
    has_all_entries = int(stopped["seq"]) >= stop["seq"]
    return bool(has_identity and is_of_that_stop and has_all_entries)


def require_blue_unchanged(move: Move) -> None:
    blue, stop = move.blue, move.notes["blue_stop"]
    if blue.control_data() != stop["control"]:
        raise Failure(
            "blue has run since qlog_move stopped it, so it may have work that green lacks", GO_BACK
        )
    if digest_of_files(blue) != stop["files"] or not has_directory_of_stop(blue, stop):
        raise Failure(
            f"{directory(blue)} is not the directory that blue had when it stopped",
            "Put that directory back, and run the command again.",
        )


def copy_queues(move: Move) -> None:
    require_blue_unchanged(move)
    move.green.stop()

    # Until the copy begins, a green that was started again can take messages.
    has_own_queues = "copy_has_begun" not in move.notes
    if has_own_queues and move.green.control_data() != move.notes["green_stop"]:
        stop_green(move)
    move.note("copy_has_begun", True)
    progress = ["--info=progress2"] if sys.stdout.isatty() else []
    for setting, command in rsync_commands(move.blue).items():
        target = directory(move.green, setting)
        say(f"  {command[-1]} to {target}")
        exactly = ["--perms", "--times", "--keep-dirlinks", "--delete", "--ignore-times"]
        run([*command, target, *exactly, *progress], shows_output=True)
        skipped = ["-name", "lost+found", "-prune"]
        synced = ["-readable", "(", "-type", "f", "-o", "-type", "d", ")"]
        run(["find", "-L", target, *skipped, "-o", *synced, "-exec", "sync", "{}", "+"])
    require_blue_unchanged(move)
    if not has_directory_of_stop(move.green, move.notes["blue_stop"]):
        raise Failure(
            f"the copy in {directory(move.green)} is not the directory that blue had "
            "when it stopped"
        )


def stop_green(move: Move) -> None:
    """Stops green at a moment at which all its messages are known.
    Background work writes to its logs too, so this tries several times.
    """
    for _ in range(3):
        move.green.start()
        seen = require_no_messages(move)
        move.green.stop()
        stopped = read_fields(move.green, "STOPPED")
        if stopped["next_xid"] == "0":
            raise Failure(
                "green has not stopped cleanly",
                'Give --green-stop again, with a command for the mode "fast".',
            )
        if int(stopped["seq"]) <= seen:
            move.note("green_stop", move.green.control_data())
            return
    raise Failure(
        "something still uses the queues on green",
        "Stop the programs that connect as a superuser, and run the command again.",
    )


def adopt_queues(move: Move) -> None:
    stop, places = move.notes["blue_stop"], installations(move.green)
    call = (
        f"qlog_adopt(false, {literal(stop['databases'])}::jsonb, {literal(stop['roles'])}::jsonb)"
    )
    for queue in move.green.rows(f"SELECT * FROM {places[0].schema}.{call}", places[0].database):
        say(f"  {describe_queue(queue)}")
    for database, schema in places:
        move.green.sql(f"SELECT {schema}.qlog_finish_move();", database)
