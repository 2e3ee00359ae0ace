"""Creating a queue whose only consumer group is a given one."""

from __future__ import annotations


def create_for_group(prefix: str, queue: str, options: str, group: str, start_at: str) -> str:
    """Return a statement that has a row if it has created the queue. The arguments are SQL.

    The subscription returns false for the default group, which then stays.
    """
    return f"""
    WITH created AS (
        SELECT {prefix}queue_create({queue}, {options}, true) AS is_new
        WHERE NOT EXISTS (SELECT FROM {prefix}qlog_queues WHERE queue = {queue}))
    SELECT to_json(CASE WHEN {prefix}queue_subscribe({queue}, {group}, {start_at})
                        THEN {prefix}queue_unsubscribe({queue}, '') END)
    FROM created WHERE is_new"""
