"""The same random calls through a Producer, and one by one with push(). They must end alike."""

import itertools
import json
import os
import random
import uuid
from contextlib import closing
from datetime import datetime, timedelta, timezone
from unittest import mock

import psycopg
import pytest
from producing import Relay, Tasks, Threads, ending
from qlog_pg import OutcomeUnknown, push
from qlog_pg.db.producer_connection import ProducerConnection
from support import _db, as_admin, sql, until

KINDS = ["first", "second", "full", "paused", "missing"]
JSON = [1, 'é\x1e"\\\0', {"text": "x" * 300}]
BYTES = [b"", b"\0\\\xff" * 300]
LATER = datetime(2100, 1, 1)


@pytest.fixture(scope="module", autouse=True)
def without_auto_create():
    def set_to(value):
        as_admin(f"ALTER SYSTEM SET qlog.auto_create = {value}")
        as_admin("SELECT pg_reload_conf()")

    set_to("off")
    until(lambda: _db.execute("SHOW qlog.auto_create").fetchone() == ("off",))
    yield
    set_to("DEFAULT")


def faulty_dumps(value):
    """Only the headers are right."""
    return json.dumps(value) if isinstance(value, dict) and "n" in value else "1\x1e2"


def random_bursts(chance, may_replace):
    """Each call is a kind of queue, a payload and options. Its headers have its number."""
    numbers = itertools.count()

    def pick(*choices):
        return chance.choice(choices)

    def rarely(usual, *rare):
        return pick(*rare) if chance.random() < 0.08 else usual

    def call(payloads):
        repeat = "replace" if may_replace else "ignore"
        options = {
            "headers": {"n": next(numbers)},
            "partition": rarely(pick(None, "a", 7, "NULL", '"{\\,'), "a\0", "x" * 2000, "\ud800"),
            "dedup_id": pick(None, None, chance.randrange(40)),
            "on_duplicate": rarely(pick(None, "error", repeat), "wrong"),
            "ttl": rarely(pick(None, timedelta(hours=1)), "soon", "-1 s"),
            "deliver_at": rarely(None, LATER, LATER.replace(tzinfo=timezone.utc)),
            "dumps": rarely(json.dumps, faulty_dumps),
        }
        kind = rarely(pick("first", "first", "second"), "full", "paused", "missing")
        return kind, rarely(pick(*payloads), b"\1\0\2", {1}, None), options

    def burst(size):
        payloads = pick(JSON, JSON, BYTES)
        return [call(payloads) for _ in range(size)]

    return [burst(size) for size in (1, 2, 16, 16, 16, 40, 40, 130)]


def new_queues():
    """Make a queue of each kind, and return the common beginning of their names."""
    prefix = uuid.uuid4().hex
    options = {"first": {}, "second": {}, "full": {"max_bytes": 0}, "paused": {}}
    for kind, own in options.items():
        sql("SELECT qlog.queue_create(%s, %s::jsonb)", prefix + kind, json.dumps(own))
    sql("SELECT qlog.queue_pause(%s::text, 'both')", prefix + "paused")
    return prefix


def stored(prefix):
    """Return the messages of the queues, in the order of their pushes within each partition."""
    return sql(
        """SELECT message_id, (headers->>'n')::int, substr(queue, 33), partition, payload::text,
                  payload_bytes, dedup_id, state, expires_at IS NULL
           FROM qlog.qlog_messages WHERE queue = ANY (%s) ORDER BY 3, 4, message_id""",
        [prefix + kind for kind in KINDS],
    )


def comparable(endings, messages):
    """Ids differ between the twins. Each is replaced by the number of the message that has it."""
    numbers = {message_id: n for message_id, n, *_ in messages}
    return (
        [type(each) if isinstance(each, Exception) else numbers.get(each) for each in endings],
        [columns for _, *columns in messages],
    )


def check_twins(flavor, has_faults):
    """Return how the calls have ended, and the numbers of those whose messages are stored."""
    chance = random.Random(os.environ.get("QLOG_SEED", "1"))
    bursts = random_bursts(chance, may_replace=not has_faults)
    shared, alone = new_queues(), new_queues()
    endings = []
    with closing(Relay(shared)) as relay, closing(flavor(relay.conninfo)) as producer:
        if has_faults:
            relay.fault = lambda: chance.choice(["reply", "reply", "request", *[None] * 20])
        for burst in bursts:
            endings += producer.at_once([(shared + kind, *rest) for kind, *rest in burst])

    # A call with an unknown outcome has happened once or not at all. The twin follows suit.
    messages = stored(shared)
    numbers = {n for _, n, *_ in messages}
    twin_endings = []
    for n, (kind, payload, options) in enumerate(itertools.chain(*bursts)):
        is_unknown = isinstance(endings[n], OutcomeUnknown)
        happens = not is_unknown or n in numbers
        twin = happens and ending(push, _db, alone + kind, payload, **options)
        twin_endings.append(endings[n] if is_unknown else twin)
    assert comparable(endings, messages) == comparable(twin_endings, stored(alone))
    return endings, numbers


@pytest.mark.parametrize("flavor", [Threads, Tasks])
class TestTwins:
    def test_each_call_ends_as_if_it_had_been_made_alone(self, flavor):
        endings, _ = check_twins(flavor, has_faults=False)
        states = {each.sqlstate for each in endings if isinstance(each, psycopg.Error)}
        assert states >= {"22P02", "23505", "42704", "53400", "55000"}
        assert OutcomeUnknown.sqlstate not in states

    def test_a_lost_request_or_reply_repeats_nothing(self, flavor):
        endings, numbers = check_twins(flavor, has_faults=True)
        assert any(isinstance(endings[n], OutcomeUnknown) for n in numbers)


def test_the_twin_notices_a_producer_that_repeats_a_group_after_a_lost_reply():
    run = ProducerConnection.run

    async def run_and_repeat(connection, *arguments):
        try:
            return await run(connection, *arguments)
        except psycopg.Error:
            if connection.is_open():
                raise
        await connection.open()
        return await run_and_repeat(connection, *arguments)

    with (
        mock.patch.object(ProducerConnection, "run", run_and_repeat),
        pytest.raises(AssertionError),
    ):
        check_twins(Tasks, has_faults=True)
