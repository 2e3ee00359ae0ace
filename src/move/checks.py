"""Finds what would make a move fail or lose something. Nothing here changes any data."""

import os
from typing import Iterable, Iterator

from .cron import cron_problems
from .differences import difference_problems
from .identity import identity_problems, warn_of_insert_only_tables
from .queues import (
    GO_BACK,
    SITES,
    ask_qlog,
    directory,
    installations,
    read_fields,
    require_no_messages,
)
from .replication import SLOTS, TABLES, lacking_tables, subscribed_databases
from .schemas import RELATIONS, definition_problems
from .server import Server
from .state import Move
from .tools import Failure, attempt, listed, warn

# qlog's directory keeps the values that these had at its first start.
FIXED_SETTINGS = ("qlog.shards", "qlog.directory_layout")


def refuse(problems: Iterable[str]) -> None:
    if found := list(problems):
        raise Failure("the move cannot go on:" + listed(found))


def server_problems(blue: Server, green: Server) -> Iterator[str]:
    for server in blue, green:
        if server.facts["is_standby"]:
            yield f"{server.name.title()} is a standby. Connect to a primary."
        if "qlog.shards" not in server.facts["settings"]:
            yield f"{server.name.title()} does not have qlog in shared_preload_libraries."
        if attempt(server.on_host("sh", "-c", "command -v rsync")).returncode != 0:
            yield f"Install rsync on {server.name}'s host."
    if blue.facts["system"] == green.facts["system"]:
        yield "Green is blue, or a copy of it. Make green with initdb."
    if blue.facts["first_superuser"] != green.facts["first_superuser"]:
        yield (
            f"Make green with initdb --username={blue.facts['first_superuser']}, as blue was made."
        )
    if green.major_version() < blue.major_version():
        yield "Green has an older major version of PostgreSQL than blue."
    if os.stat(green.setting("data_directory")).st_uid != os.geteuid():
        yield "Run qlog_move as the user that owns green's data directory."


def setting_problems(blue: Server, green: Server) -> Iterator[str]:
    if blue.setting("wal_level") != "logical":
        yield "Set wal_level = logical on blue, and restart it."
    for name, value in blue.facts["settings"].items():
        other = green.facts["settings"].get(name)
        concerns_qlog = name.startswith(("qlog.", "shared_preload_libraries"))
        should_be_equal = concerns_qlog and name != "qlog.data_directory"
        if name in SITES:
            if bool(value) != bool(other):
                yield (
                    f"Only one of the servers sets {name}. "
                    "Make green anew, and set it before the first start if blue has it."
                )
        elif value != other and name in FIXED_SETTINGS:
            yield f"Make green anew, and set {name} = {value} before its first start."
        elif value != other and should_be_equal:
            warn(f'{name} is "{value}" on blue, but "{other}" on green')


def capacity_problems(blue: Server, green: Server) -> Iterator[str]:
    # Each database with tables has a subscription, and one of them at a time copies several tables.
    needed = sum(
        blue.sql(f"SELECT EXISTS (SELECT FROM {TABLES});", database) == "t"
        for database in blue.databases()
    )
    needed += int(green.setting("max_sync_workers_per_subscription"))
    origins = (
        "max_active_replication_origins"
        if "max_active_replication_origins" in green.facts["settings"]
        else "max_replication_slots"
    )
    for server, name, users in [
        (blue, "max_replication_slots", "pg_replication_slots"),
        (blue, "max_wal_senders", "pg_stat_replication"),
        (green, origins, "pg_replication_origin"),
        (green, "max_logical_replication_workers", "pg_stat_subscription"),
        (
            green,
            "max_worker_processes",
            "pg_stat_activity "
            "WHERE backend_type ~ '^qlog|launcher$' AND backend_type !~ '^autovacuum'",
        ),
    ]:
        least = needed + int(server.sql(f"SELECT count(*) FROM {users};"))
        if int(server.setting(name)) < least:
            yield f"Set {name} to at least {least} on {server.name}, and restart it."


def has_own_directory(green: Server) -> bool:
    if not os.path.exists(directory(green) + "IDENTITY"):
        return False
    return bool(read_fields(green, "IDENTITY")["system_identifier"] == green.facts["system"])


def green_problems(green: Server) -> Iterator[str]:
    for database in green.column("SELECT datname FROM pg_database WHERE datname <> 'template0'"):
        if database not in ("postgres", "template1"):
            yield f'Green must be a new cluster, but it has the database "{database}".'
        elif tables := green.column(
            f"SELECT name FROM {RELATIONS} "
            "WHERE relkind IN ('r', 'p', 'm') AND extname IS NULL LIMIT 1",
            database,
        ):
            yield (
                "Green must be a new cluster, "
                f'but it has the table {tables[0]} in database "{database}".'
            )

    # The copy deletes what this directory holds.
    if not has_own_directory(green):
        yield (
            f"qlog has not started on green with a directory of its own in {directory(green)}. "
            "See green's log."
        )


def extension_problems(blue: Server, green: Server) -> Iterator[str]:
    available = {
        row["name"]: row["default_version"]
        for row in green.rows("SELECT name, default_version FROM pg_available_extensions")
    }
    if not installations(blue, limit=1):
        yield "No database of blue has the extension qlog."
    for database in blue.databases():
        for row in blue.rows("SELECT extname, extversion FROM pg_extension", database):
            name, version = row["extname"], row["extversion"]
            if name == "citus":
                yield (
                    f'Database "{database}" has Citus, '
                    "whose distributed tables qlog_move cannot move."
                )
            elif name not in available:
                yield (
                    f"Install the extension {name} on green's host. "
                    f'Database "{database}" needs it.'
                )
            elif version != available[name]:
                difference = (
                    f'the extension {name} has version {version} in database "{database}", '
                    f"but green would get {available[name]}"
                )
                if name.startswith(("qlog", "pgmq")):
                    yield (
                        "Install the same qlog on both hosts, and update blue's extensions: "
                        f"{difference}."
                    )
                else:
                    warn(difference)


def cluster_problems(blue: Server, green: Server) -> Iterator[str]:
    for database in blue.column(
        "SELECT datname FROM pg_database WHERE NOT datallowconn AND datname <> 'template0'"
    ):
        yield f'Database "{database}" allows no connections, so it cannot be copied.'
    if green.column("SELECT pid FROM pg_stat_replication"):
        yield (
            "Green has a standby, which would lack the queues. "
            "Make green's standbys after the switch."
        )


def databases_without_slot(move: Move) -> set[str]:
    with_slot = move.blue.column(f"SELECT database FROM {SLOTS} AND wal_status <> 'lost'")
    return set(subscribed_databases(move)) - set(with_slot)


def can_be_compared(move: Move) -> bool:
    has_all_databases = set(move.notes["databases"]) <= set(move.blue.databases())
    return has_all_databases and not databases_without_slot(move)


def replication_problems(move: Move) -> Iterator[str]:
    on_blue, copied = move.blue.databases(), move.notes["databases"]
    for database in sorted(set(on_blue) ^ set(copied)):
        yield (
            f'Database "{database}" was created, dropped or renamed after the schemas were '
            "copied. Undo that, or go back."
        )
    for database in sorted(set(on_blue) & set(copied)):
        for table in lacking_tables(move, database):
            yield (
                f'Table {table} in database "{database}" is not replicated. '
                'Drop it, or create it on green too and run "qlog_move prepare".'
            )
    for database in databases_without_slot(move):
        yield f'Blue has lost the replication slot of database "{database}". {GO_BACK}'
    for name in move.blue.column("SELECT gid FROM pg_prepared_xacts"):
        yield f'Commit or roll back the prepared transaction "{name}" on blue.'


def check_before_preparing(move: Move) -> None:
    blue, green = move.blue, move.green
    blue.connect()
    green.connect()
    refuse(server_problems(blue, green))
    if blue.column(f"SELECT slot_name FROM {SLOTS}"):
        raise Failure(
            "blue takes part in another move",
            'Run "qlog_move back" in the directory of that move, '
            "or drop the replication slots qlog_move_*.",
        )
    refuse(
        [
            *setting_problems(blue, green),
            *capacity_problems(blue, green),
            *green_problems(green),
            *extension_problems(blue, green),
            *identity_problems(blue),
            *cluster_problems(blue, green),
            *cron_problems(move),
        ]
    )
    warn_of_insert_only_tables(blue)
    require_no_messages(move)
    left_behind = blue.column("""
        SELECT format('subscription %I', subname) FROM pg_subscription
        UNION ALL SELECT format('replication slot %I', slot_name) FROM pg_replication_slots""")
    for name in left_behind:
        warn(f"green will not have blue's {name}")


def check_before_downtime(move: Move, is_switching: bool) -> None:
    blue, green = move.blue, move.green
    blue.connect()
    green.connect()
    refuse(server_problems(blue, green))
    problems = [*cluster_problems(blue, green), *replication_problems(move)]
    if not problems or can_be_compared(move):
        problems += [*difference_problems(move, is_switching), *definition_problems(move)]
    refuse(problems)
    require_no_messages(move)

    # This fails if qlog is out of service on blue.
    # Transactions that are committing end with blue's restart.
    refuse(
        'Queue "{queue}" in database "{database}" has a problem: {problem}.'.format(**queue)
        for queue in ask_qlog(blue, "qlog_upgrade_check()")[0]
        if queue["problem"] and "committing" not in queue["problem"]
    )


def check_before_resuming(move: Move) -> None:
    """A superuser may have migrated the closed blue since the switch was interrupted."""
    move.blue.start()
    move.green.start()
    if can_be_compared(move):
        refuse(difference_problems(move, is_switching=True))


def check_rehearsal(blue: Server) -> None:
    """A rehearsal stops blue for good, so blue must not be a server that is in use."""
    blue.connect()
    sessions = blue.column(
        "SELECT pid FROM pg_stat_activity "
        "WHERE backend_type = 'client backend' AND application_name <> 'qlog_move'"
    )
    may_run_jobs = blue.facts["settings"].get("qlog.max_handler_workers") != "0"
    if may_run_jobs or sessions:
        raise Failure(
            "blue may run jobs or has other sessions, and a rehearsal would stop it",
            "Rehearse on a restored backup of blue that nobody uses, "
            "with qlog.max_handler_workers = 0 from its first start.",
        )
