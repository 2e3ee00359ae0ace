"""The messages that a channel holds: popping, renewing and answering them.

A lease outlasts its connection and a restart of the server. So an outage only delays the answers.
"""

from __future__ import annotations

import contextlib
from typing import NamedTuple

from psycopg import errors

from ..db.sql_text import array_text
from ..run.suspects import SUSPECT_FROM
from .database import Database, Unavailable, log

QUEUES_MAX = 64  # of one pop or wait

_MESSAGE = "%(lease)s::bigint, %(ids)s::uuid[]"
ACK = f"SELECT qlog.queue_ack({_MESSAGE}, false)"
RELEASE = f"SELECT qlog.queue_release({_MESSAGE})"
REQUEUE = f"SELECT qlog.queue_nack({_MESSAGE}, reason => 'requeued by Celery')"
REJECT = f"SELECT qlog.queue_reject({_MESSAGE}, 'rejected by Celery')"
UNREADABLE = f"SELECT qlog.queue_reject({_MESSAGE}, 'not a message of Celery')"

# Arguments by position cost the server less. The last one is `fair`.
_POP = """SELECT queue, lease_id, message_id::text, attempt, payload::text FROM qlog.queue_pop(
    %(queues)s::text[], %(batch)s::int, NULL, NULL, NULL, %(time)s::interval,
    false, NULL, NULL, true)"""
_RENEW = """SELECT qlog.queue_renew(id, %(time)s::interval)
    FROM pg_catalog.unnest(%(leases)s::bigint[]) AS id"""
_IS_SUSPECT = f"""
    SELECT 1 FROM qlog.qlog_messages
    WHERE queue = %(queue)s AND consumer_group = '' AND message_id = %(id)s::uuid
        AND last_error = 'lease expired'
        AND (attempt >= {SUSPECT_FROM} OR attempt - 1 = (
            SELECT (options->>'retry_limit')::int FROM qlog.qlog_queues WHERE queue = %(queue)s))"""


def release_for(seconds: float) -> str:
    return f"SELECT qlog.queue_release({_MESSAGE}, interval '{seconds:f} s')"


class Delivery(NamedTuple):
    queue: str
    lease: int
    id: str
    attempt: int
    text: str

    @property
    def tag(self) -> str:
        return f"{self.lease}:{self.id}"


class Leases:
    """Another thread calls keep(). Repeating an answer does no harm, so no lock is needed."""

    def __init__(self, database: Database, seconds: float) -> None:
        self._run = database.run
        self._time = f"{seconds:f} s"
        self.held: dict[str, Delivery] = {}  # by tag, until the server has the answer
        self._unsent: dict[str, str] = {}  # the answers that have met an outage, by tag

    def pop(self, queues: list[str], batch: int) -> list[Delivery]:
        for first in range(0, len(queues), QUEUES_MAX):
            names = array_text(queues[first:][:QUEUES_MAX])
            if rows := self._run(_POP, queues=names, batch=batch, time=self._time):
                popped = [Delivery(*row) for row in rows]
                self.held.update({each.tag: each for each in popped})
                return popped
        return []

    def is_suspect(self, delivery: Delivery) -> bool:
        """May this message have killed the workers that held it? The rule is the runner's."""
        if delivery.attempt == 1:
            return False
        try:
            return bool(self._run(_IS_SUSPECT, queue=delivery.queue, id=delivery.id))
        except Unavailable:
            return True  # A wrong suspicion costs only a little time.
        except errors.InsufficientPrivilege:
            return delivery.attempt >= SUSPECT_FROM  # The role may not read why it has failed.

    def answer(self, tag: str, sql: str) -> None:
        """Send one of the answers above, or leave it for later. A message's first answer counts."""
        is_outage = bool(self._unsent)
        if not is_outage:
            with contextlib.suppress(Unavailable):
                return self._send(tag, sql)
        self._unsent.setdefault(tag, sql)

    def _send(self, tag: str, sql: str) -> None:
        if delivery := self.held.get(tag):
            ((count,),) = self._run(sql, lease=delivery.lease, ids=array_text([delivery.id]))
            if self.held.pop(tag, None) and count == 0 and sql == ACK:
                log.warning("a task of %s has lost its lease, and may run again", delivery.queue)

    def send_unsent(self) -> None:
        for tag, sql in self._unsent.copy().items():
            self._send(tag, sql)
            self._unsent.pop(tag, None)

    def keep(self) -> None:
        if leases := {str(each.lease) for each in self.held.copy().values()}:
            self._run(_RENEW, leases=array_text(leases), time=self._time)
        self.send_unsent()

    def release_all(self) -> None:
        """In an outage, the leases are left to expire."""
        with contextlib.suppress(Unavailable):
            self.send_unsent()
            for tag in self.held.copy():
                self._send(tag, RELEASE)
