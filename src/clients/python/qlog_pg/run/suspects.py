"""Finding a message that may have killed the process which held it before. It must run alone."""

from __future__ import annotations

import psycopg

from ..call.log import warn
from ..call.shared_backlog import Popped
from ..call.state import RunState
from ..db.own_statements import OwnStatements
from ..db.sql_text import literal, plain_array
from ..rules.backlog import Lane
from ..rules.errors import is_permanent
from ..rules.lease import ATTEMPT, ID, PARTITION, Policy, Row

SUSPECT_FROM = 3  # the attempt. So one crash does not slow a runner down.


def _may_be_suspect(attempt: int, policy: Policy) -> bool:
    """Is this retry worth a lookup? A last attempt always is, as it gets no second chance."""
    return attempt >= SUSPECT_FROM or policy.is_last(attempt)


def _first_to_run(suspect: Row, rows: list[Row], policy: Policy) -> Row:
    """A suspect must not overtake an earlier message of its partition, if that is ordered."""
    if not policy.orders(suspect[PARTITION]):
        return suspect
    return next(row for row in rows if row[PARTITION] == suspect[PARTITION])


def find_suspect(state: RunState, statements: OwnStatements, popped: Popped) -> Lane | None:
    """Return a lane for the first message of a pop whose last attempt got no answer at all."""
    features, group = state.servers.features, state.settings.group or ""

    # A router and qlog 1.0 cannot tell why an attempt has failed.
    if not features.has_messages_table:
        return None
    for lease, rows in popped.items():
        # Only late attempts are looked up, so that most pops cost no query.
        if lease.highest_attempt == 1:
            continue
        retries = [row for row in rows if row[ATTEMPT] > 1]
        candidates = {
            row[ID]: row for row in retries if _may_be_suspect(row[ATTEMPT], lease.policy)
        }
        if not candidates:
            continue

        # A job that has committed a step since then has shown that it does not kill its process.
        progressed = "false"
        if features.has_job_records:
            progressed = f"{features.jobs_prefix}job_has_progressed({lease.id}, message_id)"
        try:
            found = statements.value(f"""
                SELECT to_json(message_id) FROM {features.prefix}qlog_messages
                WHERE queue = {literal(lease.queue)} AND consumer_group = {literal(group)}
                  AND message_id = ANY ({plain_array(candidates)})
                  AND last_error = 'lease expired' AND NOT {progressed} LIMIT 1""")
        except psycopg.Error as error:
            warn("could not read why messages have failed: %s", error)
            if is_permanent(error):
                return None  # The role may not read the table, so there are never suspects.
            found = next(iter(candidates))  # A wrong suspicion costs only a little time.
        if found is not None:
            return Lane(lease, [_first_to_run(candidates[found], rows, lease.policy)])
    return None
