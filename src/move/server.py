"""One of the two servers: its SQL, its host, and its stops and starts."""

import json
import os
import shlex
import subprocess
import time
from typing import Any, Optional

from .tools import (
    Failure,
    attempt,
    identifier,
    listed,
    literal,
    run,
    wait_while,
    warn,
    with_parameters,
)

Row = dict[str, Any]

FACTS_QUERY = """
    SELECT (pg_control_system()).system_identifier::text AS system,
           pg_is_in_recovery() AS is_standby, pg_read_file('postmaster.pid') AS pid_file,
           :'HOST' AS host, :'PORT' AS port, session_user AS user,
           pg_get_userbyid(10) AS first_superuser,
           (SELECT setting FROM pg_config WHERE name = 'BINDIR') AS bindir,
           (SELECT json_object_agg(name, setting) FROM pg_settings
            WHERE name ~ '^(qlog[.]|cron[.]|max_)'
               OR name IN ('data_directory', 'wal_level', 'server_version_num',
                           'shared_preload_libraries',
                           'wal_retrieve_retry_interval')
           ) AS settings"""

# With these settings, both servers print a value alike.
TEXT_SETTINGS = """
    SET datestyle = ISO; SET intervalstyle = postgres; SET timezone = UTC; SET lc_monetary = 'C';
    SET extra_float_digits = 3; SET bytea_output = hex;"""

# The exit statuses of pg_isready and of pg_ctl status.
ACCEPTS, STARTS_OR_STOPS = 0, 1
IS_RUNNING, IS_STOPPED = 0, 3

# How long a server may show no reaction after its command to start or stop has returned.
SECONDS_TO_REACT = 10


def connection_statements(limits: dict[str, int]) -> list[str]:
    return [
        f"ALTER DATABASE {identifier(name)} CONNECTION LIMIT {limit};"
        for name, limit in limits.items()
    ]


def worker_statements(handler_workers: Optional[str]) -> list[str]:
    value = "DEFAULT" if handler_workers is None else literal(handler_workers)
    return [f"ALTER SYSTEM SET qlog.max_handler_workers = {value};", "SELECT pg_reload_conf();"]


class Server:
    def __init__(self, name: str, options: dict[str, str], facts: Row) -> None:
        self.name = name
        self.options = options
        self.facts = facts  # Part of the saved state, because a stopped server cannot be asked.
        self.ssh = options.get(f"{name}-ssh")
        self.first_database = "postgres"

    def address(self, database: Optional[str] = None, **parameters: str) -> str:
        """Returns the operator's connection string or URI for a database."""
        dbname = database or self.first_database
        return with_parameters(self.options[self.name], **parameters, dbname=dbname)

    def psql(self, database: Optional[str] = None) -> list[str]:
        """Returns a command that runs its input.
        The search path is not in PGOPTIONS, where the script of postgis_topology would adopt it.
        """
        return [
            "psql",
            "-XAtqw",
            "-v",
            "ON_ERROR_STOP=1",
            "-d",
            self.address(database),
            "-c",
            "SET search_path = pg_catalog, pg_temp",
            "-f",
            "-",
        ]

    def sql(self, script: str, database: Optional[str] = None) -> str:
        result = attempt(self.psql(database), script)
        if result.returncode != 0:
            raise Failure(
                f"a statement failed on {self.name}, "
                f'in database "{database or self.first_database}":'
                + listed(result.stderr.splitlines())
            )
        if result.stderr:
            warn(f"{self.name} says:" + listed(result.stderr.splitlines()))
        return result.stdout.removesuffix("\n")

    def rows(self, query: str, database: Optional[str] = None, settings: str = "") -> list[Row]:
        script = f"{settings} SELECT coalesce(json_agg(result), '[]') FROM ({query}) AS result;"
        return list(json.loads(self.sql(script, database)))

    def column(self, query: str, database: Optional[str] = None) -> list[str]:
        return [value for row in self.rows(query, database) for value in row.values()]

    def setting(self, name: str) -> str:
        return str(self.facts["settings"][name])

    def major_version(self) -> int:
        return int(self.setting("server_version_num")) // 10000

    def tool(self, name: str) -> str:
        return os.path.join(self.facts["bindir"], name)

    def on_host(self, *command: str) -> list[str]:
        return ["ssh", "--", self.ssh, shlex.join(command)] if self.ssh else list(command)

    def connect(self) -> None:
        """Renews the facts, and makes sure that the connection and the host are those of one and
        the same server.
        """
        try:
            facts = self.rows(FACTS_QUERY)[0]
        except Failure as failure:
            # An interrupted copy of the schemas may have left green without the database postgres.
            if attempt(self.psql("template1"), FACTS_QUERY).returncode != 0:
                raise Failure(
                    str(failure),
                    f"--{self.name} must be a connection string for a superuser. "
                    "Put its password into ~/.pgpass.",
                ) from None
            self.first_database = "template1"
            facts = self.rows(FACTS_QUERY)[0]
        if facts["system"] != self.facts.get("system", facts["system"]):
            raise Failure(
                f"--{self.name} names another cluster than at the beginning of this move",
                "Correct the option, or use an empty working directory for another move.",
            )

        # The first lines have the process id, the directory and the time of the start,
        # so a copy of the server has others.
        path = facts["settings"]["data_directory"] + "/postmaster.pid"
        found = attempt(self.on_host("cat", path))
        if found.stdout.splitlines()[:3] != facts["pid_file"].splitlines()[:3]:
            raise Failure(
                f"{self.name}'s file {path} cannot be found on {self.ssh or 'this host'}"
                + listed(found.stderr.splitlines()),
                "Run qlog_move on green's host, as the user that runs PostgreSQL. "
                "Name blue's host and that user with --blue-ssh.",
            )
        self.facts.update(facts)

    def is_running(self) -> bool:
        result = attempt(
            self.on_host(self.tool("pg_ctl"), "status", "-D", self.setting("data_directory"))
        )
        if result.returncode not in (IS_RUNNING, IS_STOPPED):
            raise Failure(
                f"could not find out whether {self.name} is running:"
                + listed(result.stderr.splitlines())
            )
        return result.returncode == IS_RUNNING

    def readiness(self) -> int:
        return attempt(["pg_isready", "-d", self.address()]).returncode

    def control_data(self) -> dict[str, str]:
        text = run(
            self.on_host(
                "env",
                "LC_ALL=C",
                "TZ=UTC",
                self.tool("pg_controldata"),
                self.setting("data_directory"),
            )
        )
        return {
            key: value.strip()
            for key, _, value in (line.partition(":") for line in text.splitlines())
        }

    def run_operators_command(self, action: str) -> None:
        # A server would keep a pipe or the lock open, so this command gets neither.
        status = subprocess.call(
            self.on_host("sh", "-c", self.options[f"{self.name}-{action}"]),
            stdin=subprocess.DEVNULL,
        )
        if status != 0:
            raise Failure(f"the command of --{self.name}-{action} failed with exit status {status}")

    def start(self) -> None:
        """Starts the server unless it runs, and connects.
        An interrupted run may have left it starting or stopping.
        """
        has_tried = False
        last_sign = time.monotonic()

        def obstacle() -> Optional[str]:
            nonlocal has_tried, last_sign
            readiness = self.readiness()
            if readiness == ACCEPTS:
                return None
            if readiness == STARTS_OR_STOPS:
                last_sign = time.monotonic()
            elif not has_tried and not self.is_running():
                self.run_operators_command("start")
                has_tried, last_sign = True, time.monotonic()
            elif time.monotonic() - last_sign > SECONDS_TO_REACT:
                raise Failure(
                    f"{self.name} does not answer",
                    f"See its log, and check --{self.name} and --{self.name}-start.",
                )
            return f"waiting for {self.name} to start"

        wait_while(obstacle)
        self.connect()

        # A statement of an interrupted run may still be running.
        self.end_sessions("application_name = 'qlog_move'")

    def stop(self) -> None:
        if self.is_running():
            self.run_operators_command("stop")
        asked = time.monotonic()

        def obstacle() -> Optional[str]:
            if not self.is_running():
                return None
            is_overdue = time.monotonic() - asked > SECONDS_TO_REACT
            if is_overdue and self.readiness() == ACCEPTS:
                raise Failure(
                    f"{self.name} still runs after the command of --{self.name}-stop",
                    "Give the option again, with a command for this server.",
                )
            return f"waiting for {self.name} to stop"

        wait_while(obstacle)

    def end_sessions(self, condition: str) -> None:
        self.sql(f"""SET client_min_messages = error;
                     SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
                     WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
                       AND {condition};""")

    def databases(self) -> list[str]:
        return self.column("SELECT datname FROM pg_database WHERE datallowconn ORDER BY oid")

    def limits(self) -> Row:
        """Returns what close() changes.
        The number of handler workers is None unless ALTER SYSTEM has set it.
        """
        return self.rows("""
            SELECT (SELECT json_object_agg(datname, datconnlimit) FROM pg_database
                    WHERE datallowconn) AS connections,
                   (SELECT setting FROM pg_file_settings
                    WHERE name = 'qlog.max_handler_workers'
                      AND sourcefile LIKE '%/postgresql.auto.conf'
                    ORDER BY seqno DESC LIMIT 1) AS handler_workers""")[0]

    def set_limits(self, connections: dict[str, int], handler_workers: Optional[str]) -> None:
        existing = {name: connections[name] for name in self.databases() if name in connections}
        self.sql("\n".join(connection_statements(existing) + worker_statements(handler_workers)))

    def close(self, databases: list[str]) -> None:
        """Ends all sessions and jobs.
        Afterwards only superusers can connect, and no handler, schedule or upkeep runs.
        """
        self.set_limits(dict.fromkeys(databases, 0), "0")
        self.stop()
        self.start()
        if self.setting("qlog.max_handler_workers") != "0":
            raise Failure(
                f"ALTER SYSTEM cannot change qlog.max_handler_workers on {self.name}",
                "Remove the setting from the server's command line.",
            )
