"""The pop that a worker sends while a guest runs. See doc/internals/runner.md.

The guest may kill the process at any moment, and a last attempt that is leased then would die. So
the statement itself gives back a lease that has one, and needs no client for that.
"""

from __future__ import annotations

import math
from typing import NamedTuple

# In a FROM, this has the rows of a call of queue_pop, even if they are back. `limits` is JSON with
# HandBack.retry_limits. The last condition only runs the releases.
WITH_HAND_BACK = """(
    WITH popped AS MATERIALIZED (SELECT * FROM {call}),
      released AS MATERIALIZED (
        SELECT {prefix}queue_release(lease_id, pg_catalog.array_agg(message_id), {delay}::interval)
          + {prefix}queue_release(lease_id)
        FROM popped WHERE attempt > ({limits}::jsonb ->> queue)::int GROUP BY lease_id)
    SELECT * FROM popped WHERE (SELECT count(*) FROM released) >= 0) AS popped"""

# This keeps the last attempts out of the next pops, once they are back. Another worker may have
# taken or delayed them since.
PUT_OFF = """
    UPDATE {prefix}qlog_messages SET visible_at = now() + {delay}::interval
    WHERE {of_group} AND message_id = ANY (ARRAY(
      SELECT message_id FROM {prefix}qlog_messages
      WHERE {of_group} AND message_id = ANY ({ids}::uuid[])
        AND state IN ('ready', 'retrying') AND visible_at < now() + {delay}::interval
      FOR UPDATE SKIP LOCKED))"""


class HandBack(NamedTuple):
    """The values for WITH_HAND_BACK."""

    retry_limits: dict[str, int]  # by queue, for those that have one

    # That of the last attempts. It makes them `delayed`, so there is one only if PUT_OFF fails.
    delay: str | None

    def is_last(self, queue: str, attempt: int) -> bool:
        """Has the statement given back the lease of this message, because of it?"""
        return attempt > self.retry_limits.get(queue, math.inf)
