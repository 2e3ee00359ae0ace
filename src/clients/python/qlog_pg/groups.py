"""Looking up and declaring one consumer group, for the functions of steering.py."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from .db.creation import create_for_group
from .db.queue_options import DIFFERS
from .orm.caller import Values, fetch_async, fetch_truth
from .rules.errors import sqlstate
from .rules.settings import QueueOption, encode_queue_options

_GROUP_OPTIONS = ("retry_limit", "rate_limit", "rate_period", "concurrency_limit")
_NO_GROUP_OR_PRIVILEGE = ("42704", "42501")

_QUEUE = "CAST(%(queue)s AS text)"
_GROUP = "CAST(%(group)s AS text)"
_START = "CAST(%(start_at)s AS text)"

# Both views show only what is committed. A missing queue has no row.
_GROUPS = f"""
    SELECT CAST(to_json(ARRAY(
        SELECT DISTINCT consumer_group FROM qlog.qlog_stat_consumer_groups
        WHERE queue = {_QUEUE} ORDER BY 1)) AS text)
    FROM qlog.qlog_stat_queues WHERE queue = {_QUEUE}"""
_MAY_CHANGE = f"""
    SELECT CAST(qlog.has_queue_privilege({_QUEUE}, 'pop')
                OR qlog.has_queue_privilege({_QUEUE}, 'manage') AS text)"""
_IS_UNSEEN = f"""NOT EXISTS (
    SELECT FROM qlog.qlog_stat_consumer_groups
    WHERE queue = {_QUEUE} AND consumer_group = {_GROUP})"""

# Each of the next three statements has a row if the group is there afterwards.

_OF_QUEUE = "jsonb_strip_nulls(CAST(CAST(%(of_queue)s AS text) AS jsonb))"
_CREATE = create_for_group("qlog.", _QUEUE, _OF_QUEUE, _GROUP, f"coalesce({_START}, 'oldest')")

# A manager always asks the server, because its transaction may have dropped the group.
_SUBSCRIBE = f"""
    SELECT CASE WHEN qlog.has_queue_privilege({_QUEUE}, 'manage') OR {_IS_UNSEEN}
                THEN qlog.queue_subscribe({_QUEUE}, {_GROUP}, {_START}) END"""

# A redrive of no ids changes nothing. It fails unless this transaction has subscribed the group.
_REQUIRE = f"""
    SELECT CASE WHEN {_IS_UNSEEN} THEN qlog.queue_redrive(
        {_QUEUE}, {_GROUP}, message_ids => CAST('{{}}' AS uuid[]), only_group => true) END"""

# Only an option that changes is set, as that needs the privilege manage.
_SET_OPTIONS = f"""
    SELECT count(CAST(
        CASE WHEN value IS NULL THEN qlog.queue_reset(name, key, consumer_group => {_GROUP})
             ELSE qlog.queue_set(name, key, value, consumer_group => {_GROUP}) END AS text))
    FROM jsonb_each_text(CAST(CAST(%(options)s AS text) AS jsonb)),
         (SELECT group_options FROM qlog.qlog_queues
          WHERE queue = {_QUEUE} LIMIT 1) AS found (of_groups),
         LATERAL (SELECT of_groups -> {_GROUP} ->> lower(key)) AS stored (kept)
    WHERE {DIFFERS}"""


async def groups_of(db: Any, queue: str) -> list[str] | None:
    """Return the committed groups of a queue, or None if the role sees no such queue."""
    rows = await fetch_async(db, _GROUPS, {"queue": queue})
    return json.loads(rows[0][0]) if rows else None


def lookup_error(queue: str, group: str | None, groups: list[str] | None) -> LookupError:
    """Return the error for a group that is not among the result of groups_of()."""
    if groups is None:
        return LookupError(f"the queue {queue!r} does not exist, or the role may not see it")
    advice = f"pass one of {groups} as group" if groups else "it has no group at all"
    return _unknown_group(f"{_lacks(queue, group or '')}; {advice}")


async def check_changeable(db: Any, queue: str, group: str) -> None:
    """Raise if a change of qlog_messages has found no row for another reason than the job's end."""
    groups = await groups_of(db, queue)
    if groups is None or str(group) not in groups:
        raise lookup_error(queue, group, groups)

    # A role that may only push sees no ids there.
    if not await fetch_truth(db, _MAY_CHANGE, {"queue": queue}):
        raise PermissionError(
            f"changing a job for one group needs the privilege pop or manage on queue {queue!r}"
        )


async def ensure_group(
    db: Any,
    queue: str,
    group: str,
    start_at: str | datetime | None,
    of_queue: Mapping[str, QueueOption],
    options: Mapping[str, QueueOption],
) -> bool:
    """Give a queue this group with these options. Return whether the queue was created.

    Only a new queue gets the options of_queue, because a change would reach the other groups.
    """
    _check_options(options)
    values = {
        "queue": queue,
        "group": group,
        "start_at": _start_text(start_at),
        "of_queue": encode_queue_options(of_queue),
        "options": encode_queue_options(options),
    }

    async def declare(statement: str) -> bool:
        # One statement does it all, so that a bad option changes nothing even in autocommit mode.
        return bool(await fetch_async(db, _followed_by_options(statement, options), values))

    if await declare(_CREATE):
        return True
    if start_at is None:
        await _require_group(db, values)
        if options:
            await declare("SELECT")
    else:
        await declare(_SUBSCRIBE)
    return False


def _followed_by_options(statement: str, options: Mapping[str, QueueOption]) -> str:
    """If the statement has a row, set the options after it. The use of `name` fixes that order."""
    return f"""
        WITH declared AS MATERIALIZED (SELECT {_QUEUE} AS name, done.* FROM ({statement}) AS done)
        SELECT ({_SET_OPTIONS if options else "SELECT 0"}) FROM declared"""


async def _require_group(db: Any, values: Values) -> None:
    try:
        await fetch_async(db, _REQUIRE, values)
    except Exception as error:
        if sqlstate(error) not in _NO_GROUP_OR_PRIVILEGE:
            raise
        raise _unknown_group(
            f"{_lacks(values['queue'], values['group'])}; to add it, pass start_at='oldest' for "
            "all messages that the queue still keeps, or start_at='new' for only the later ones"
        ) from error


def _unknown_group(text: str) -> LookupError:
    try:
        from .db.unknown_group import UnknownGroup
    except ImportError:  # An application with another driver may lack the libpq that psycopg needs.
        return LookupError(text)
    return UnknownGroup(text)


def _lacks(queue: str, group: str) -> str:
    name = f"consumer group {group!r}" if group else "default consumer group"
    return f"the queue {queue!r} has no {name}"


def _check_options(options: Mapping[str, QueueOption]) -> None:
    others = [name for name in options if name.lower() not in _GROUP_OPTIONS]
    if others:
        raise TypeError(
            f"a consumer group cannot have {', '.join(others)}, only {', '.join(_GROUP_OPTIONS)}; "
            "set the options of the whole queue in a call without group, "
            "or give the group's runner a retry_delay"
        )


def _start_text(start_at: str | datetime | None) -> str | None:
    if start_at is None or isinstance(start_at, str):
        return start_at
    if isinstance(start_at, datetime) and start_at.utcoffset() is not None:
        return start_at.isoformat()
    raise ValueError(
        f"start_at must be 'oldest', 'new' or a datetime with a time zone, not {start_at!r}"
    )
