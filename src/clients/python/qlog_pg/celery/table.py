"""The table of bindings: creating it, and deciding whether it is safe to use.

Its owner chooses where messages go, and its triggers run as the role that writes to it. Any role
with CREATE on the database could have made it, so only some owners are trusted.
"""

from __future__ import annotations

import contextlib
import sys
from typing import Any, Callable, NamedTuple

from psycopg import errors

from ..db.sql_text import array_text
from .database import IS_SUPERUSER, Database
from .transaction import Transaction

_NO_PRIVILEGE = (
    "They need CREATE on the database, and the same role in all processes, "
    "which owns the schema qlog_celery."
)

# The owner of the schema counts too, because it can replace the table. A function whose arguments
# have other types than it declares names its schema, or a namesake in public would win.
_ACCESS = """
    SELECT current_user::text, current_database()::text, c.oid IS NOT NULL,
        pg_catalog.has_database_privilege(current_database(), 'CREATE')
            AND has_schema_privilege(n.oid, 'CREATE') IS NOT FALSE,
        has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'INSERT')
            AND has_table_privilege(c.oid, 'SELECT'),
        (SELECT min(pg_get_userbyid(who)::text) FROM (VALUES (nspowner), (relowner)) AS owners (who)
            WHERE NOT ({is_trusted}) AND who NOT IN (
                SELECT min(owner::oid) FROM qlog.qlog_queues WHERE queue = ANY (%(queues)s::text[])
                HAVING pg_catalog.count(DISTINCT owner::oid) = 1)),
        {outranks_owner}
    FROM (SELECT) AS one_row
        LEFT JOIN pg_namespace n ON nspname = 'qlog_celery'
        LEFT JOIN pg_class c ON relnamespace = n.oid AND relname = 'binding'"""

# pg_has_role() would not do here, as it takes a superuser for a member of every role.
_ACCESS_BY_CATALOGS = _ACCESS.format(
    is_trusted="""who IN (
        WITH RECURSIVE mine AS (
            SELECT oid FROM pg_roles WHERE rolname = current_user
            UNION SELECT roleid FROM pg_auth_members JOIN mine ON member = mine.oid)
        SELECT oid FROM mine
        UNION SELECT oid FROM pg_roles WHERE rolsuper OR rolname = 'pg_database_owner'
        UNION SELECT datdba FROM pg_database WHERE datname = current_database())""",
    outranks_owner="""(SELECT rolsuper FROM pg_roles WHERE rolname = session_user) AND EXISTS (
        SELECT FROM pg_roles WHERE oid IN (nspowner, relowner) AND NOT rolsuper)""",
)

# A shared server may hide those catalogs, but not from a superuser. So pg_has_role() will do.
_SEES_CATALOGS = """
    SELECT has_table_privilege('pg_catalog.pg_roles', 'SELECT')
        AND has_table_privilege('pg_catalog.pg_auth_members', 'SELECT')
        AND has_table_privilege('pg_catalog.pg_database', 'SELECT')"""
_ACCESS_BY_FUNCTIONS = _ACCESS.format(
    is_trusted="""pg_catalog.pg_has_role(who, 'MEMBER')
        OR pg_catalog.pg_has_role(who, 'pg_database_owner', 'MEMBER')""",
    outranks_owner=f"session_user <> current_user AND {IS_SUPERUSER}",
)
_CALLER = "SELECT session_user::text, current_user::text, current_database()::text"
_CREATE = """
    CREATE SCHEMA IF NOT EXISTS qlog_celery;
    CREATE TABLE qlog_celery.binding (
        exchange text, queue text, pattern text, expires_at timestamptz,
        PRIMARY KEY (exchange, queue, pattern))"""

# This begins a superuser's transaction on another role's table. SET ROLE would be no protection,
# because a trigger can undo it. So the login counts, whatever role a setting has given it.
# The locks keep the schema and the table as they were checked.
_REFUSE_CODE = """
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    SET LOCAL search_path = pg_catalog;
    DO $$ DECLARE locked oid; assumed text := current_setting('role'); BEGIN
        SET LOCAL ROLE NONE;
        SELECT oid INTO locked FROM pg_namespace WHERE nspname = 'qlog_celery' FOR SHARE;
        LOCK TABLE ONLY qlog_celery.binding IN SHARE UPDATE EXCLUSIVE MODE;
        PERFORM set_config('role', assumed, true);
        PERFORM FROM pg_class c
        WHERE relnamespace = locked AND relname = 'binding' AND relkind = 'r' AND relchecks = 0
            AND '{text, text, text, timestamptz}'::regtype[] = ARRAY(
                SELECT atttypid::regtype FROM pg_attribute
                WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum)
            AND NOT row_security_active(c.oid)
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid)
            AND NOT EXISTS (SELECT FROM pg_rewrite WHERE ev_class = c.oid)
            AND NOT EXISTS (SELECT FROM pg_attrdef WHERE adrelid = c.oid)
            AND NOT EXISTS (SELECT FROM pg_statistic_ext WHERE stxrelid = c.oid)
            AND NOT EXISTS (SELECT FROM pg_inherits WHERE c.oid IN (inhrelid, inhparent))
            AND NOT EXISTS (SELECT FROM pg_index
                WHERE indrelid = c.oid AND (indexprs IS NOT NULL OR indpred IS NOT NULL));
        IF NOT FOUND THEN
            RAISE invalid_table_definition USING
                MESSAGE = 'qlog_celery.binding could run code of its owner as a superuser',
                HINT = 'Connect as its owner, or remove what was added to it, such as a trigger.';
        END IF;
    END $$"""


def _configured_queues() -> set[str]:
    """A sender of commands declares no queue for tasks, but its settings name them."""
    state = sys.modules.get("celery._state")
    names: set[str] = set()

    # current_app would be wrong in another thread. Reading `amqp` or `queues` for the first time
    # would fix settings that the application may not have made yet.
    for app in list(state._get_active_apps()) if state else ():
        if amqp := vars(app).get("amqp"):
            names.update(vars(amqp).get("queues") or amqp.Queues(app.conf.task_queues))
    return names


class Access(NamedTuple):
    role: str
    database: str
    exists: bool
    may_create: bool
    has_privileges: bool | None
    stranger: str | None  # an owner of the table or its schema who is not trusted
    outranks_owner: bool  # The login is a superuser, and an owner is not.

    @property
    def is_usable(self) -> bool:
        return bool(self.has_privileges) and self.stranger is None

    @property
    def is_refused(self) -> bool:
        """A table that is only missing, as before a worker's first start, is not refused."""
        if self.exists:
            return not self.is_usable
        return self.stranger is not None or not self.may_create

    def advice(self) -> str:
        role = '"' + self.role.replace('"', '""') + '"'
        take_over = (
            f"ALTER SCHEMA qlog_celery OWNER TO {role}; "
            f"ALTER TABLE IF EXISTS qlog_celery.binding OWNER TO {role}"
        )
        if self.stranger is not None:
            return (
                f'qlog_celery.binding is not used, because the role "{self.stranger}" owns it or '
                "its schema. If that is the application's role, connect as it or as a member of "
                "it. Otherwise check the table's rows, triggers and grants. "
                f"To give it to this role, run as a superuser: {take_over}"
            )
        if self.exists and not self.has_privileges:
            return f"{_NO_PRIVILEGE} To make it this role, run as a superuser: {take_over}"
        return _NO_PRIVILEGE


class Table:
    access: Access  # as is_usable() has last seen it

    def __init__(self, database: Database) -> None:
        self._database = database
        self._is_usable = False
        self._usable_by: dict[tuple[str, ...], Access] = {}  # by the row of _CALLER
        self.task_queues: set[str] = set()  # which were declared

    def look(self, run: Callable[..., list[Any]]) -> Access:
        queues = self.task_queues | _configured_queues()
        ((sees_catalogs,),) = run(_SEES_CATALOGS)
        sql = _ACCESS_BY_CATALOGS if sees_catalogs else _ACCESS_BY_FUNCTIONS
        return Access(*run(sql, queues=array_text(queues))[0])

    def look_in(self, transaction: Transaction) -> Access | None:
        """Return None if the caller cannot tell. A look costs several sends, so a yes is kept."""
        caller = tuple(transaction.run(_CALLER)[0])
        if caller in self._usable_by:
            return self._usable_by[caller]
        if not transaction.may_list_queues():
            return None
        access = self.look(transaction.run)
        if access.is_usable:
            self._usable_by[caller] = access
        return access

    def is_usable(self, create: bool = False) -> bool:
        if not self._is_usable:
            access = self.look(self._database.run)
            if create and not access.exists and not access.is_refused:
                # Another process may be faster.
                with contextlib.suppress(errors.UniqueViolation, errors.ProgrammingError):
                    self._database.run(_CREATE)
                access = self.look(self._database.run)
            self.access, self._is_usable = access, access.is_usable
        return self._is_usable

    def run(self, sql: str, **values: object) -> list[Any]:
        """Run a statement that names the table, once that is usable."""
        guard = _REFUSE_CODE if self.access.outranks_owner else None
        return self._database.run_after(guard, sql, values)
