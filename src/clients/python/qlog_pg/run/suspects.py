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
from ..rules.lease import ATTEMPT, ID, PARTITION, Lease, Policy, Row

SUSPECT_FROM = 3  # the attempt. So one crash does not slow a runner down.


def _may_be_suspect(attempt: int, policy: Policy) -> bool:
    """Is this retry worth a lookup? A last attempt always is, as it gets no second chance."""
    return attempt >= SUSPECT_FROM or policy.is_last(attempt)


def _first_to_run(suspect: Row, rows: list[Row], policy: Policy) -> Row:
    """A suspect must not overtake an earlier message of its partition, if that is ordered."""
    if not policy.orders(suspect[PARTITION]):
        return suspect
    return next(row for row in rows if row[PARTITION] == suspect[PARTITION])


class Suspects:
    """Asks the server whether a popped message's last attempt ended with an expired lease."""

    def __init__(self, state: RunState, statements: OwnStatements) -> None:
        self._servers = state.servers
        self._group = state.settings.group or ""
        self._statements = statements

    def find(self, popped: Popped) -> Lane | None:
        """Return a lane for the first suspect among the messages of a pop, if there is one."""
        # A router and qlog 1.0 cannot tell why an attempt has failed.
        if not self._servers.features.has_messages_table:
            return None
        for lease, rows in popped.items():
            # Only late attempts are looked up, so that most pops cost no query.
            retries = [row for row in rows if row[ATTEMPT] > 1]
            candidates = {
                row[ID]: row for row in retries if _may_be_suspect(row[ATTEMPT], lease.policy)
            }
            if not candidates:
                continue
            try:
                found = self._ask_whose_lease_expired(lease, list(candidates))
            except psycopg.Error as error:
                warn("could not read why messages have failed: %s", error)
                if is_permanent(error):
                    return None  # The role may not read the table, so there are never suspects.
                found = next(iter(candidates))  # A wrong suspicion costs only a little time.
            if found is not None:
                return Lane(lease, [_first_to_run(candidates[found], rows, lease.policy)])
        return None

    def _ask_whose_lease_expired(self, lease: Lease, ids: list[str]) -> str | None:
        """Return one of the ids whose last attempt got no answer at all."""
        found: str | None = self._statements.value(f"""
            SELECT to_json(message_id) FROM {self._servers.features.prefix}qlog_messages
            WHERE queue = {literal(lease.queue)} AND consumer_group = {literal(self._group)}
              AND message_id = ANY ({plain_array(ids)}) AND last_error = 'lease expired' LIMIT 1""")
        return found
