"""When a runner pops while its handlers cannot connect. The test sets the clock."""

from __future__ import annotations

from typing import Any
from unittest import mock

from qlog_pg.run import popping


class Popper(popping.Popper):
    """Runs for 200 seconds. A pop takes a quarter of a second, and its job cannot connect."""

    def __init__(self, shutdown_ends_at: float, login_takes: float = 0) -> None:
        state = mock.MagicMock()
        state.backlog.is_stopping = state.servers.may_be_shutting_down = False
        state.servers.is_locked_out = False
        state.stopped.wait = self.sleep
        super().__init__(state)
        self._is_prepared = True
        self.now = 0.0
        self.shutdown_ends_at = shutdown_ends_at
        self.shutdown_begins_at = 0.0
        self.login_takes = login_takes
        self.pops: list[float] = []
        self.probes: list[float] = []

    def run(self) -> None:
        with mock.patch.multiple(popping, monotonic=lambda: self.now, is_shutting_down=self.probe):
            super().run()

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        self._backlog.is_stopping = self.now >= 200

    def probe(self, _: object) -> bool:
        self.probes.append(self.now)
        self.sleep(self.login_takes)
        return self.is_shutting_down()

    def is_shutting_down(self) -> bool:
        return self.shutdown_begins_at <= self.now < self.shutdown_ends_at

    def _pop_into_backlog(self, *_: object) -> Any:
        self.pops.append(self.now)
        self.sleep(0.25)
        self._servers.may_be_shutting_down = True
        self._servers.heard_of_shutdown = self.is_shutting_down()
        return {}, True


def test_pops_pause_from_the_first_refusal_to_the_end_of_a_shutdown() -> None:
    popper = Popper(shutdown_ends_at=180)
    popper.run()
    assert popper.pops[0] == 0
    assert 180 <= popper.pops[1] < 185


def test_a_stop_ends_the_pause() -> None:
    popper = Popper(shutdown_ends_at=3600)
    popper.run()
    assert popper.pops == [0]
    assert popper.now < 205


def test_refusals_of_another_server_cost_no_pop_and_at_most_a_probe_a_second() -> None:
    popper = Popper(shutdown_ends_at=0)
    popper.run()
    assert len(popper.pops) == 800
    assert 100 < len(popper.probes) <= 200


def test_logins_that_hang_leave_the_time_to_the_pops() -> None:
    popper = Popper(shutdown_ends_at=0, login_takes=5)
    popper.run()
    assert len(popper.probes) == 2
    assert len(popper.pops) == 760


def test_a_slow_probe_does_not_hide_a_later_shutdown() -> None:
    popper = Popper(shutdown_ends_at=3600, login_takes=5)
    popper.shutdown_begins_at = 10
    popper.run()
    assert popper.pops[-1] == 9.75
