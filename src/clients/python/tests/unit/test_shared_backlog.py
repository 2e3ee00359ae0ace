"""Whom the shared backlog wakes, and when."""

from concurrent.futures import ThreadPoolExecutor, wait
from types import SimpleNamespace

import pytest
from qlog_pg.rules.answers import ACK
from qlog_pg.rules.lease import Lease, Policy
from qlog_pg.call import shared_backlog
from qlog_pg.call.mode import Mode
from qlog_pg.time.clock import monotonic


@pytest.fixture
def backlog(monkeypatch):
    monkeypatch.setattr(shared_backlog, "GATHER", 20)
    monkeypatch.setattr("qlog_pg.rules.backlog.PATIENCE", 60)
    handlers = {"q": SimpleNamespace(concurrency=None, batch=None)}
    settings = SimpleNamespace(handlers=handlers, concurrency=8, fair=False)
    return shared_backlog.SharedBacklog(settings, Mode())


def pop(backlog, partitions):
    rows = [[f"m{n}", partition, 1, None, None, None] for n, partition in enumerate(partitions)]
    policy = Policy.of_options({"retry_limit": 3})
    lease = Lease(1, "q", policy, rows, now=monotonic(), seconds=60, size=100)
    backlog.add({lease: rows})


def finish(backlog, call):
    call.answer = ACK
    return backlog.next_call(None, call)


def test_a_task_that_finds_work_starts_all_that_are_needed(backlog):
    started = []
    backlog.use_tasks(lambda count: started.extend(["task"] * count))
    assert [backlog.next_call(None, None) for _ in range(8)] == [None] * 8
    pop(backlog, "abcde")
    assert len(started) == 1
    calls = [backlog.next_call(None, None)]
    assert len(started) == 5
    calls += [backlog.next_call(None, None) for _ in range(4)]
    assert [call.first_id for call in calls] == ["m0", "m1", "m2", "m3", "m4"]
    assert len(started) == 5
    assert backlog.await_room().messages == 3


@pytest.mark.parametrize(("partitions", "rests"), [("a", True), ("aa", False), ("ab", False)])
def test_a_slot_rests_only_if_no_call_is_left(backlog, partitions, rests):
    backlog.use_tasks(lambda count: None)
    pop(backlog, partitions)
    call = backlog.next_call(None, None)
    call.answer = ACK
    assert backlog.rest_after(call) == rests
    assert (backlog.has_free_slot(), backlog.calls()) == (rests, [] if rests else [call])
    assert [each.ids for each in backlog.await_answers(0)] == [["m0"]] * rests


def test_a_thread_that_finds_work_wakes_only_the_next(backlog):
    sleepers = [backlog.next_call(None, None) for _ in range(8)]
    pop(backlog, "abcde")
    backlog.next_call(None, None)
    assert sum(each.done() for each in sleepers) == 2


@pytest.mark.parametrize("partitions", ["ab", "abb"], ids=["an idle slot", "the next of a lane"])
def test_answers_are_gathered_until_one_is_needed(backlog, partitions):
    pop(backlog, partitions)
    second = finish(backlog, backlog.next_call(None, None))
    backlog._ahead = 1  # as after quick jobs
    with ThreadPoolExecutor() as answerer:
        answers = answerer.submit(backlog.await_answers, None)
        assert not wait([answers], timeout=0.05).done
        finish(backlog, second)
        assert [each.ids for each in answers.result(10)] == [["m0", "m1"]]
