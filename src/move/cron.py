"""pg_cron, whose jobs are replicated with its table, and run even on a closed green."""

from typing import Iterator

from .queues import GO_BACK
from .server import Server
from .state import Move
from .tools import warn


PAUSE_GREEN = "Set cron.launch_active_jobs = off on green until it has opened, and restart it."

# An older pg_cron lacks that setting. It caches its jobs, and a replicated change leaves the cache.
PAUSE_JOBS = (
    "Deactivate them on blue with cron.alter_job, and restart green. "
    "Activate them on green once it has opened."
)


def has_cron(server: Server, database: str) -> bool:
    query = "SELECT extname FROM pg_extension WHERE extname = 'pg_cron'"
    return database in server.databases() and bool(server.column(query, database))


def cron_problems(move: Move) -> Iterator[str]:
    settings = move.green.facts["settings"]
    database = settings.get("cron.database_name")
    if database is None:
        return
    servers = [server for server in (move.blue, move.green) if has_cron(server, database)]

    # Until the sequences are copied, only a job on green itself takes a number from this one.
    has_own_sequence = move.green in servers and "stop_blue" not in move.begun
    query = "SELECT pg_sequence_last_value(to_regclass('cron.runid_seq'));"
    if has_own_sequence and move.green.sql(query, database):
        warn(f"pg_cron has run jobs on green. If they write, green differs from blue: {GO_BACK}")

    if settings.get("cron.launch_active_jobs") == "off":
        return
    query = "SELECT jobid FROM cron.job WHERE active"
    jobs = sorted({job for server in servers for job in server.column(query, database)})
    if numbers := ", ".join(map(str, jobs)):
        yield f"Green would run these jobs of pg_cron while it is closed: {numbers}. " + (
            PAUSE_GREEN if "cron.launch_active_jobs" in settings else PAUSE_JOBS
        )


def remind_of_cron(green: Server) -> None:
    if green.facts["settings"].get("cron.launch_active_jobs") == "off":
        warn("pg_cron runs no job until you reset cron.launch_active_jobs on green")
