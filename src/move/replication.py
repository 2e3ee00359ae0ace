"""The logical replication: a publication, slot and subscription for each database with tables."""

import time
from typing import Callable, Optional

from .schemas import RELATIONS
from .state import Move
from .tools import Failure, literal, parameters_of, say, wait_while, with_parameters

# The definitions of the queues come with qlog's directory.
# Their table would bring back the queues that are dropped meanwhile.
TABLES = (
    f"{RELATIONS} WHERE relkind = 'r' AND relpersistence = 'p' "
    "AND NOT (is_qlogs AND relname = 'qlog_dumped_queues')"
)
IS_PUBLISHED = (
    "oid IN (SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid "
    "WHERE pubname = 'qlog_move')"
)
SUBSCRIBED = """SELECT datname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
                WHERE subname = 'qlog_move'"""
SLOTS = "pg_replication_slots WHERE slot_name ~ '^qlog_move_[0-9]+$'"

# A subscription also fails for passing reasons, such as a lack of slots,
# and then tries again by itself.
ERRORS_WITHOUT_PROGRESS = 10

# PostgreSQL does not count each failed connection as an error, so only time reveals those.
SECONDS_TO_CONNECT = 30

TIMEOUTS = (
    "statement_timeout",
    "lock_timeout",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
)
SEE_LOG = "Green's log has the reason. Remove it, and run the command again."


class ReplicationFailure(Failure):
    """Green has stopped following blue."""


def subscribed_databases(move: Move) -> list[str]:
    return move.green.column(f"{SUBSCRIBED} ORDER BY d.oid")


def wait_for_subscriptions(
    move: Move, remaining: Callable[[], int], unit: str, patience: int = ERRORS_WITHOUT_PROGRESS
) -> None:
    """Waits until nothing remains, and fails if green's subscriptions keep failing."""
    errors_at: dict[int, int] = {}
    of_copies = "sync_table_error_count" if move.green.major_version() >= 19 else "sync_error_count"

    def obstacle() -> Optional[str]:
        left = remaining()
        if left <= 0:
            return None
        errors = int(
            move.green.sql(
                f"SELECT coalesce(sum(apply_error_count + {of_copies}), 0) "
                "FROM pg_stat_subscription_stats;"
            )
        )
        if errors - errors_at.setdefault(left, errors) >= patience:
            raise ReplicationFailure("the replication keeps failing", SEE_LOG)
        return f"{unit}: {left}"

    wait_while(obstacle)


def without_timeouts(move: Move, address: str) -> str:
    """A timeout of blue would end the first copy of a large table again and again."""
    newer = ["transaction_timeout"] if move.blue.major_version() >= 17 else []
    added = " ".join(f"-c {name}=0" for name in [*TIMEOUTS, *newer])
    given = parameters_of(address).get("options", "")
    return address if added in given else with_parameters(address, options=f"{given} {added}")


def refresh_subscription(move: Move, database: str) -> None:
    # An older qlog_move may have made the subscription.
    address = move.green.sql(
        """SELECT subconninfo FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
           WHERE subname = 'qlog_move' AND datname = current_database();""",
        database,
    )
    move.green.sql(
        f"""ALTER SUBSCRIPTION qlog_move CONNECTION {literal(without_timeouts(move, address))};
            ALTER SUBSCRIPTION qlog_move REFRESH PUBLICATION;""",
        database,
    )


def subscribe(move: Move, database: str) -> None:
    blue = move.blue
    slot = blue.sql(
        "SELECT 'qlog_move_' || oid FROM pg_database WHERE datname = current_database();", database
    )
    blue.sql(
        f"SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput') "
        f"WHERE NOT EXISTS (SELECT FROM {SLOTS} AND slot_name = '{slot}');",
        database,
    )

    # Green's server does not have this program's environment, such as PGPORT.
    address = blue.address(
        database, host=blue.facts["host"], port=blue.facts["port"], user=blue.facts["user"]
    )
    address = without_timeouts(move, address)
    move.green.sql(
        f"CREATE SUBSCRIPTION qlog_move CONNECTION {literal(address)} PUBLICATION qlog_move "
        f"WITH (create_slot = false, slot_name = {slot});",
        database,
    )


def replicate_database(move: Move, database: str, is_subscribed: bool) -> None:
    move.blue.sql(
        f"""SELECT 'CREATE PUBLICATION qlog_move'
            WHERE NOT EXISTS (SELECT FROM pg_publication WHERE pubname = 'qlog_move') \\gexec
            SELECT format('ALTER PUBLICATION qlog_move ADD TABLE ONLY %s', name)
            FROM {TABLES} AND NOT {IS_PUBLISHED} \\gexec""",
        database,
    )
    if is_subscribed:
        refresh_subscription(move, database)
    else:
        subscribe(move, database)
    wait_for_subscriptions(
        move,
        lambda: int(
            move.green.sql(
                "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r';", database
            )
        ),
        "tables still to copy",
    )


def lacking_tables(move: Move, database: str) -> list[str]:
    """Returns the tables of a database of blue that green does not follow."""
    tables = move.blue.rows(
        f"SELECT name, {IS_PUBLISHED} AS is_published FROM {TABLES} ORDER BY name", database
    )
    followed = set(
        move.green.column(
            "SELECT srrelid::regclass FROM pg_subscription_rel WHERE srsubstate = 'r'", database
        )
    )
    return [
        table["name"]
        for table in tables
        if not table["is_published"] or table["name"] not in followed
    ]


def require_empty_copies(move: Move, database: str, tables: list[str]) -> None:
    """Makes sure that green can take these tables, before their changes are published."""
    on_green = {
        row["name"]: row["is_followed"]
        for row in move.green.rows(
            "SELECT name, oid IN (SELECT srrelid FROM pg_subscription_rel) AS is_followed "
            f"FROM {TABLES}",
            database,
        )
    }
    published = set(move.blue.column(f"SELECT name FROM {TABLES} AND {IS_PUBLISHED}", database))
    for name in tables:
        if name not in on_green:
            raise Failure(
                f'green has no table {name} in database "{database}"',
                "Create it there as on blue, without rows, and run the command again.",
            )
        # Green would keep the rows of the table that had this name before.
        if on_green[name] and name not in published:
            raise Failure(
                f'table {name} in database "{database}" has been replaced on blue',
                "Drop it on green, create it again, and run the command again.",
            )


def replicate_tables(move: Move) -> None:
    subscribed = subscribed_databases(move)
    for database in move.notes["databases"]:
        tables = lacking_tables(move, database)
        if tables:
            say(f"  {database}")
            require_empty_copies(move, database, tables)
            replicate_database(move, database, database in subscribed)


def catch_up(move: Move) -> str:
    """Waits until green has all that blue has written so far,
    and returns that position in blue's WAL.
    """
    end = move.blue.sql("CHECKPOINT; SELECT pg_current_wal_lsn();")
    wait_for_subscriptions(
        move,
        lambda: int(
            move.blue.sql(f"SELECT coalesce(max('{end}' - confirmed_flush_lsn), 0) FROM {SLOTS};")
        ),
        "bytes of WAL that green has still to apply",
    )
    return end


def await_commits(move: Move, patience: int = ERRORS_WITHOUT_PROGRESS) -> None:
    """Waits until green has all that is visible on blue. This needs no checkpoint."""
    # The commit of this transaction makes blue flush its WAL beyond that position.
    end = move.blue.sql("SELECT pg_current_wal_insert_lsn() FROM pg_current_xact_id();")
    if disabled := move.green.column(f"{SUBSCRIBED} AND NOT subenabled"):
        raise ReplicationFailure(
            "the replication is disabled in these databases: " + ", ".join(disabled),
            "Run ALTER SUBSCRIPTION qlog_move ENABLE in each of them on green.",
        )
    seconds_between_attempts = int(move.green.setting("wal_retrieve_retry_interval")) / 1000
    last_connected = time.monotonic()

    def remaining() -> int:
        nonlocal last_connected
        behind = move.blue.rows(f"""
            SELECT active, '{end}' - confirmed_flush_lsn AS bytes
            FROM {SLOTS} AND confirmed_flush_lsn < '{end}'""")
        if all(slot["active"] for slot in behind):
            last_connected = time.monotonic()
        elif time.monotonic() - last_connected > SECONDS_TO_CONNECT + seconds_between_attempts:
            raise ReplicationFailure("the replication has stopped", SEE_LOG)
        return max((int(slot["bytes"]) for slot in behind), default=0)

    wait_for_subscriptions(move, remaining, "bytes of WAL that green has still to apply", patience)


def plan_new_copy(move: Move, database: str, table: str) -> None:
    """Has the next "prepare" copy a table again."""
    planned = move.notes.get("new_copies", [])
    if [database, table] not in planned:
        move.note("new_copies", [*planned, [database, table]])


def discard_bad_copies(move: Move) -> None:
    """Makes the planned tables on green as empty and unknown to the replication as new ones."""
    planned = move.notes.get("new_copies", [])
    if not planned:
        return
    for database, table in planned:
        move.blue.sql(
            f"""SELECT format('ALTER PUBLICATION qlog_move DROP TABLE ONLY %s', name)
                FROM {TABLES} AND {IS_PUBLISHED} AND name = {literal(table)} \\gexec""",
            database,
        )
        refresh_subscription(move, database)

    # No earlier change of these tables may arrive after they are emptied.
    await_commits(move)

    # A foreign key forbids TRUNCATE. With this setting, it neither forbids nor spreads a DELETE.
    for database, table in planned:
        say(f"  {table} in {database} is copied again")
        move.green.sql(
            f"""SET session_replication_role = replica;
                SELECT format('DELETE FROM ONLY %s', name), format('VACUUM %s', name)
                FROM {TABLES} AND name = {literal(table)}
                 AND oid NOT IN (SELECT srrelid FROM pg_subscription_rel) \\gexec""",
            database,
        )
    move.note("new_copies", [])


def unsubscribe(move: Move) -> None:
    # Blue is stopped, so its slots stay.
    for database in subscribed_databases(move):
        move.green.sql(
            "ALTER SUBSCRIPTION qlog_move DISABLE; "
            "ALTER SUBSCRIPTION qlog_move SET (slot_name = NONE); DROP SUBSCRIPTION qlog_move;",
            database,
        )


def unpublish(move: Move) -> None:
    # The slot for the first copy of a table is named after the subscriber's system identifier.
    slots = (
        f"(SELECT * FROM {SLOTS} "
        f"OR slot_name ~ '^pg_[0-9]+_sync_[0-9]+_{move.green.facts['system']}$') AS slots"
    )
    for database in move.blue.databases():
        move.blue.sql(
            f"""SET client_min_messages = error;
                SELECT pg_terminate_backend(active_pid, 60000) FROM {slots}
                WHERE database = current_database();
                SELECT pg_drop_replication_slot(slot_name) FROM {slots}
                WHERE database = current_database();
                DROP PUBLICATION IF EXISTS qlog_move;""",
            database,
        )
