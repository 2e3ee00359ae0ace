"""Creating the queues whose handlers have the option `create`."""

from __future__ import annotations

from ..call.log import warn
from ..call.state import RunState
from ..db.own_statements import OwnStatements
from ..db.queue_options import DIFFERS
from ..db.sql_text import literal, unguarded

_UNAPPLIED = f"""
    SELECT to_json(string_agg(key, ', ' ORDER BY key))
    FROM {{prefix}}qlog_queues, jsonb_each_text({{options}}::jsonb),
         LATERAL (SELECT options ->> lower(key)) AS stored (kept)
    WHERE queue = {{name}} AND {DIFFERS}"""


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
            statements.text(unguarded(create))
            query = _UNAPPLIED.format(prefix=features.prefix, name=name, options=options)
            unapplied = statements.value(query)
            if unapplied:
                message = (
                    'queue "%s" exists without the declared %s; ensure_queue() sets its options'
                )
                warn(message, queue, unapplied)
    state.has_declared_queues = True
