"""The thread that sends acks, nacks, releases and rejects: all that have come since its last statement, in one."""

from __future__ import annotations

import threading
from dataclasses import replace
from time import monotonic

import psycopg

from .dispatch import Dispatcher
from .link import Link
from .options import Settings
from .recorder import Recorder
from .reports import brief_reason, report_death, sqlstate, warn
from .server import Server, is_permanent, literal, pauses
from .task import ACK, PUT_OFF, Answer, Outcome

_LOCKED = (
    "55P03",
    "40001",
    "40P01",
)  # Another transaction is changing one of the messages, or answering their lease.

_BACK_OFF = """(SELECT least(first * 2 ^ least({attempt} - 1, 20), coalesce((options->>'retry_delay_max')::interval, greatest(first, '1 h')))
                       * (1 - random() * coalesce((options->>'retry_jitter')::int, 0) / 100)
                FROM {prefix}qlog_queues, CAST(coalesce(options->>'retry_delay', {delay}) AS interval) AS first WHERE queue = {queue} AND {condition})"""


class Settler:
    def __init__(
        self,
        settings: Settings,
        server: Server,
        dispatcher: Dispatcher,
        recorder: Recorder,
        over: threading.Event,
    ) -> None:
        self._link, self._recorder = Link(server), recorder
        self._settings, self._server, self._dispatcher, self._over = (
            settings,
            server,
            dispatcher,
            over,
        )
        self._put_off: list[Answer] = []
        self._retry_at, self._backoff = 0.0, pauses()

    def run(self) -> None:
        try:
            while (
                answers := self._dispatcher.await_answers(
                    max(self._retry_at - monotonic(), 0) if self._put_off else None
                )
            ) is not None:
                if answers:
                    self._send(answers)
                if self._put_off and monotonic() >= self._retry_at:
                    again, self._put_off, self._dispatcher.locked_acks = self._put_off, [], 0
                    self._send(again)
                    self._backoff = self._backoff if self._put_off else pauses()
                self._link.rest()
        finally:
            self._link.close()

    def _call(self, answer: Answer) -> str:
        (kind, detail), (prefix, is_router) = answer.outcome, self._server.extension
        if kind == "ack":
            return self._recorder.ack_call(answer.lease, answer.ids)
        arguments = f"{'delay' if kind == 'release' else 'reason'} => {literal(detail)}"
        if answer.outcome is PUT_OFF:
            kind, arguments = (
                "release",
                "delay => "
                + (
                    f"'{2 ** (answer.attempt - 1)} s'"
                    if is_router
                    else self._back_off(answer, "true")
                ),
            )
        elif kind == "nack" and not is_router:
            arguments += ", retry_after => " + self._back_off(
                answer, "options->'retry_delay' IS NULL"
            )  # NULL leaves the wait to the queue.
        return f"{prefix}queue_{kind}({answer.lease.id}, '{{{','.join(answer.ids)}}}', {arguments})"

    def _back_off(self, answer: Answer, condition: str) -> str:
        return _BACK_OFF.format(
            delay=literal(self._settings.retry_delay),
            attempt=answer.attempt,
            prefix=self._server.extension.prefix,
            queue=literal(answer.lease.queue),
            condition=condition,
        )

    def _execute(self, answers: list[Answer]) -> list[int] | None:
        """Repeat the statement on new connections, as any answer may be sent twice. A runner that has stopped gives up, and returns None."""
        backoff, tries = pauses(), 0
        while not self._over.is_set():
            was_open = self._link.is_open
            try:
                self._link.open()
                counts: list[int] = self._link.value(
                    f"SELECT to_json(ARRAY[{', '.join(map(self._call, answers))}]) FROM set_config('lock_timeout', '20', true)"
                )
                return counts
            except psycopg.Error as error:
                if self._link.is_open:
                    raise
                warn("trying again: %s", error)
            if not was_open:
                tries += self._dispatcher.stopping and not self._dispatcher.is_working()
                if tries > 1:
                    warn(
                        "giving up; %s messages will be delivered again when their leases end",
                        sum(len(answer.ids) for answer in answers),
                    )
                    break
                self._over.wait(next(backoff))
        return None

    def _send(self, answers: list[Answer]) -> None:
        """If the statement fails, send halves, so that one answer holds up no other. A repeated ack also needs a statement of its own."""
        try:
            counts = self._execute(answers)
        except psycopg.Error as error:
            first, middle = answers[0], len(answers[0].ids) // 2
            if len(answers) > 1:
                halves = [answers[: len(answers) // 2], answers[len(answers) // 2 :]]
            elif middle and sqlstate(error) in _LOCKED:
                halves = [
                    [replace(first, ids=first.ids[:middle])],
                    [replace(first, ids=first.ids[middle:])],
                ]
            else:
                return self._refused(first, error)
            for half in halves:
                self._send(half)
            return
        for answer, count in zip(answers, counts or []):
            if answer.outcome is ACK and count < len(answer.ids):
                warn(
                    "lease %s no longer held %s finished messages, which may be delivered again",
                    answer.lease.id,
                    len(answer.ids) - count,
                )
            is_final = answer.outcome.kind == "reject" or (
                answer.outcome.kind == "nack" and answer.lease.policy.is_last(answer.attempt)
            )
            if is_final and count and not self._settings.is_worker:
                report_death(
                    answer.ids[0], answer.lease.queue, answer.attempt, answer.outcome.detail
                )
        self._dispatcher.answered(answers)

    def _refused(self, answer: Answer, error: psycopg.Error) -> None:
        (kind, detail), state = answer.outcome, sqlstate(error)
        if detail and kind == "release" and state.startswith("22"):
            warn("message %s has a wrong delay: %s", answer.ids[0], error)
            self._send([replace(answer, outcome=Outcome("nack", brief_reason(error)))])
        elif state == "QL002":  # The ack and its outcomes have committed, but the reply was lost.
            self._dispatcher.answered([answer])
        elif is_permanent(error):
            warn(
                "could not %s %s messages, which will be delivered again: %s",
                kind,
                len(answer.ids),
                error,
            )
            self._dispatcher.answered([answer])
        else:
            if state in _LOCKED:
                self._dispatcher.locked_acks += len(answer.ids)
            else:
                warn("trying again: %s", error)
            if not self._put_off:
                self._retry_at = monotonic() + next(self._backoff)
            self._put_off.append(answer)
