"""The thread that, in an application's test, makes all messages due and waits until the queues are empty."""

from __future__ import annotations

import threading

import psycopg

from .dispatch import Dispatcher
from .link import Link
from .options import Settings
from .recorder import Recorder
from .server import Server, array, is_permanent, literal

POLL = 0.02


class Drainer:
    def __init__(
        self,
        settings: Settings,
        server: Server,
        dispatcher: Dispatcher,
        recorder: Recorder,
        stopped: threading.Event,
    ) -> None:
        self._link, self._recorder = Link(server), recorder
        self._settings, self._server, self._dispatcher, self._stopped = (
            settings,
            server,
            dispatcher,
            stopped,
        )

    def run(self) -> None:
        try:
            while not self._stopped.wait(POLL):
                try:
                    if self._is_empty():
                        return
                except psycopg.Error as error:
                    if is_permanent(error):  # The fetcher reports a lost server.
                        raise
        finally:
            self._link.close()

    def _is_empty(self) -> bool:
        self._link.open()
        server, dispatcher = self._server, self._dispatcher
        if not server.has_messages_table:
            raise RuntimeError(
                "drain() needs the table qlog_messages, which a router and qlog 1.0 lack"
            )
        table, ours = (
            f"{server.extension.prefix}qlog_messages",
            f"queue = ANY ({array(self._settings.queues)})",
        )
        group = f"consumer_group = {literal(self._settings.group or '')}"
        finished_at, was_idle = dispatcher.finished_at, not dispatcher.leases()
        self._recorder.upkeep(self._link)  # A follow-up may be due.

        # A delayed push can only be changed for all groups at once.
        left = self._link.value(f"""{"SET LOCAL qlog.require_ack = off;" if server.has_guard else ""}
            UPDATE {table} SET visible_at = now()
            WHERE {ours} AND state IN ('delayed', 'retrying') AND visible_at > now() AND ({group} OR position IS NULL);
            SELECT to_json(EXISTS (SELECT FROM {table} WHERE {ours} AND {group} AND state <> 'dead'))""")

        # If a job has committed during the scan, that may have seen its ack, but not its pushes.
        return (
            not left
            and was_idle
            and not dispatcher.leases()
            and dispatcher.finished_at == finished_at
        )
