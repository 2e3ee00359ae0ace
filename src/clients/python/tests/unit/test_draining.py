"""The options of drain(), and how often it asks the server."""

from __future__ import annotations

import math
from unittest import mock

import pytest

from qlog_pg import Runner
from qlog_pg.call.state import Drain
from qlog_pg.run import draining


def test_waits_are_skipped_only_by_name() -> None:
    runner = Runner("", {"q": print})
    with pytest.raises(ValueError, match="need skip_waits"):
        runner.drain(events={"a": 1})
    with pytest.raises(ValueError, match="need skip_waits"):
        runner.drain(replay=True)
    with pytest.raises(TypeError, match="skip_waits must be True or False"):
        runner.drain(skip_waits="no")  # type: ignore[arg-type]


def test_polls_slow_down_a_second_after_the_last_call() -> None:
    pauses: list[float] = []
    state = mock.Mock()
    state.backlog.last_call_ended_at = 0

    def wait(seconds: float) -> bool:
        pauses.append(seconds)
        if len(pauses) == 100:
            state.backlog.last_call_ended_at = sum(pauses)
        return len(pauses) == 200

    state.stopped.wait = wait
    with mock.patch.multiple(
        draining,
        monotonic=lambda: sum(pauses),
        OwnStatements=mock.Mock(),
        _is_all_done=lambda *_: False,
    ):
        draining.wait_until_drained(state, Drain(math.inf), mock.Mock())
    assert set(pauses[:50] + pauses[100:150]) == {0.02}
    assert set(pauses[51:100] + pauses[151:]) == {0.25}
