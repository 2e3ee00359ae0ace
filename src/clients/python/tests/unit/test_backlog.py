"""Which job starts, and what goes back."""

import random

import pytest
from qlog_pg.rules.answers import ACK, COMMITTED, RELEASE, Answer, Outbox
from qlog_pg.rules.backlog import PATIENCE, Backlog, lanes_of
from qlog_pg.rules.lease import Lease, Policy, ids_of

NACK = Answer("nack", "it failed")
REJECT = Answer("reject", "it is bad")
PLAIN = Policy.of_options({"retry_limit": 3})
LATE = 2 * PATIENCE


class Bench:
    """A backlog whose messages have ids such as "a1", for the first of partition a, or "-1"."""

    def __init__(self):
        self.outbox = Outbox(on_news=lambda: None)
        self.backlog = Backlog(self.outbox, now=0)

    def pop(self, ids, batch=False, policy=PLAIN, attempt=1, idle=0, seconds=60, queue="q"):
        rows = [[each, each[0].strip("-"), attempt, None, None, None] for each in ids.split()]
        lease = Lease(1, queue, policy, rows, now=0, seconds=seconds, size=100 * len(rows))
        self.backlog.add(lease, lanes_of(lease, rows, batch), idle)
        return lease

    def start(self, now=0):
        return self.backlog.start(now, count_idle=lambda: 0)

    def work_off(self, answer_of=lambda ids: ACK, now=0):
        """Run all calls in one slot, and return their ids."""
        calls = []
        while lane := self.start(now):
            calls.append(" ".join(ids_of(lane.running)))
            self.backlog.finish(lane, answer_of(ids_of(lane.running)), now)
        return calls

    def answers(self):
        """Let the server take all answers, and return them."""
        taken = self.outbox.take()
        for each in taken:
            self.backlog.answered(each)
        return [(each.answer.kind, " ".join(each.ids)) for each in taken]


@pytest.fixture
def bench():
    return Bench()


def test_a_partition_has_one_call_at_a_time(bench):
    bench.pop("a1 a2 b1 -1 -2")
    started = [bench.start() for _ in range(5)]
    assert [lane and ids_of(lane.running) for lane in started] == [
        ["a1"],
        ["b1"],
        ["-1"],
        ["-2"],
        None,
    ]


@pytest.mark.parametrize(
    "options, lanes",
    [({}, 3), ({"ordered": True}, 2), ({"partition_concurrency": 2}, 4)],
)
def test_the_options_of_the_queue_decide_what_is_ordered(bench, options, lanes):
    bench.pop("a1 a2 -1 -2", policy=Policy.of_options({"retry_limit": 3, **options}))
    assert len(bench.backlog.ready) == lanes


def test_a_lane_goes_on_before_others_start_and_acks_are_merged(bench):
    bench.pop("a1 b1 a2")
    assert bench.work_off() == ["a1", "a2", "b1"]
    assert bench.backlog.leases
    assert bench.answers() == [("ack", "a1 a2 b1")]
    assert not bench.backlog.leases


@pytest.mark.parametrize("answer, follows", [(ACK, True), (COMMITTED, False)])
def test_the_next_call_follows_an_ack_that_is_on_its_way(bench, answer, follows):
    bench.pop("a1 a2")
    bench.backlog.finish(bench.start(), answer, now=0.01)
    lane = bench.start()
    assert (lane.follows_answer, lane.ready_at) == (follows, 0.01)


def test_a_failure_gives_its_successors_back(bench):
    bench.pop("a1 a2 a3 b1")
    assert bench.work_off(lambda ids: NACK if ids == ["a1"] else ACK) == ["a1", "b1"]
    assert bench.answers() == [("nack", "a1"), ("release", "a2 a3"), ("ack", "b1")]


def test_a_lane_that_has_had_its_time_goes_back(bench):
    bench.pop("a1 a2")
    assert bench.work_off(now=LATE) == ["a1"]
    assert bench.answers() == [("release", "a2"), ("ack", "a1")]


def test_nothing_starts_after_the_end_of_its_lease(bench):
    bench.pop("-1 -2", seconds=1)
    assert bench.start(now=1.1) is None
    assert bench.answers() == [("release", "-1 -2")]


@pytest.mark.parametrize("now, idle, back", [(0, 0, False), (LATE, 2, False), (LATE, 1, True)])
def test_what_waits_too_long_without_a_slot_goes_back(bench, now, idle, back):
    bench.pop("-1 -2")
    bench.backlog.give_back_stale(now, idle)
    assert bench.answers() == ([("release", "-1 -2")] if back else [])


@pytest.mark.parametrize("attempt, idle, back", [(4, 0, True), (4, 1, False), (3, 0, False)])
def test_a_last_attempt_does_not_wait_alone(bench, attempt, idle, back):
    bench.pop("-1", attempt=attempt, idle=idle)
    assert bench.answers() == ([("release", "-1")] if back else [])


@pytest.mark.parametrize("ids, left", [("a1 a2", "a2"), ("-1 -2", "-2")])
def test_a_start_does_not_leave_a_last_attempt_alone(bench, ids, left):
    bench.pop(ids, attempt=4)
    assert bench.start().follows_answer
    assert bench.answers() == [("release", left)]


@pytest.mark.parametrize("answer", [NACK, REJECT])
def test_a_batch_is_halved_until_the_bad_message_is_alone(bench, answer):
    bench.pop("-1 -2 -3 -4", batch=True)
    calls = bench.work_off(lambda ids: answer if "-2" in ids else ACK, now=LATE)
    assert calls == ["-1 -2 -3 -4", "-1 -2", "-1", "-2", "-3 -4"]
    assert bench.answers() == [(answer.kind, "-2"), ("ack", "-1 -3 -4")]


def test_the_halves_of_a_batch_keep_the_order_of_a_partition(bench):
    bench.pop("a1 b1 a2 b2", batch=True)
    bench.work_off(lambda ids: NACK if "a1" in ids else ACK)
    assert bench.answers() == [("nack", "a1"), ("release", "a2"), ("ack", "b1 b2")]


def test_halving_ends_when_single_messages_keep_failing(bench):
    bench.pop(" ".join(f"-{n}" for n in range(1, 17)), batch=True)
    bench.work_off(lambda ids: NACK)
    answers = bench.answers()
    assert answers[:4] == [("nack", f"-{n}") for n in (1, 2, 3, 4)]  # The fourth was already alone.
    assert answers[4:] == [("put off", " ".join(f"-{n}" for n in range(5, 17)))]


def test_places_count_running_and_ready_lanes(bench):
    bench.pop("-1 -2", queue="mail")
    bench.pop("-3", queue="other")
    bench.start()
    assert bench.backlog.places({"mail": 3, "sms": 1}) == {"mail": 1, "sms": 1}


@pytest.mark.parametrize("seed", range(200))
def test_each_message_is_answered_once_and_succeeds_in_order(bench, seed):
    chance = random.Random(seed)
    ids = [f"{chance.choice('ab-')}{n}" for n in range(chance.randint(1, 20))]
    bench.pop(" ".join(ids), batch=chance.random() < 0.5, attempt=chance.choice([1, 4]))
    running, succeeded, unsent, now = [], [], [], 0
    while running or bench.backlog.ready:
        now += chance.random() * PATIENCE / 10
        bench.backlog.give_back_stale(now, idle=0)
        if len(running) < 3 and (lane := bench.start(now)):
            running.append(lane)
        elif running:
            lane = running.pop(chance.randrange(len(running)))
            answer = chance.choice([ACK, ACK, COMMITTED, NACK, REJECT, RELEASE])
            succeeded += ids_of(lane.running) if answer in (ACK, COMMITTED) else []
            unsent += ids_of(lane.running) if answer is COMMITTED else []
            bench.backlog.finish(lane, answer, now)

    sent = [each for _, text in bench.answers() for each in text.split()]
    assert sorted(sent + unsent) == sorted(ids)
    assert (bench.backlog.leases, bench.backlog.waiting, bench.outbox.unanswered) == (set(), 0, 0)
    for partition in "ab":
        done = [each for each in succeeded if each[0] == partition]
        assert done == [each for each in ids if each[0] == partition][: len(done)]
