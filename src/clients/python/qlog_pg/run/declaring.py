"""Creating the queues whose handlers have the option `create`."""

from __future__ import annotations

from ..db.own_statements import OwnStatements
from ..db.sql_text import literal
from .log import warn
from .state import RunState

# The server shows a value in its own form, as "120 s" for "2 min", so that form tells the type.
# An option that is not set counts as another value, except for the three that "none" unsets.
_UNAPPLIED = """
    SELECT to_json(string_agg(key, ', ' ORDER BY key))
    FROM {prefix}qlog_queues, jsonb_each_text({options}::jsonb),
         LATERAL (SELECT options ->> lower(key)) AS stored (kept)
    WHERE queue = {name} AND CASE
        WHEN lower(value) IN ('none', 'off', 'unset') THEN coalesce(
            kept IN ('none', '0', '0 s', 'false'),
            key IN ('retention', 'retention_bytes', 'max_bytes'))
        WHEN kept IN ('true', 'false') THEN value::boolean = kept::boolean
        WHEN kept ~ '^[0-9]+ ' THEN value::interval = kept::interval
        WHEN kept ~ '^-?[0-9]+$' THEN pg_size_bytes(value) = kept::bigint
        ELSE lower(value) = kept END IS NOT TRUE"""


def create_missing_queues(state: RunState, statements: OwnStatements) -> None:
    """Do so once in a run. A queue that exists is not changed, and needs no right to create."""
    if state.has_declared_queues:
        return
    statements.open()
    features = state.servers.features
    for queue, handler in state.settings.handlers.items():
        if handler.create is not None:
            # With if_not_exists, another runner may create the queue at the same moment.
            name, options = literal(queue), literal(handler.create)
            create = f"""
                SELECT {features.prefix}queue_create({name}, {options}, if_not_exists => true)
                WHERE NOT EXISTS (SELECT FROM {features.prefix}qlog_queues WHERE queue = {name})"""
            statements.text(features.unguarded(create))
            query = _UNAPPLIED.format(prefix=features.prefix, name=name, options=options)
            unapplied = statements.value(query)
            if unapplied:
                message = (
                    'queue "%s" exists without the declared %s; ensure_queue() sets its options'
                )
                warn(message, queue, unapplied)
    state.has_declared_queues = True
