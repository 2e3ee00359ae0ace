"""Which queue is served next."""

from qlog_pg.rules.backlog import Lane
from qlog_pg.rules.lease import Lease, Policy
from qlog_pg.rules.rotation import Rotation

ROW = ["1", "", 1, "0", None, None, None, 0]


def lanes(queues: str) -> list[Lane]:
    return [
        Lane(Lease(1, queue, Policy(), [ROW], now=0, seconds=9, size=1), [ROW]) for queue in queues
    ]


def test_fewest_running_first_then_served_longest_ago_then_as_listed():
    rotation = Rotation("abcdef")
    for queue in "acbd":
        rotation.note_start(queue)
    assert rotation.order([], []) == list("efacbd")
    assert rotation.order(lanes("aabc"), []) == list("efdcba")


def test_waiting_lanes_count_unless_their_queue_is_quick():
    rotation = Rotation("qs")
    rotation.note_end("q", seconds=0.001)
    rotation.note_end("s", seconds=5)
    assert rotation.order(lanes("qss"), lanes("qqq")) == list("qs")
    assert rotation.order(lanes("qqs"), lanes("ss")) == list("qs")


def test_while_queues_compete_a_slow_one_gets_half_of_the_free_slots():
    rotation = Rotation("qs")
    rotation.note_end("q", seconds=0.001)
    assert [rotation.limit({}, "qs", free) for free in (-20, 3, 9)] == [{"s": n} for n in (1, 2, 5)]
    assert rotation.limit({"s": 0, "q": 7}, "qs", free=9) == {"s": 0, "q": 7}
    assert rotation.limit({}, "s", free=9) == {}
    assert rotation.limit({}, "q", free=9) == {"s": 5}
    assert Rotation("ab").limit({}, "ab", free=9) == {"a": 5, "b": 5}
