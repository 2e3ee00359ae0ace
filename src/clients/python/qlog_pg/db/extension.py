"""Finding the extension in any schema.

Statements name the schema, because a pooler does not keep a search path.
"""

import re
from typing import NamedTuple

from ..rules.errors import blame_extension, lacks_extension, sqlstate

FIND = """
    SELECT pg_catalog.quote_ident(nspname) || '.', extname = 'qlog_router'
    FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
    WHERE extname IN ('qlog', 'qlog_router')
    ORDER BY pg_catalog.array_position(pg_catalog.current_schemas(false), nspname), extname"""
FIND_JOBS = """
    SELECT pg_catalog.quote_ident(nspname) || '.'
    FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
    WHERE extname = 'qlog_jobs'"""

# This function came with qlog_jobs 1.5, and stands for all others of that version.
HAS_JOB_RECORDS = """EXISTS (
    SELECT FROM pg_catalog.pg_extension JOIN pg_catalog.pg_proc ON pronamespace = extnamespace
    WHERE extname = 'qlog_jobs' AND proname = 'job_records'
        AND pg_catalog.oidvectortypes(proargtypes) = 'bigint, uuid')"""

# A restore gives messages new ids. Since 1.4, qlog_jobs maps the old id of a job with steps.
HAS_PRESENT_ID = """
    SELECT 1 WHERE pg_catalog.to_regprocedure('_qlog_jobs.present_id(uuid)') IS NOT NULL"""

# The first of these would move an existing qlog, so it is advised only where qlog is missing.
CREATE_QLOG = (
    "CREATE EXTENSION qlog_own_schema CASCADE (a plain CREATE EXTENSION qlog would go into public)"
)
CREATE_JOBS = "CREATE EXTENSION qlog_jobs SCHEMA qlog (or the schema that qlog is in)"
JOBS_MISSING = f"outcomes and flows need an extension; as a superuser, run: {CREATE_JOBS}"
_UNDEFINED = ("42883", "42P01", "42703", "3F000")  # a function, a table, a column, a schema
_NO_STOP = '"on_failure": "stop"'  # in the error with which qlog_jobs 1.3 refuses that value

# This type selects the form of queue_push whose argument is named "payload", which matters where
# EXECUTE is granted on single forms. In a router, that form takes text.
JSON_TYPE = "qlog.qlog_json"

# An error names that type in quotes. One that merely repeats the statement has a "," or ")" there.
_NO_JSON_TYPE = re.compile(r"\.qlog_json[^,)]")


class Extension(NamedTuple):
    """The first row of FIND. Without one, the server will say that the functions do not exist."""

    prefix: str = ""  # the quoted schema and a dot
    is_router: bool = False

    def qualify(self, sql: str) -> str:
        """Put the schema in the place of "qlog." in a statement that has parameters."""
        if self.is_router or not self.prefix:
            sql = sql.replace(JSON_TYPE, "text")
        return sql.replace("qlog.", self.prefix.replace("%", "%%"))

    def explain(self, error: BaseException, find: str = FIND) -> None:
        """If one of our statements has not found an object, put the cause before the error's text.

        The server cannot be asked for the version, because the transaction has failed.
        """
        is_unknown = sqlstate(error) in _UNDEFINED or (find == FIND_JOBS and _NO_STOP in str(error))

        # A missing queue has the same SQLSTATE as a missing type.
        is_unknown |= sqlstate(error) == "42704" and bool(_NO_JSON_TYPE.search(str(error)))

        # A router lacks some functions in every version.
        if not is_unknown or self.is_router or lacks_extension(error):
            return
        name = "qlog_jobs" if find == FIND_JOBS else "qlog"
        state, command = "missing in this database", CREATE_QLOG if name == "qlog" else CREATE_JOBS
        if self.prefix:
            state, command = "outdated, or was just dropped", f"ALTER EXTENSION {name} UPDATE"
        cause = f"the extension {name} is {state}; as a superuser, run: {command}"
        error.args = (f"{cause} ({error.args[0]})", *error.args[1:])
        blame_extension(error)
