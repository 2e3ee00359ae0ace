"""How Unavailable reads its wait, and what a runner holds back after it."""

import copy
import pickle
import time
from datetime import datetime, timedelta, timezone
from decimal import Decimal

import pytest
from qlog_pg import Snooze, Unavailable
from qlog_pg.rules.answers import ACK, answer_for_snooze, answer_for_unavailable
from qlog_pg.rules.lease import Policy
from qlog_pg.rules.probes import PROBE_PATIENCE
from qlog_pg.rules.refusals import ANSWER_PATIENCE
from test_backlog import NACK, Bench

NOW = datetime(2031, 11, 6, 8, 49, 7, tzinfo=timezone.utc)
DAY = 86400


class Unprintable:
    def __str__(self):
        raise ValueError


@pytest.fixture
def far_from_greenwich(monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(time, "time", NOW.timestamp)
        patched.setenv("TZ", "JST-9")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    "seconds, values",
    [
        (120, ["120", " 120 ", b"120", bytearray(b"120"), 120, 120.0, Decimal(120)]),
        (120, ["2 min", "PT2M", timedelta(minutes=2), NOW + timedelta(minutes=2)]),
        (0.25, ["0.25", "250 ms", 0.25]),
        (3600, ["3600", 3600]),
        (30, ["Thu, 06 Nov 2031 08:49:37 GMT", "Thursday, 06-Nov-31 08:49:37 GMT"]),
        (30, ["Thu Nov  6 08:49:37 2031", "Thu, 06 Nov 2031 09:49:37 +0100"]),
        (653, ["Thu, 06 Nov 2031 08:59:60 GMT", "Thu Nov  6 08:59:60 2031"]),
        (DAY, ["86400", "86401", "2 days", 1e30, 10**5000, float("inf"), timedelta.max]),
        (DAY, ["Fri, 31 Dec 9999 23:59:59 GMT", str(int(NOW.timestamp()))]),
        (5, [None, "", "0", 0, -3, "-3", timedelta(0), "Thu, 01 Jan 1970 00:00:00 GMT"]),
        (5, [float("nan"), "nan", "inf", "soon", "soon 7", "1,5h", "120, 120", "1'; --"]),
        (5, [True, b"\xff", [], object(), Unprintable(), "Thu, 36 Nov 2031 08:49:37 GMT"]),
        (5, ["11d " * 24 + "!", "p" + "111d" * 24 + "!", "1" * 100_000 + "!"]),
    ],
    ids=lambda each: each if isinstance(each, (int, float)) else "",
)
def test_the_wait(far_from_greenwich, seconds, values):
    assert [Unavailable(value).seconds for value in values] == [seconds] * len(values)


def test_it_is_a_snooze_that_can_be_copied():
    error = Unavailable("1 min", only_partition=True, reason="HTTP 429")
    for each in (error, copy.copy(error), pickle.loads(pickle.dumps(error))):
        assert isinstance(each, Snooze)
        assert (each.delay, each.only_partition) == ("60.000000 s", True)
        assert str(each) == "HTTP 429; retry after 60 s"
    assert str(Unavailable()) == "the service is unavailable; retry after 5 s"


def test_the_reason_has_the_cause():
    error = Unavailable(7)
    error.__cause__ = ConnectionError("no route")
    assert answer_for_unavailable(error).detail.endswith("caused by ConnectionError: no route")


def refusing(*ids, **arguments):
    """Return the answers of a service that refuses the calls that begin with these messages."""
    refusal = answer_for_unavailable(Unavailable(**arguments))
    return lambda called: refusal if called[0] in ids else ACK


def test_nothing_of_the_queue_starts():
    bench = Bench()
    bench.pop("-1 -2 a1")
    bench.pop("-3", queue="other")
    bench.pop("b1 b2")
    assert bench.work_off(refusing("-1")) == ["-1", "-3"]
    assert bench.answers() == [
        ("back_off", "-1"),
        ("release", "-2 a1"),
        ("release", "b1 b2"),
        ("ack", "-3"),
    ]
    assert not bench.backlog.leases


def test_only_the_key_is_held_back():
    bench, policy = Bench(), Policy.of_options({"partition_concurrency": 9, "retry_limit": 3})
    bench.pop("a1 b1 a2 -1 -2", policy=policy)
    bench.pop("a3 b2", policy=policy)
    calls = bench.work_off(refusing("a1", "-1", only_partition=True))
    assert calls == ["a1", "b1", "-1", "-2", "b2"]


def test_only_three_keys_in_a_row_hold_back_the_queue():
    bench = Bench()
    bench.pop("a1 b1 c1 d1 d2 e1 f1 g1 -1")
    calls = bench.work_off(refusing("a1", "b1", "d1", "e1", "f1"))
    assert calls == ["a1", "b1", "c1", "d1", "e1", "f1"]


@pytest.mark.parametrize("delay", ["infinity", " Infinity", float("inf")])
def test_a_paused_key_starts_no_other_job(delay):
    bench, pause = Bench(), answer_for_snooze(Snooze(delay))
    bench.pop("a1 b1 a2 -1", policy=Policy.of_options({"partition_concurrency": 9}))
    assert bench.work_off(lambda ids: pause if ids == ["a1"] else ACK) == ["a1", "b1", "-1"]
    assert (pause.kind, pause.detail) == ("release", "infinity")


def test_the_rest_of_a_halved_batch_goes_back():
    bench, refuse = Bench(), refusing("-1")
    bench.pop("-1 -2 -3 -4", batch=True)
    calls = bench.work_off(lambda ids: NACK if len(ids) == 4 else refuse(ids))
    assert calls == ["-1 -2 -3 -4", "-1 -2"]
    assert bench.answers() == [("back_off", "-1 -2"), ("release", "-3 -4")]


def test_a_pop_that_overtakes_the_answer_goes_back():
    bench = Bench()
    bench.pop("-1")
    bench.work_off(refusing("-1"))
    bench.answers()
    bench.pop("-2")
    assert bench.work_off() == []
    bench.backlog.refusals.note_pop()
    bench.pop("-3")
    assert bench.work_off() == ["-3"]


def test_a_probe_follows_two_refusals_in_a_row():
    bench = Bench()

    def call(answer_of):
        bench.backlog.refusals.note_pop()
        bench.pop("-1")
        while_running = bench.backlog.probes.limit({}, 0), bench.backlog.probes.limit({}, late)
        bench.work_off(answer_of)
        return *while_running, bench.backlog.probes.limit({}, late)

    late = PROBE_PATIENCE
    for answer_of in (refusing("-1"), refusing(), refusing("-1", only_partition=True)) * 2:
        assert call(answer_of) == ({}, {}, {})
    assert call(refusing("-1")) == ({}, {}, {})
    assert call(refusing("-1")) == ({}, {}, {"q": 1})
    assert bench.backlog.probes.limit({"q": 0, "other": 3}, 0) == {"q": 0, "other": 3}
    assert call(refusing("-1")) == ({"q": 0}, {}, {"q": 1})
    assert call(refusing()) == ({"q": 0}, {}, {})

    # After three refused probes, all slots try once.
    assert [call(refusing("-1"))[2].get("q") for _ in range(7)] == [None, 1, 1, 1, None, None, 1]


def test_pops_wait_for_the_answer_but_not_for_ever():
    bench = Bench()
    delay_pops = bench.backlog.refusals.delay_pops
    bench.pop("-1")
    bench.work_off(refusing("-1"))
    assert (delay_pops(0), delay_pops(ANSWER_PATIENCE)) == (True, False)
    bench.answers()
    assert not delay_pops(0)
