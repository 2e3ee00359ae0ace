"""What a page for support learns of an order from history() alone."""

import uuid
from datetime import UTC, datetime

import pytest
from qlog_pg import Retry, Runner, ensure_queue, history, job_cancel, pause_queue, push, push_batch
from support import _db, until


@pytest.fixture
def queue():
    name = f"q{uuid.uuid4().hex}"
    ensure_queue(_db, name, {"retry_limit": 1})
    return name


def states(found):
    return [(job.message_id, job.state) for job in found.unfinished]


def decline(job):
    try:
        try:
            raise OSError("no route")
        except OSError as cause:
            raise TimeoutError("bank timed out") from cause
    except TimeoutError as error:
        raise Retry("0 s") from error


def test_jobs_that_wait_are_found_by_each_key(queue):
    first, second = push_batch(_db, queue, [1, 2], partitions=[7, 7], dedup_ids=["a", "b"])
    later = push(_db, queue, 3, dedup_id="c", delay="1 h", priority=-5)
    found = history(_db, queue, dedup_id="c")
    [job] = found.unfinished
    assert (job.message_id, job.state, job.priority, job.summary) == (later, "delayed", -5, None)
    assert job.pushed_at <= datetime.now(UTC) < job.visible_at and found.events == []
    assert history(_db, queue, later) == found
    assert states(history(_db, queue, partition=7)) == [(first, "ready"), (second, "ready")]
    assert states(history(_db, queue, partition=7, limit=1)) == [(second, "ready")]
    assert states(history(_db, queue, partition=7, dedup_id="c")) == []
    pause_queue(_db, queue, partition=7)
    [job] = history(_db, queue, first).unfinished
    assert (job.state, job.visible_at) == ("paused", None)


def test_an_expiry_shows_once_before_and_after_a_pop(queue):
    job = push(_db, queue, 1, dedup_id="a", ttl="1 ms")
    until(lambda: not history(_db, queue, job).unfinished)
    for _ in range(2):
        events = history(_db, queue, dedup_id="a").events
        assert [(event.message_id, event.outcome) for event in events] == [(job, "expired")]
        Runner("", {queue: decline}).drain()


def test_a_death_has_its_error_in_one_line_and_with_its_stack(queue):
    push(_db, queue, 1, dedup_id="a")
    Runner("", {queue: decline}).drain()
    found = history(_db, queue, dedup_id="a")
    summary = "TimeoutError: bank timed out"
    assert [(event.outcome, event.summary) for event in found.events] == [
        ("failed", summary),
        ("failed", summary),
        ("dead", summary),
    ]
    [job] = found.unfinished
    assert (job.state, job.summary, job.last_error) == ("dead", summary, found.events[-1].detail)
    assert job.last_error.startswith(f"{summary}\ncaused by OSError: no route\n  at decline ")


def test_a_dead_job_is_pushed_again_as_the_guide_says(queue):
    dead = push(_db, queue, "wrong", dedup_id="a")
    Runner("", {queue: decline}).drain()
    assert push(_db, queue, "right", dedup_id="a") == dead
    new = push(_db, queue, "right", dedup_id="a", on_duplicate="replace")
    assert states(history(_db, queue, dedup_id="a")) == [(dead, "dead"), (new, "ready")]
    assert job_cancel(_db, queue, dead)
    assert push(_db, queue, "again", dedup_id="a") == new
    assert states(history(_db, queue, dedup_id="a")) == [(new, "ready")]
