"""Creating the queues whose handlers have the option `create`, and the runner's group in them."""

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

# For any other role, the first pop finds the group, or says what is missing. This is a statement
# of its own, because PostgreSQL checks the right to execute a function that it will not call.
_MAY_SUBSCRIBE = "SELECT to_json({prefix}has_queue_privilege({name}, 'manage'))"
_SUBSCRIBE = "SELECT to_json({prefix}queue_subscribe({name}, {group}, 'oldest'))"


def create_missing_queues(state: RunState, statements: OwnStatements) -> None:
    """Do so once in a run. A queue that exists keeps its options, and needs no right to create."""
    if state.has_declared_queues:
        return
    statements.open()
    features = state.servers.features
    for queue, handler in state.settings.handlers.items():
        if handler.create is not None:
            # With if_not_exists, another runner may create the queue at the same moment.
            name, options = literal(queue), literal(handler.create)
            create = f"""
                SELECT to_json(
                    {features.prefix}queue_create({name}, {options}, if_not_exists => true))
                WHERE NOT EXISTS (SELECT FROM {features.prefix}qlog_queues WHERE queue = {name})"""
            is_new = statements.value(unguarded(create))
            if _subscribe(state, statements, queue) and not is_new:
                message = 'added the consumer group "%s" to queue "%s", from its oldest message on'
                warn(message, state.settings.group, queue)
            query = _UNAPPLIED.format(prefix=features.prefix, name=name, options=options)
            unapplied = statements.value(query)
            if unapplied:
                message = (
                    'queue "%s" exists without the declared %s; ensure_queue() sets its options'
                )
                warn(message, queue, unapplied)
    state.has_declared_queues = True


def _subscribe(state: RunState, statements: OwnStatements, queue: str) -> bool:
    """Subscribe the runner's named group if it is missing, and return whether it was.

    Each queue begins with the default group. If that is gone, it was dropped on purpose, and a
    runner that has forgotten its group must not run all kept messages again.
    """
    group, prefix = state.settings.group, state.servers.features.prefix
    if not group or not statements.value(_MAY_SUBSCRIBE.format(prefix=prefix, name=literal(queue))):
        return False
    subscribe = _SUBSCRIBE.format(prefix=prefix, name=literal(queue), group=literal(group))
    return bool(statements.value(unguarded(subscribe)))
