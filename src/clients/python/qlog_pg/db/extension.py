"""Finding the extension in any schema.

Statements name the schema, because a pooler does not keep a search path.
"""

from typing import NamedTuple

FIND = """
    SELECT pg_catalog.quote_ident(nspname) || '.', extname = 'qlog_router'
    FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
    WHERE extname IN ('qlog', 'qlog_router')
    ORDER BY pg_catalog.array_position(pg_catalog.current_schemas(false), nspname), extname"""
FIND_JOBS = """
    SELECT pg_catalog.quote_ident(nspname) || '.'
    FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
    WHERE extname = 'qlog_jobs'"""

# A restore gives messages new ids. Since 1.4, qlog_jobs maps the old id of a job with steps.
HAS_PRESENT_ID = """
    SELECT 1 WHERE pg_catalog.to_regprocedure('_qlog_jobs.present_id(uuid)') IS NOT NULL"""
JOBS_MISSING = (
    "outcomes and flows need an extension; as a superuser, run: CREATE EXTENSION qlog_jobs"
)


class Extension(NamedTuple):
    """The first row of FIND. Without one, the server will say that the functions do not exist."""

    prefix: str = ""  # the quoted schema and a dot
    is_router: bool = False

    def qualify(self, sql: str) -> str:
        """Put the schema in the place of "qlog." in a statement that has parameters."""
        return sql.replace("qlog.", self.prefix.replace("%", "%%"))
