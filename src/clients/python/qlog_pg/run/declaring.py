"""Creating the queues whose handlers have the option `create`."""

from __future__ import annotations

from ..db.own_statements import OwnStatements
from ..db.sql_text import literal
from .state import RunState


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
    state.has_declared_queues = True
