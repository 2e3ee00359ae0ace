"""How much to pop, and from which queues."""

import pytest
from qlog_pg.rules.pop_size import (
    BYTES_MAX,
    HORIZON,
    BusyQueues,
    Load,
    PlannedPop,
    Room,
    Throughput,
    answers_lag,
    has_caught_up,
    plan_pops,
    room_for,
    room_of,
)

NOTHING = Load(free_slots=0, ahead=0, waiting=0, waiting_bytes=0, unanswered=0, last_call_size=1)


@pytest.mark.parametrize(
    "load, room",
    [
        (dict(), 0),
        (dict(free_slots=3), 3),
        (dict(free_slots=3, ahead=100, waiting=90), 13),
        (dict(free_slots=-50, ahead=100, waiting=50), 50),
        (dict(free_slots=-51, ahead=100, waiting=51), 0),
        (dict(ahead=100, last_call_size=101), 0),
        (dict(ahead=100, waiting_bytes=BYTES_MAX // 2), 0),
        (dict(free_slots=1, waiting_bytes=BYTES_MAX), 1),
    ],
)
def test_room(load, room):
    assert room_for(NOTHING._replace(**load)) == room


def test_handlers_must_not_outrun_their_acks():
    assert not answers_lag(NOTHING._replace(ahead=5, unanswered=40), concurrency=10)
    assert answers_lag(NOTHING._replace(ahead=5, unanswered=41), concurrency=10)


def test_limits_of_a_pop():
    load = NOTHING._replace(ahead=100, waiting_bytes=1000)
    assert room_of(7, load, running=10) == Room(7, per_partition=11, bytes=BYTES_MAX - 1000)
    assert room_of(7, NOTHING._replace(waiting_bytes=2 * BYTES_MAX), running=0) == Room(7, 1, 1)


def measured(messages, seconds):
    throughput = Throughput(now=0)
    throughput.note_busy(0)
    throughput.expected_soon(seconds)
    throughput.finished += messages
    return throughput


def test_a_steady_rate_is_found():
    throughput = measured(0, 0)
    for millisecond in range(1, 2000):
        throughput.finished += 1
        expected = throughput.expected_soon(millisecond / 1000)
    assert expected == pytest.approx(1000 * HORIZON, rel=0.01)


def test_a_few_quick_jobs_promise_no_more_than_themselves():
    assert measured(3, 0.0001).expected_soon(0.0001) == 3


def test_the_estimate_fades_and_can_be_dropped():
    assert measured(1000, 0.1).expected_soon(5) < 1
    throughput = measured(1000, 0.1)
    throughput.distrust()
    assert throughput.expected_soon(0.1) == 0


def test_time_without_a_running_job_does_not_count():
    idle, busy = measured(1000, 0.1), measured(1000, 0.1)
    idle.note_idle(0.1)
    assert idle.expected_soon(0.2) > 2 * busy.expected_soon(0.2)


def test_only_neighbours_of_one_size_share_a_pop():
    batches = {"a": None, "b": None, "c": 500, "d": None, "full": None, "e": None}
    assert plan_pops(list(batches), 10, batches, places={"full": 0, "e": 2}) == [
        PlannedPop(["a", "b"], 10, is_batch=False),
        PlannedPop(["c"], 500, is_batch=True),
        PlannedPop(["d"], 10, is_batch=False),
        PlannedPop(["e"], 2, is_batch=False),
    ]


def joined(busy, batches=()):
    """Return the pops for eight queues, of which b, d and f have their own concurrency."""
    sizes = {queue: 500 if queue in batches else None for queue in "abcdefgh"}
    plans = plan_pops("abcdefgh", 10, sizes, places={"b": 3, "d": 0, "f": 2})
    return [("".join(plan.queues), plan.size) for plan in busy.join_quiet(plans)]


def test_quiet_neighbours_share_a_pop_of_the_smallest_size():
    assert joined(BusyQueues()) == [("abcefgh", 2)]
    assert joined(BusyQueues(), batches="e") == [("abc", 3), ("e", 500), ("fgh", 2)]


def test_a_queue_has_its_own_size_until_it_is_found_empty():
    busy = BusyQueues()
    busy.note_pop("abcefgh", "g", now=0)
    assert joined(busy) == [("abcef", 2), ("gh", 10)]
    busy.note_pop("abcef", "a", now=0)
    assert joined(busy) == [("a", 10), ("bcef", 2), ("gh", 10)]
    busy.note_pop("a", None, now=0)
    busy.note_pop("gh", "h", now=0)
    busy.note_pop("gh", None, now=0)
    assert joined(busy) == [("abcefgh", 2)]


def test_quiet_queues_rest_after_a_look_that_finds_nothing_new():
    queues, busy = [f"q{n}" for n in range(1001)], BusyQueues()

    def sizes_of_rounds(now):
        return [len(each) for each in busy.rounds(queues, now)]

    busy.note_pop(queues, "q1000", now=0)
    assert sizes_of_rounds(0) == [1001]
    busy.note_pop(queues, "q1000", now=0)
    assert sizes_of_rounds(0.099) == [1, 1001]
    busy.note_pop(queues, "q1000", now=1)
    assert sizes_of_rounds(1.101) == [1001]
    busy.note_pop(queues, "q1000", now=2)
    busy.note_pop(queues, "q500", now=2)
    assert sizes_of_rounds(2) == [1001]

    # A short list follows a pop without a miss.
    busy.note_pop(queues, "q0", now=3)
    assert sizes_of_rounds(3) == [32, 1001]


def test_a_few_pops_stay_apart():
    plans = plan_pops("abc", 10, dict.fromkeys("abc"), places={"b": 1})
    assert BusyQueues().join_quiet(plans) == plans


def test_the_queue_of_a_suspect_is_asked_first():
    (plan,) = plan_pops("abc", 1, dict.fromkeys("abc"), places={}, first="c")
    assert plan.queues == ["c", "a", "b"]


def test_only_a_short_pop_after_a_real_wait_has_caught_up():
    assert has_caught_up(waited=0.01, pop_took=0.001, brought=1, wanted=10)
    assert not has_caught_up(waited=0.01, pop_took=0.001, brought=10, wanted=10)
    assert not has_caught_up(waited=0, pop_took=0.001, brought=1, wanted=10)

    # Over a slow network, even a wait that returns at once takes as long as a pop.
    assert not has_caught_up(waited=0.06, pop_took=0.05, brought=1, wanted=10)
