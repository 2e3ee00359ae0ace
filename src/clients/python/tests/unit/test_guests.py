"""Which jobs are suspects, and the turns of guests and last attempts. The test sets the clock."""

from qlog_pg.rules.guests import Guests, is_suspect, must_run_alone


def barred(guests, seconds, last_attempts):
    """Hold a suspect up once a second, and return the seconds in which last attempts are barred."""
    return [
        second
        for second in seconds
        if guests.note_held_up(second, last_attempts) or guests.bars_last_attempts(second)
    ]


def test_two_expiries_make_a_guest_and_four_or_a_last_attempt_a_job_that_runs_alone():
    def kinds(is_last):
        return [is_suspect(n, is_last) and "GA"[must_run_alone(n, is_last)] for n in range(5)]

    assert kinds(False) == [False, False, "G", "G", "A"]
    assert kinds(True) == [False, "A", "A", "A", "A"]


def test_a_long_last_attempt_causes_one_bar_and_its_end_a_longer_one():
    guests = Guests()
    assert barred(guests, range(100), ["long"]) == [0, 1, 2, 3, 4]
    assert barred(guests, range(100, 310), ["next"]) == [*range(100, 300)]


def test_a_bar_ends_if_its_suspect_does_not_come_again():
    guests = Guests()
    barred(guests, range(100), ["long"])
    barred(guests, [100], ["next"])
    assert [guests.bars_last_attempts(second) for second in (119, 120)] == [True, False]


def test_after_a_guest_the_last_attempts_get_as_much_time():
    guests, running = Guests(), ["guest"]
    guests.note_start(0, lambda: bool(running))
    assert [guests.pass_delay(second) for second in (0, 0.7, 60)] == [0.05, 0.7, 10]
    assert guests.bars_last_attempts(60)
    running.clear()
    assert not guests.has_guest(60)
    assert barred(guests, range(60, 130), ["other"]) == [120, 121, 122, 123, 124]
