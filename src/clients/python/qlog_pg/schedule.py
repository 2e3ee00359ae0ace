"""Periodic jobs. Every runner pushes every tick, by the server's clock, and a dedup id keeps one message of them."""

from __future__ import annotations

import json
import math
import threading
from datetime import datetime, timedelta, timezone
from typing import Any, NoReturn
from zoneinfo import ZoneInfo

import psycopg

from .cron import Cron
from .durations import as_seconds
from .link import Link
from .message import Duration
from .options import refuse_unknown
from .reports import warn
from .server import Server, array, is_permanent, literal, pauses
from .zones import find_zone

# With dedup_until = done, an id is free again once its job is done. So such a tick is pushed between these many seconds before its time.
EARLIEST, LATEST = 10, 1

_EPOCH = datetime(1970, 1, 1)


class Schedule:
    """A message that is pushed at each tick of a cron expression."""

    def __init__(
        self,
        name: str,
        cron: str,
        *,
        queue: str,
        payload: Any = None,
        time_zone: str | ZoneInfo | timezone = "UTC",
        partition: str | None = None,
        catch_up: Duration = "5 min",
        **unknown: NoReturn,
    ) -> None:
        """name:      tells this schedule from others, in all runners.
        cron:      five fields, or six that begin with the seconds.
        partition: keeps two runs from overlapping.
        catch_up:  how late the latest tick is still pushed, if no runner could do so in time. Earlier ticks are skipped.
        """
        refuse_unknown(Schedule, unknown)
        self._zone = find_zone(time_zone)
        self.name, self.queue, self.partition = name, queue, partition
        self.payload = json.dumps(payload, allow_nan=False)
        self.catch_up = as_seconds("catch_up", catch_up)
        try:
            self._cron = Cron(cron)
            if self.tick_after(datetime.now(timezone.utc).timestamp()) == math.inf:
                raise ValueError("it never ticks")
        except ValueError as error:
            raise ValueError(
                f"schedule {name!r}: {cron!r} is no cron expression that it can use: {error}"
            ) from None

    def tick_after(self, moment: float) -> float:
        """Return the first tick after a moment, both in seconds since 1970, or infinity after the last tick.

        A time that the clock skips comes that much later. A time that the clock repeats comes once, unless the schedule runs every hour.
        """
        offsets = [
            datetime.fromtimestamp(moment + shift, self._zone).utcoffset() or timedelta()
            for shift in (-7200, 7200)
        ]
        wall = self._cron.after(_EPOCH + timedelta(seconds=int(moment)) + min(offsets))
        best = math.inf
        while wall:
            first, second = (
                int(wall.replace(tzinfo=self._zone, fold=fold).timestamp()) for fold in (0, 1)
            )
            best = min(
                [
                    best,
                    *(
                        tick
                        for tick in (first, max(first, second) if self._cron.runs_hourly else first)
                        if tick > moment
                    ),
                ]
            )
            if min(first, second) >= best:  # No later time on the wall can come earlier.
                break
            wall = self._cron.after(wall)
        return best


class Scheduler:
    """The thread that pushes the ticks."""

    def __init__(self, schedules: list[Schedule], server: Server, stopped: threading.Event) -> None:
        self._link = Link(server)
        self._schedules, self._server, self._stopped = schedules, server, stopped
        self._done_until: dict[Schedule, float] = {}
        self._keeps_ticks = (
            False  # The table qlog_ticks is missing before version 1.3, and on a router.
        )

    def run(self) -> None:
        backoff = pauses()
        try:
            while not self._stopped.is_set():
                try:
                    pause, backoff = self._round(), pauses()
                except psycopg.Error as error:
                    if is_permanent(error):
                        raise
                    pause = next(backoff)
                    if not self._stopped.is_set():
                        warn("could not push a tick, trying again: %s", error)
                self._stopped.wait(pause)
        finally:
            self._link.close()

    def _round(self) -> float:
        """Push what is due, and return the seconds until the next round."""
        self._link.open()
        ticks_table = literal(f"{self._server.extension.prefix}qlog_ticks")
        self._keeps_ticks, now, windows = self._link.value(f"""
            SELECT json_build_array(has_table_privilege(to_regclass({ticks_table}), 'UPDATE') IS TRUE,
                extract(epoch FROM clock_timestamp()), json_object_agg(queue,
                CASE WHEN options->>'dedup_until' IS DISTINCT FROM 'done' THEN extract(epoch FROM coalesce(options->>'dedup_window', '1 h')::interval) END))
            FROM {self._server.extension.prefix}qlog_queues WHERE queue = ANY ({array({schedule.queue for schedule in self._schedules})})""")
        due, failures = [now + 30], []
        for schedule in self._schedules:
            try:
                due.append(
                    self._serve(schedule, now, (windows or {}).get(schedule.queue, 3600))
                )  # A push creates a missing queue.
            except psycopg.Error as error:
                failures.append(error)  # A full queue must not hold up the other schedules.
        if failures:
            raise failures[0]
        return float(min(due) - now)

    def _serve(self, schedule: Schedule, now: float, window: float | None) -> float:
        """Push the ticks of a schedule that are due, and return when the next one will be."""
        if window == 0:
            raise ValueError(
                f"schedule {schedule.name!r} needs dedup ids, but the dedup_window of queue {schedule.queue!r} is 0"
            )

        # The first push of a tick is remembered for the window. Half of it leaves time for a slow push.
        early, late = (
            (EARLIEST, -LATEST)
            if window is None
            else (0, min(max(schedule.catch_up, 1), window / 2))
        )
        ticks = [schedule.tick_after(max(now - late, self._done_until.get(schedule, 0)))]
        back = 1
        while (
            ticks[0] <= now - back
        ):  # Only the latest of the missed ticks matters, and there may be a great many.
            if (later := schedule.tick_after(now - back)) <= now:
                ticks = [later]
            back *= 2
        while ticks[-1] <= now + early:
            ticks.append(schedule.tick_after(ticks[-1]))
        for tick in ticks[:-1] if early else ticks[-2:-1]:
            self._push(schedule, tick, tick + late, is_early=early > 0)
            self._done_until[schedule] = tick
        return ticks[-1] - early

    def _push(self, schedule: Schedule, tick: float, deadline: float, is_early: bool) -> None:
        prefix = self._server.extension.prefix
        headers = {
            "schedule": schedule.name,
            "tick": f"{datetime.fromtimestamp(tick, timezone.utc):%Y-%m-%dT%H:%M:%SZ}",
        }
        due = f"SELECT {literal(schedule.queue)}, {literal(schedule.name)}, to_timestamp({tick}) WHERE clock_timestamp() <= to_timestamp({deadline})"
        if self._keeps_ticks:
            # Only a later tick is pushed, whatever was edited. A tick far in the future comes from a wrong clock, and must not stop the schedule.
            due = f"""INSERT INTO {prefix}qlog_ticks AS latest (queue, schedule, tick) {due} ON CONFLICT (pusher, queue, schedule)
                      DO UPDATE SET tick = excluded.tick WHERE latest.tick < excluded.tick OR latest.tick > clock_timestamp() + '1 min' RETURNING 1"""
        self._link.text(f"""
            WITH due AS ({due})
            SELECT {prefix}queue_push({literal(schedule.queue)}::text, payload => {literal(schedule.payload)}::text,
                partition => {literal(schedule.partition)}::text, dedup_id => {literal(f"schedule:{schedule.name}:{tick}")}::text,
                headers => {literal(json.dumps(headers))}::json, deliver_at => {f"to_timestamp({tick})" if is_early else "NULL::timestamptz"})
            FROM due""")
