"""Which answer an error gets, and how long the job or the runner then waits."""

from datetime import timedelta

import pytest
from qlog_pg import Reject, Snooze
from qlog_pg.rules import backoff
from qlog_pg.rules.answers import RELEASE, Answer, answer_for, answer_for_snooze
from qlog_pg.rules.errors import Blameless, brief_reason, full_reason, is_conflict, is_permanent


def with_state(state, message="it failed"):
    return type("Failure", (Exception,), {"sqlstate": state})(message)


@pytest.mark.parametrize(
    "error, facts, answer",
    [
        (ValueError("no"), {}, Answer("nack", "ValueError: no")),
        (Reject("bad"), {}, Answer("reject", "bad")),
        (Reject(), {}, Answer("reject", "Reject()")),
        (Blameless("gone"), {}, RELEASE),
        (Reject("bad"), {"is_excused": True}, RELEASE),
    ],
)
def test_answer_for(error, facts, answer):
    assert answer_for(error, **facts) == answer


@pytest.mark.parametrize("state", ["40001", "40P01", "55P03", "53100", "53200"])
def test_a_conflict_is_left_to_the_server(state):
    error = with_state(state)
    assert answer_for(error) == Answer("conflict", full_reason(error), sqlstate=state)


@pytest.mark.parametrize(
    "state, words",
    [
        ("53100", "could not push to a queue"),
        ("53200", "could not commit queue work"),
        ("53400", 'queue "mail" is full'),
        ("55000", 'queue "mail" is paused'),
    ],
)
def test_a_push_that_qlog_refuses_for_now_waits(state, words):
    wrapper = RuntimeError("could not send")
    wrapper.__cause__ = with_state(state, words)
    for error in wrapper, wrapper.__cause__:
        answer = answer_for(error)
        assert (answer.kind, answer.sqlstate, words in answer.detail) == ("conflict", state, True)
    assert answer_for(ValueError(words)).kind == "nack"


def test_other_errors_with_the_state_of_a_refused_push_count():
    assert answer_for(with_state("55000")).kind == "nack"
    assert answer_for(with_state("53400", "size exceeds temp_file_limit")).kind == "nack"


def test_snooze():
    assert answer_for_snooze(Snooze("1 h")) == Answer("release", "1 h")
    assert answer_for_snooze(Snooze(timedelta(minutes=1))) == Answer("release", "60.000000 s")
    pytest.raises(ValueError, answer_for_snooze, Snooze("1h30"))
    pytest.raises(TypeError, answer_for_snooze, Snooze([]))


def test_the_state_of_an_error_is_found_inside_that_of_an_orm():
    wrapper = type("OperationalError", (Exception,), {"__module__": "django.db.utils"})()
    own = ValueError()
    wrapper.__cause__ = own.__cause__ = with_state("40P01")
    assert (is_conflict(wrapper), is_conflict(own)) == (True, False)
    assert [is_permanent(with_state(each)) for each in ("42501", "57P01", 42)] == [
        True,
        False,
        False,
    ]


def test_a_reason_has_causes_and_frames_and_fits_the_server():
    try:
        try:
            {}["key"]
        except KeyError as cause:
            raise ValueError("ü\0" * 1000) from cause
    except ValueError as error:
        headline, cause, frame = full_reason(error).split("\n")
        assert brief_reason(error) == "ü" * 512
    assert (headline, cause) == ("ValueError: " + "ü" * 194, "caused by KeyError: 'key'")
    assert frame.startswith("  at test_a_reason_has_causes") and "unit/test_answers.py" in frame


def test_pauses_and_retries_of_a_batch_have_a_limit():
    assert [backoff.retry_pause(count, chance=0) for count in (1, 2, 5, 99)] == [0.2, 0.4, 3.2, 3.2]
    assert [backoff.retry_of_batch(count) for count in (1, 6, 7)] == [1, 6, 6]


def test_put_offs_count_each_attempt_and_forget_the_oldest(monkeypatch):
    monkeypatch.setattr(backoff, "REMEMBERED", 2)
    count = backoff.PutOffs().count
    first, retry, other = ["a", "", 1], ["a", "", 2], ["b", "", 1]
    assert [count([first]), count([first, retry]), count([other])] == [1, 2, 1]
    assert [count([retry]), count([first])] == [2, 1]
