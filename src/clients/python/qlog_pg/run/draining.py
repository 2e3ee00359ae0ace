"""The thread of drain(), which makes all messages due and waits until the queues are empty."""

from __future__ import annotations

import psycopg

from ..call.recording import Recorder
from ..call.state import RunState
from ..db.own_statements import OwnStatements
from ..db.sql_text import literal, plain_array, text_array
from ..rules.errors import is_permanent

POLL = 0.02  # seconds

# The keys whose later jobs cannot run, because of a delayed one that meets the condition. As in
# Policy.orders(), the options of the queue say which partitions are in order.
_HELD_UP_KEYS = """
    SELECT queue, partition FROM {prefix}qlog_messages JOIN {prefix}qlog_queues USING (queue)
    WHERE queue = ANY ({queues}) AND consumer_group = {group} AND state = 'delayed' AND {condition}
      AND CASE WHEN partition = '' THEN options ->> 'ordered' = 'true'
               ELSE coalesce(options ->> 'partition_concurrency', '0') = '0' END"""

# A delayed push has no position yet, and can only be changed for all groups at once. A job that
# waits for an event without a timeout is left alone, and so are the jobs behind it in its key.
_HASTEN_AND_LOOK = """
    UPDATE {table} SET visible_at = now()
    WHERE queue = ANY ({queues}) AND (consumer_group = {group} OR position IS NULL)
      AND state IN ('delayed', 'retrying') AND visible_at > now()
      AND message_id <> ALL ({waiting});
    SELECT to_json(EXISTS (
        SELECT FROM {table}
        WHERE queue = ANY ({queues}) AND consumer_group = {group} AND state <> 'dead'
          AND (state <> 'delayed' OR message_id <> ALL ({waiting}))
          AND (state <> 'ready' OR (queue, partition) NOT IN ({held_up_keys}))))"""

# A message that is put off after a conflict is delayed too, but for a second at most. A leased one
# may be on its way from our pop to the backlog. A ready one is not due while the job before it
# in its key sleeps or waits.
_LOOK = """
    SELECT to_json(EXISTS (
        SELECT FROM {prefix}qlog_messages
        WHERE queue = ANY (ARRAY(
                SELECT queue FROM {prefix}qlog_queues
                WHERE queue = ANY ({queues}) AND coalesce(paused, 'push') = 'push'))
            AND coalesce(consumer_group, {group}) = {group}
            AND state <> 'dead'
            AND (state <> 'delayed' OR visible_at <= now() + '1 s')
            AND (state <> 'ready' OR (queue, partition) NOT IN ({held_up_keys}))))"""


class Drainer:
    def __init__(self, state: RunState, recorder: Recorder) -> None:
        self._state = state
        self._recorder = recorder
        self._statements = OwnStatements(state.servers)

    def run(self) -> None:
        """Return when the queues are empty, or the run stops."""
        try:
            while not self._state.stopped.wait(POLL):
                try:
                    if self._is_all_done():
                        return
                except psycopg.Error as error:
                    # Other errors may go away, and the thread that pops logs a lost server already.
                    if is_permanent(error):
                        raise
        finally:
            self._statements.close()

    def _is_all_done(self) -> bool:
        """Make waiting messages due, and return whether no job is left, here or on the server."""
        self._statements.open()
        if not self._state.servers.features.has_messages_table:
            raise RuntimeError(
                "drain() needs the table qlog_messages, which a router and qlog 1.0 lack"
            )
        backlog = self._state.backlog
        last_end = backlog.last_call_ended_at
        was_idle = not backlog.leases()

        # A finished flow may still have to push its follow-up job, which job_upkeep() does.
        self._recorder.upkeep(self._statements)
        skips_waits = self._state.mode.skips_waits_in_drain
        has_messages = self._hasten_and_look() if skips_waits else self._look()

        # If a job commits during the scan, the scan may see its ack but miss the jobs that it has
        # pushed. So an empty result counts only if no job ran meanwhile.
        stayed_idle = was_idle and not backlog.leases() and backlog.last_call_ended_at == last_end
        return stayed_idle and not has_messages

    def _held_up_keys(self, condition: str) -> str:
        settings = self._state.settings
        return _HELD_UP_KEYS.format(
            prefix=self._state.servers.features.prefix,
            queues=text_array(settings.queues),
            group=literal(settings.group or ""),
            condition=condition,
        )

    def _look(self) -> bool:
        """Return whether a queue that is not paused has a due, leased or retrying message."""
        settings = self._state.settings
        sql = _LOOK.format(
            held_up_keys=self._held_up_keys("visible_at > now() + '1 s'"),
            prefix=self._state.servers.features.prefix,
            queues=text_array(settings.queues),
            group=literal(settings.group or ""),
        )
        return bool(self._statements.value(sql))

    def _hasten_and_look(self) -> bool:
        """Make delayed messages and retries due, and return whether any message is unfinished."""
        settings = self._state.settings
        features = self._state.servers.features
        waiting = plain_array(list(self._state.waiting_for_ever))
        sql = _HASTEN_AND_LOOK.format(
            held_up_keys=self._held_up_keys(f"message_id = ANY ({waiting})"),
            waiting=waiting,
            table=f"{features.prefix}qlog_messages",
            queues=text_array(settings.queues),
            group=literal(settings.group or ""),
        )

        # unguarded() lets the UPDATE commit without an ack, even under qlog.require_ack.
        return bool(self._statements.value(features.unguarded(sql)))
