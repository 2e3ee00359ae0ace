"""Creating the queues whose handlers have the option `create`, and the runner's group in them."""

from __future__ import annotations

from ..call.log import warn
from ..call.state import RunState
from ..db.creation import create_for_group
from ..db.own_statements import OwnStatements
from ..db.queue_options import DIFFERS
from ..db.sql_text import literal, unguarded

_UNAPPLIED = f"""
    SELECT to_json(string_agg(key, ', ' ORDER BY key))
    FROM {{prefix}}qlog_queues, jsonb_each_text({{options}}::jsonb),
         LATERAL (SELECT options ->> lower(key)) AS stored (kept)
    WHERE queue = {{name}} AND {DIFFERS}"""

# The next two are statements of their own, because PostgreSQL checks the right to execute a
# function that it will not call.
_EXISTS = "SELECT to_json(true) FROM {prefix}qlog_queues WHERE queue = {name}"

# For any other role, the first pop finds the group, or says what is missing.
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
            name, options = literal(queue), literal(handler.create)
            is_new = _create(state, statements, name, options)
            if not is_new and _subscribe(state, statements, queue):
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


def _create(state: RunState, statements: OwnStatements, name: str, options: str) -> bool:
    """Create a missing queue with the runner's group as its only one, and return whether it was.

    Another runner may create it at the same moment. The arguments are SQL.
    """
    group, prefix = state.settings.group, state.servers.features.prefix
    if statements.value(_EXISTS.format(prefix=prefix, name=name)):
        return False
    if group:
        create = create_for_group(prefix, name, f"{options}::jsonb", literal(group), "'oldest'")
    else:
        create = f"SELECT to_json({prefix}queue_create({name}, {options}, if_not_exists => true))"
    return bool(statements.value(unguarded(create)))


def _subscribe(state: RunState, statements: OwnStatements, queue: str) -> bool:
    """Subscribe the runner's named group if it is missing, and return whether it was.

    If a queue lacks the default group, that is on purpose, and a runner that has forgotten its
    group must not run all kept messages again.
    """
    group, prefix = state.settings.group, state.servers.features.prefix
    if not group or not statements.value(_MAY_SUBSCRIBE.format(prefix=prefix, name=literal(queue))):
        return False
    subscribe = _SUBSCRIBE.format(prefix=prefix, name=literal(queue), group=literal(group))
    return bool(statements.value(unguarded(subscribe)))
