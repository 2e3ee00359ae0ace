"""The error for a consumer group that a view lacks. It needs psycopg, so import it late."""

import psycopg


class UnknownGroup(psycopg.errors.UndefinedObject, LookupError):
    """It is caught like the server's own error for a missing group, as from redrive()."""
