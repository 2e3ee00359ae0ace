"""The uses that gaps.py measures. Each function prepares one side, and returns its work."""
import json
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from gap_sides import Side, Work, order, scaled
from measure import NODE_PROGRAM

HERE = Path(__file__).parent
LATER = "now() + '1 h' + abs(hashint4(i) % 86400) * interval '1 s'"
SIZES = {"50 B": (50, 50000), "2 kB": (2000, 5000), "20 kB": (20000, 500), "1 MB": (10**6, 10)}  # bytes and messages


class Row(NamedTuple):
    prepare: Callable[[Side], Work]
    payload_type: str = "jsonb"  # in the table


# Pushing


def push_stored(side: Side, size: str, payload_type: str) -> Work:
    source = side.source(scaled(SIZES[size][1]), SIZES[size][0], payload_type)
    return lambda: side.changed(f"{side.push('p')} FROM {source}") > 0


def push_built(side: Side, **columns: str) -> Work:
    push = side.push("jsonb_build_object('number', i, 'user', hashint4(i), 'kind', 'mail')", **columns)
    return lambda: side.changed(f"{push} FROM generate_series(1, {scaled(100000)}) i") > 0


def push_singly(side: Side, size: int, n: int) -> Work:
    return side.each(side.pick("SELECT queue_push('q', %s::text)", "INSERT INTO jobs (payload) VALUES (%s::jsonb) RETURNING id"),
                     (order(side.chance, i, size) for i in range(scaled(n))))


def push_batches(side: Side) -> Work:
    return side.each(side.pick("SELECT queue_push_batch('q', %s::text[])", "INSERT INTO jobs (payload) SELECT unnest(%s::text[])::jsonb RETURNING id"),
                     ([order(side.chance, i, 300) for i in range(100)] for _ in range(scaled(300))))


def push_by_trigger(side: Side) -> Work:
    side.sql(f"CREATE TABLE extra AS SELECT i AS id, md5(i::text) AS name, i * 1.25 AS balance, now() AS seen FROM generate_series(1, {scaled(30000)}) i")
    side.sql("""CREATE OR REPLACE FUNCTION publish() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                INSERT INTO jobs (payload) VALUES (jsonb_build_object('op', TG_OP, 'table', TG_TABLE_NAME, 'new', NEW, 'old', OLD)); RETURN NULL; END $$""")
    function = side.pick("queue_push_row('q')", "publish()")
    side.sql(f"CREATE TRIGGER publish AFTER UPDATE ON extra FOR EACH ROW EXECUTE FUNCTION {function}")
    return lambda: side.changed("UPDATE extra SET balance = balance + 1")


def push_by_copy(side: Side) -> Work:
    lines = "".join(order(side.chance, i, 300) + "\n" for i in range(scaled(50000)))
    side.sql("CREATE FOREIGN TABLE loading (payload jsonb) SERVER queue_copy OPTIONS (queue 'q')")

    def work() -> None:
        with side.db.cursor().copy(f"COPY {side.pick('loading', 'jobs')} (payload) FROM STDIN") as copy:
            copy.write(lines)
    return work


def replace(side: Side) -> Work:
    side.fill(scaled(50000), due=LATER, dedup_id="'order ' || i")
    side.needs_vacuum = True
    return side.each(side.pick(
        "SELECT queue_push('q', '1', dedup_id => %s::text, delay => '1 h', on_duplicate => 'replace')",
        """INSERT INTO jobs (payload, dedup_id) VALUES ('1', %s)
           ON CONFLICT (queue, dedup_id) WHERE dedup_id IS NOT NULL DO UPDATE SET payload = excluded.payload, visible_at = now() + '1 h'"""),
        side.sample("dedup_id", 500))


# Consuming


def drain(side: Side, size: int, n: int, batch: int, columns: str = "payload::text") -> Work:
    side.fill(scaled(n), size)

    def work() -> int:
        done = 0
        while rows := side.pop(batch, columns):
            side.ack(rows)
            done += len(rows)
        return done
    return work


def ack_elsewhere(side: Side, size: int) -> Work:
    """Ten other connections take turns to acknowledge the messages of a lease, as those of a runner do."""
    import psycopg

    side.fill(scaled(2000), size)
    ack = side.pick("SELECT queue_ack(%s::bigint, ARRAY[%s::uuid])", "DELETE FROM jobs WHERE id IN (%s, %s)")
    others = [psycopg.connect(autocommit=True, user="app") for _ in range(10)]

    def work() -> int:
        done = 0
        while rows := side.pop(50):
            done += sum(others[i % len(others)].execute(ack, row[:2], prepare=True).rowcount for i, row in enumerate(rows))
        for other in others:
            other.close()
        return done
    return work


def retry(side: Side) -> Work:
    """The first retry comes at once."""
    side.fill(scaled(1000))
    nack = side.pick("SELECT queue_nack(%s::bigint, reason => 'timed out')",
                     "UPDATE jobs SET is_leased = false, visible_at = pushed_at, last_error = 'timed out' WHERE id = %s")

    def work() -> None:
        for _ in range(scaled(1000)):
            side.sql(nack, side.pop()[0][0])
            side.ack(side.pop())
    return work


def pop_and_update(side: Side) -> Work:
    """A statement that reads a table makes the pop mind its snapshot."""
    n = scaled(1000)
    side.fill(n)
    side.sql(f"CREATE TABLE extra AS SELECT i, 0 AS done FROM generate_series(0, {n}) i; CREATE INDEX ON extra (i); ANALYZE extra")
    side.needs_vacuum = True
    pop = side.pick("SELECT payload FROM queue_pop('q', %s, auto_ack => true)",
                    """DELETE FROM jobs WHERE id = (SELECT id FROM jobs WHERE queue = 'q' AND NOT is_dead ORDER BY visible_at LIMIT %s FOR UPDATE SKIP LOCKED)
                       RETURNING payload""")
    return side.each(f"WITH job AS ({pop}) UPDATE extra SET done = 1 WHERE i = (SELECT (payload->>'number')::int FROM job)", [1] * n)


def for_each_id(side: Side, ids: str, ours: str, theirs: str) -> Work:
    """One transaction makes a call for each row of a query, in random order."""
    side.sql(f"CREATE TABLE extra AS WITH chosen AS ({ids}) SELECT * FROM chosen ORDER BY md5(message_id::text)")
    side.needs_vacuum = True
    call = side.pick(f"PERFORM {ours}", f"{theirs} WHERE id = job.message_id")
    return lambda: side.sql(f"DO $$ DECLARE job record; BEGIN FOR job IN TABLE extra LOOP {call}; END LOOP; END $$")


def answer_each(side: Side, ours: str, theirs: str) -> Work:
    side.fill(scaled(1000))
    return for_each_id(side, side.pop_sql(str(scaled(1000)), "attempt"), ours, theirs)


def remove_each_letter(side: Side, function: str, theirs: str) -> Work:
    side.fill(scaled(1000))
    side.kill_all()
    return for_each_id(side, f"SELECT {side.pick('message_id', 'id AS message_id')} FROM {side.messages}",
                       f"{function}('q', message_ids => ARRAY[job.message_id])", theirs)


def redrive(side: Side, **columns: str) -> Work:
    side.fill(scaled(50000), singly=False, size=300, **columns)
    side.kill_all()
    side.needs_vacuum = True
    return lambda: side.changed(side.pick("SELECT queue_redrive('q')", "UPDATE jobs SET is_dead = false, attempt = 0, visible_at = now() WHERE is_dead")) > 0


# Looking at messages, and changing them


def scan(side: Side, query: str, n: int = 100000, size: int = 300, **columns: str) -> Work:
    side.fill(scaled(n), size, False, **columns)
    text = query.format(side.messages)
    side.sql(text)
    return lambda: [side.sql(text) for _ in range(3)]


def page(side: Side, column: str) -> Work:
    side.fill(scaled(50000), singly=True)
    if not side.is_qlog:
        side.sql(f"CREATE INDEX ON jobs (queue, {column})")
    return side.each(f"SELECT payload FROM {side.messages} WHERE queue = %s ORDER BY {column} LIMIT 50", ["q"] * 20)


def by_value(side: Side, statement: str, column: str, singly: bool = True, due: str = "NULL") -> Work:
    n = scaled(50000)
    side.fill(n, singly=singly, due=due, key=f"'k' || i % {n // 5 + 1}" if column == "partition" else "NULL",
              dedup_id="'order ' || i" if column == "dedup_id" else "NULL")
    column = side.pick(column, column.removeprefix("message_"))
    values = side.sample(column, 500)
    side.needs_vacuum = not statement.startswith("SELECT")

    # The first search builds an index.
    side.sql(f"SELECT FROM {side.messages} WHERE queue = 'q' AND {column} = %s", values[0])
    return side.each(f"{statement.format(side.messages)} WHERE queue = 'q' AND {column} = %s", values)


def change_many(side: Side, statement: str, **columns: str) -> Work:
    side.fill(scaled(100000), 300, False, **columns)
    side.needs_vacuum = True
    return lambda: side.changed(statement.format(side.messages))


def cancel(side: Side) -> Work:
    side.fill(scaled(50000), singly=True, due=LATER)
    side.needs_vacuum = True
    return side.each(side.pick("SELECT queue_cancel('q', %s)", "DELETE FROM jobs WHERE id = %s"), side.sample(side.pick("message_id", "id"), 500))


def dump(side: Side, **columns: str) -> Work:
    side.fill(scaled(100000), 300, False, **columns)
    return lambda: subprocess.run(["pg_dump", "--exclude-table-data=source_*"], check=True, stdout=subprocess.DEVNULL).returncode


# Statistics

COUNTS = """SELECT queue, count(*), count(*) FILTER (WHERE visible_at <= now()), count(*) FILTER (WHERE is_leased), count(*) FILTER (WHERE is_dead),
            min(pushed_at) FROM jobs {} GROUP BY queue"""


def fill_queues(side: Side) -> None:
    """Give each of many queues 20 messages."""
    n = min(scaled(1000), 3000)
    source = side.source(20 * n)
    if side.is_qlog:
        for first in range(0, n, 100):
            side.sql(f"SELECT count(queue_push('q' || i % {n}, p)) FROM {source} WHERE i % {n} BETWEEN {first} AND {first + 99}")
    else:
        side.sql(f"INSERT INTO jobs (queue, payload) SELECT 'q' || i % {n}, p FROM {source}; CREATE INDEX ON jobs (queue)")
        side.sql("VACUUM ANALYZE jobs")


def statistics(side: Side, view: str, condition: str, times: int) -> Work:
    fill_queues(side)
    text = side.pick(f"SELECT * FROM {view} WHERE {condition}", COUNTS.format(f"WHERE {condition}"))
    side.sql(text)
    return lambda: all(side.sql(text) for _ in range(times))


def keys_of_small_queue(side: Side) -> Work:
    side.fill(scaled(100000), 50, key="i")
    side.sql(side.pick("SELECT queue_push('small', '1', 'k' || i)", "INSERT INTO jobs (queue, payload, partition) SELECT 'small', '1', 'k' || i") +
             " FROM generate_series(1, 10) i")
    return side.each(side.pick("SELECT partition, ready FROM qlog_stat_partitions WHERE queue = %s AND ready > 0",
                               "SELECT partition, count(*) FROM jobs WHERE queue = %s AND partition IS NOT NULL GROUP BY 1"), ["small"] * 2000)


# Outcomes and flows


def outcomes(side: Side, running: int) -> Work:
    n = scaled(1000)
    side.fill(n + scaled(running), singly=True)
    side.sql("CREATE TABLE extra (job bigint PRIMARY KEY, result jsonb, at timestamptz DEFAULT now()); CREATE INDEX ON extra (at)")
    for _ in range(scaled(running)):
        side.pop()
    finish = side.pick("SELECT job_ack(%s::bigint, %s, '3')",
                       "WITH done AS (DELETE FROM jobs WHERE id = %s RETURNING id) INSERT INTO extra SELECT %s, '3' FROM done")
    return lambda: sum(side.changed(finish, *side.pop()[0][:2]) for _ in range(n))


def flow_members(side: Side, in_batch: bool) -> Work:
    source = side.source(scaled(3000))
    members = f"flow_push_batch(flow, 'q', ARRAY(SELECT p::text FROM {source}))" if in_batch else f"{source}, flow_push(flow, 'q', p)"
    return lambda: side.changed(side.pick(f"SELECT FROM flow_open('ends') flow, {members}",
                                          f"INSERT INTO jobs (payload, partition) SELECT p, 'flow' FROM {source}"))


# The packages


def run_in_new_session(statement: str, calls: list[list[Any]]) -> int:
    import psycopg

    with psycopg.connect(autocommit=True, user="app", prepare_threshold=None) as db:
        return len([db.execute(statement, values) for values in calls])


def package_calls(side: Side, package: str, function: str) -> Work:
    """Both sides begin with a new session, and prepare no statement."""
    n = scaled(1000)
    if function == "queue_counts":
        fill_queues(side)
    else:
        side.fill(scaled(5000))
    if function == "dead_letters":
        side.kill_all()
    ids = side.sample(side.pick("message_id::text", "id"), n)
    theirs, calls = {
        "push": ("INSERT INTO jobs (queue, payload) VALUES (%s, to_jsonb(%s::text)) RETURNING id", [["q", "text"]] * n),
        "queue_counts": (COUNTS.format("WHERE queue = %s"), [["q0"]] * n),
        "job_cancel": ("DELETE FROM jobs WHERE queue = %s AND id = %s", [["q", each] for each in ids]),
        "dead_letters": ("SELECT * FROM jobs WHERE queue = %s AND is_dead ORDER BY id LIMIT 100", [["q"]] * n),
    }[function]
    if not side.is_qlog:
        side.needs_vacuum = function == "job_cancel"
        return partial(run_in_new_session, theirs, calls)
    command = [sys.executable, str(HERE / "gaps_python.py")] if package == "Python" else [NODE_PROGRAM, str(HERE / "gaps_node.mjs")]
    return lambda: int(subprocess.run([*command, function], input=json.dumps(calls), text=True, check=True, stdout=subprocess.PIPE).stdout)


COUNT = "SELECT count(*) FROM {} WHERE queue = 'q'"
FIELD = COUNT + " AND payload->>'number' = '77'"
FIND, DELETE, RESCHEDULE = "SELECT payload FROM {}", "DELETE FROM {}", "UPDATE {} SET visible_at = now() + '1 h'"
ONE_ID = "job.lease_id, ARRAY[job.message_id]"

ROWS: dict[str, Row] = {
    **{f"push stored {kind}, {size}": Row(partial(push_stored, size=size, payload_type=kind), kind) for kind in ("json", "jsonb") for size in SIZES},
    "push in bulk": Row(push_built),
    "push in bulk, 1,000 keys": Row(partial(push_built, key="hashint4(i) % 500")),
    "push in bulk, a key each": Row(partial(push_built, key="md5(i::text)")),
    "push in bulk, a delay each": Row(partial(push_built, due=LATER)),
    "push in bulk, a dedup id each": Row(partial(push_built, dedup_id="md5(i::text)")),
    "push by a trigger": Row(push_by_trigger),
    "push by COPY": Row(push_by_copy),
    "push singly": Row(partial(push_singly, size=300, n=2000)),
    "push singly, 20 kB": Row(partial(push_singly, size=20000, n=500)),
    "push batches of 100": Row(push_batches),
    "push a replacement": Row(replace),
    **{f"pop {what}, {name}": Row(partial(drain, size=size, n=n, batch=min(100, 2 * 10**6 // size), columns=columns))
       for what, columns in (("payloads", "payload::text"), ("a field", "payload->>'number'")) for name, (size, n) in SIZES.items()},
    "pop and ack singly": Row(partial(drain, size=300, n=1000, batch=1)),
    "pop, and ack elsewhere, 7 kB": Row(partial(ack_elsewhere, size=7000)),
    "pop, nack, pop and ack": Row(retry),
    "pop and update a row": Row(pop_and_update),
    "each: ack": Row(partial(answer_each, ours=f"queue_ack({ONE_ID})", theirs="DELETE FROM jobs")),
    "each: nack": Row(partial(answer_each, ours=f"queue_nack({ONE_ID}, '1 h')", theirs="UPDATE jobs SET is_leased = false, visible_at = now() + '2 h'")),
    "each: reject": Row(partial(answer_each, ours=f"queue_reject({ONE_ID})", theirs="UPDATE jobs SET is_dead = true")),
    "each: delete": Row(partial(answer_each, ours="queue_delete('q', ARRAY[job.message_id])", theirs="DELETE FROM jobs")),
    "each: redrive": Row(partial(remove_each_letter, function="queue_redrive", theirs="UPDATE jobs SET is_dead = false")),
    "each: purge": Row(partial(remove_each_letter, function="queue_purge_dead", theirs="DELETE FROM jobs")),
    "redrive all": Row(redrive),
    "redrive all, a key each": Row(partial(redrive, key="i")),
    "count": Row(partial(scan, query=COUNT)),
    "count, 20,000 keys": Row(partial(scan, query=COUNT, key="i / 5")),
    "count, delayed": Row(partial(scan, query=COUNT, due=LATER)),
    "filter on a field": Row(partial(scan, query=FIELD)),
    "filter on a field, 2 kB": Row(partial(scan, query=FIELD, n=5000, size=2000)),
    "filter on a field, 10,000 keys": Row(partial(scan, query=FIELD, key="hashint4(i) % 5000")),
    "filter by containment": Row(partial(scan, query=COUNT + " AND payload::jsonb @> jsonb_build_object('number', 77)")),
    "page by visible_at": Row(partial(page, column="visible_at")),
    "page by pushed_at": Row(partial(page, column="pushed_at")),
    "page by pushed_at, newest first": Row(partial(page, column="pushed_at DESC")),
    **{f"{verb} by {column}": Row(partial(by_value, statement=statement, column=column))
       for verb, statement in (("find", FIND), ("delete", DELETE), ("reschedule", RESCHEDULE)) for column in ("message_id", "partition", "dedup_id")},
    "find by message_id, pushed in bulk": Row(partial(by_value, statement=FIND, column="message_id", singly=False)),
    "delete by partition, delayed": Row(partial(by_value, statement=DELETE, column="partition", due=LATER)),
    "delete by dedup_id, delayed": Row(partial(by_value, statement=DELETE, column="dedup_id", due=LATER)),
    "cancel": Row(cancel),
    "delete half of the keys": Row(partial(change_many, statement=DELETE + " WHERE queue = 'q' AND partition LIKE 'a%'", key="chr(97 + i % 2) || i")),
    "delete by a field": Row(partial(change_many, statement=DELETE + " WHERE queue = 'q' AND (payload->>'number')::int % 2 = 0")),
    "reschedule all": Row(partial(change_many, statement=RESCHEDULE + " WHERE queue = 'q'")),
    "dump": Row(dump),
    "dump, a key each": Row(partial(dump, key="i")),
    "statistics of all queues": Row(partial(statistics, view="qlog_stat_queues", condition="true", times=20)),
    "statistics of one queue": Row(partial(statistics, view="qlog_stat_queues", condition="queue = 'q0'", times=5000)),
    "statistics of one group": Row(partial(statistics, view="qlog_stat_consumer_groups", condition="queue = 'q0'", times=5000)),
    "options of one queue": Row(partial(statistics, view="qlog_queues", condition="queue = 'q0'", times=5000)),
    "keys of a small queue": Row(keys_of_small_queue),
    "outcome": Row(partial(outcomes, running=0)),
    "outcome, beside 500 running jobs": Row(partial(outcomes, running=500)),
    "flow_push for each row": Row(partial(flow_members, in_batch=False)),
    "flow_push_batch": Row(partial(flow_members, in_batch=True)),
    **{f"{package}: {function}": Row(partial(package_calls, package=package, function=function))
       for package in ("Python", "Node.js") for function in ("push", "queue_counts", "job_cancel", "dead_letters")},
}
