"""The thread that pops and waits."""

from __future__ import annotations

import itertools
import json
import random
import threading
from time import monotonic

import psycopg

from .dispatch import Dispatcher
from .durations import parse
from .link import Link
from .options import Settings
from .recorder import check_extension
from .reports import sqlstate, warn
from .server import Server, array, is_permanent, literal, pauses
from .task import ATTEMPT, ID, PARTITION, Lease, Policy, Row, Task

TOO_MANY_WAITERS = "53400"
POPS_MAX = 32  # in one statement
SHORT_WAIT = 0.05
SUSPECT_FROM = 3  # the attempt

# The payload stays text, so that JSON which Python refuses fails only its own message.
_POP = """SELECT json_build_array(min(queue), min(lease_id), extract(epoch FROM min(leased_until) - clock_timestamp()),
                                  json_agg(json_build_array(message_id, partition, attempt, payload::text, encode(payload_bytes, 'hex'),
                                                            headers::text, dedup_id, extract(epoch FROM pushed_at))))
          FROM {}queue_pop({}, batch => {}, max_bytes => {}, {})"""


class Fetcher:
    def __init__(
        self,
        settings: Settings,
        server: Server,
        dispatcher: Dispatcher,
        stopped: threading.Event,
        wake_keeper: threading.Event,
    ) -> None:
        self.link = Link(server)
        self.popped_at = 0.0
        self._first: str | None = None  # the queue of the suspect that the last pop has brought
        self._settings, self._server, self._dispatcher, self._stopped, self._wake_keeper = (
            settings,
            server,
            dispatcher,
            stopped,
            wake_keeper,
        )
        self._policies: dict[str, Policy] = {}
        self._policies_due = 0.0
        self._is_prepared = self._is_keyed = False
        self._idle_rounds = self._last_leases = 0

    def run(self) -> None:
        backoff = pauses()
        try:
            while not self._dispatcher.stopping:
                try:
                    self._step()
                    backoff = pauses()
                except psycopg.Error as error:
                    if is_permanent(error):
                        raise
                    self.link.close()
                    self._is_prepared = False
                    if not self._dispatcher.stopping:
                        warn("trying again: %s", error)
                        self._stopped.wait(next(backoff))
        finally:
            self._dispatcher.add({})
            self.link.close()

    def _step(self) -> None:
        if not self._is_prepared:
            self.link.text(
                f"SELECT {literal(self._settings.retry_delay)}::interval"
            )  # A wrong one should not wait for the first failure.
            if any(handler.outcomes for handler in self._settings.handlers.values()):
                check_extension(self._server)
            self._read_policies()
            self._is_prepared = True
        if (room := self._dispatcher.await_room()) is None:
            return
        popped: dict[Lease, list[Row]] = {}
        places, suspect = self._dispatcher.places(), None
        try:
            if popped := self._pop(places, *room):
                suspect = self._find_suspect(popped)
                self.link.rest()
        finally:
            if suspect is None:
                self._dispatcher.add(popped)
            else:
                self._dispatcher.add_suspect(popped, suspect)
        self._last_leases, self._first = (
            len(popped),
            None if suspect is None else suspect.lease.queue,
        )
        if not popped:
            # The server would end a wait for the messages of a full queue, and not when that queue gets a place.
            return (
                self._wait()
                if all(places.values())
                else self._dispatcher.await_places(places, SHORT_WAIT)
            )
        self._idle_rounds = 0
        if any(lease.renew_at < monotonic() + 1 for lease in popped):
            self._wake_keeper.set()
        if monotonic() > self._policies_due and not self._settings.is_worker:
            self._read_policies()  # A single new job has not waited for this.

    def _find_suspect(self, popped: dict[Lease, list[Row]]) -> Task | None:
        """Return a task for the first message that may have killed the process which held it before."""
        for lease, rows in popped.items():
            late = {
                row[ID]: row
                for row in rows
                if row[ATTEMPT] > 1
                and (row[ATTEMPT] >= SUSPECT_FROM or lease.policy.is_last(row[ATTEMPT]))
            }
            if not late or not self._server.has_messages_table:
                continue
            try:
                found = self.link.value(f"""
                    SELECT to_json(message_id) FROM {self._server.extension.prefix}qlog_messages
                    WHERE queue = {literal(lease.queue)} AND consumer_group = {literal(self._settings.group or "")}
                      AND message_id = ANY ('{{{",".join(late)}}}') AND last_error = 'lease expired' LIMIT 1""")
            except psycopg.Error as error:
                warn("could not read why messages have failed: %s", error)
                return None
            if found is not None:
                key = late[found][
                    PARTITION
                ]  # It must not overtake an earlier message of an ordered partition.
                return Task(
                    lease,
                    [
                        next(row for row in rows if row[PARTITION] == key)
                        if lease.policy.orders(key)
                        else late[found]
                    ],
                )
        return None

    def _pop(
        self, places: dict[str, int], room: int, of_one_key: int, max_bytes: int
    ) -> dict[Lease, list[Row]]:
        """Pop from the first queue that has messages. A pop has one size, so queues with different sizes need several."""
        settings, server = self._settings, self._server
        self.link.open()

        # With a batch of 1, a handler may settle its whole lease. So each free slot gets its own pop, but they share the round trip.
        # Through a router they cannot, because a pop that fails would not undo the earlier ones.
        count = (
            min(room, 2 * self._last_leases + 1, POPS_MAX)
            if settings.pop_max == 1 and not server.extension.is_router
            else 1
        )
        queues = (
            random.sample(settings.queues, len(settings.queues))
            if settings.fair
            else settings.queues
        )
        queues = sorted(
            (queue for queue in queues if places.get(queue, room)),
            key=lambda queue: queue != self._first,
        )
        for (batch, most), names in itertools.groupby(
            queues,
            lambda queue: (settings.handlers[queue].batch, min(places.get(queue, room), room)),
        ):
            arguments = (
                f"consumer_group => {literal(settings.group)}, lease => {literal(settings.lease)}"
            )
            if self._is_keyed and server.has_per_partition and not batch:
                arguments += f", per_partition => {of_one_key}"  # A key's jobs run one at a time, so many of them would only wait.
            size = min(batch or most, settings.pop_max, server.batch_max)
            if (
                not server.has_guard
                and self._dispatcher.jobs_commit
                and settings.pool_size > 1
                and not batch
                and not self._is_keyed
            ):
                size = min(
                    size, 4
                )  # Before 1.3, the commits of one lease take turns, while those of different leases share a sync.
            pop = _POP.format(server.extension.prefix, array(names), size, max_bytes, arguments)
            text = self.link.text(
                pop if count == 1 else f"SELECT json_build_array({', '.join([f'({pop})'] * count)})"
            )
            received, popped = monotonic(), {}
            self.popped_at = received
            for queue, number, seconds, rows in (
                [json.loads(text)] if count == 1 else json.loads(text)
            ):
                if not rows:
                    continue
                if received > self._policies_due and (
                    len(rows) > 1 or rows[0][ATTEMPT] > 1 or not self._dispatcher.has_free_slot()
                ):
                    self._read_policies()
                lease = Lease(
                    number,
                    queue,
                    self._policies.get(queue, Policy()),
                    rows,
                    seconds - (monotonic() - received),
                    len(text) // count,
                )
                self._is_keyed = all(lease.policy.orders(row[PARTITION]) for row in rows)
                popped[lease] = rows
            if popped:
                return popped
        return {}

    def _read_policies(self) -> None:
        """If that fails, go on with what is known. The view of a router needs all its nodes, and a pop does not."""
        server = self._server
        try:
            found = self.link.value(f"""SELECT json_object_agg(queue, options) FROM {server.extension.prefix}qlog_queues
                                        WHERE queue = ANY ({array(self._settings.queues)})""")
        except psycopg.Error as error:
            if not self._dispatcher.stopping:
                warn("could not read the options of the queues: %s", error)
            self._policies_due = monotonic() + (60 if server.extension.is_router else 1)
            return
        self._policies = {
            queue: Policy(
                bool(options.get("ordered")),
                not options.get("partition_concurrency"),
                options.get("retry_limit", 3),
                bool(options.get("numbered")),
                True,
            )
            for queue, options in (found or {}).items()
        }
        self._policies_due = monotonic() + (60 if server.extension.is_router else 1)

        # When a lease of a numbered queue ends, even messages that were never started may die.
        spares_all = not any(
            policy.numbered and policy.retry_limit >= 0 for policy in self._policies.values()
        )
        self._dispatcher.ahead_max = self._settings.ahead_max if spares_all else 0

    def _wait_length(self) -> str | None:
        """On a full server, renewals and answers need the connection of the wait. That may turn out only when a renewal is due."""
        leases = [] if self._settings.is_worker else self._dispatcher.leases()
        if not leases:
            return self._settings.wait
        seconds = (
            0 if self._server.is_full() else min(lease.renew_at for lease in leases) - monotonic()
        )
        return f"{min(max(seconds, SHORT_WAIT), 1):.3f} s"

    def _wait(self) -> None:
        settings, start, length = self._settings, monotonic(), self._wait_length()
        try:
            if self._dispatcher.may_wait():
                self.link.text(
                    f"CALL {self._server.extension.prefix}queue_wait(queues => {array(settings.queues)}, wait => {literal(length)}, "
                    f"consumer_group => {literal(settings.group)})",
                    parse(length or "") or 0,
                )
        except psycopg.Error as error:
            if sqlstate(error) != TOO_MANY_WAITERS:
                raise
            self._stopped.wait(1)

        # A wait may end at once for a message that no pop gets, as through a router with a paused queue.
        self._idle_rounds = self._idle_rounds + 1 if monotonic() < start + 0.005 else 0
        if self._idle_rounds > 10:
            self._stopped.wait(min(self._idle_rounds / 2000, 0.1))
