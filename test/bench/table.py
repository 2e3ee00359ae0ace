"""qlog_messages beside a table, and calls by id at two sizes of the backlog."""
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from measure import REPS, compare, doc, fill, pgbench, psql, script

LARGEST = int(os.environ.get("LARGEST", "1000000"))
SMALL, IDS = 1000, 1000
PICK = "\\set n random(1, %d)\n" % IDS
ID = "(SELECT id FROM sample_{queue} WHERE n = :n)"
BY_ID = [("queue_peek_message", "SELECT payload FROM queue_peek_message('{queue}', %s);\n" % ID),
         ("SELECT by id", "SELECT payload FROM qlog_messages WHERE queue = '{queue}' AND message_id = %s;\n" % ID),
         ("SELECT of an unknown id", "SELECT payload FROM qlog_messages WHERE queue = '{queue}' "
          "AND message_id = overlay(%s::text PLACING 'ffff' FROM 33)::uuid;\n" % ID)]

# Each of these commits, and so uses up its id. A sample lasts for all repetitions of all of them.
NEXT = "(SELECT id FROM sample_{queue} WHERE n = (SELECT nextval('next_{queue}')))"
CHANGES = [("DELETE by id", "DELETE FROM qlog_messages WHERE queue = '{queue}' AND message_id = %s;\n" % NEXT),
           ("UPDATE by id", "UPDATE qlog_messages SET visible_at = now() + '1 h' WHERE queue = '{queue}' AND message_id = %s;\n" % NEXT),
           ("queue_delete", "SELECT queue_delete('{queue}', ARRAY[%s]);\n" % NEXT),
           ("queue_reschedule", "SELECT queue_reschedule('{queue}', ARRAY[%s], now() + '1 h');\n" % NEXT)]


@contextmanager
def old_snapshot() -> Iterator[None]:
    """Another session holds a snapshot meanwhile."""
    with subprocess.Popen(["psql", "-XqAt"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        assert session.stdin and session.stdout
        session.stdin.write("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;\n")
        session.stdin.flush()
        session.stdout.readline()
        yield


def seconds(sql: str) -> float:
    began = time.monotonic()
    psql(sql)
    return time.monotonic() - began


def rate(sql: str, rows: int) -> Callable[[], float]:
    return lambda: rows / seconds(sql)


def case_scan() -> None:
    """Rows a second that one process reads from qlog_messages, and from a table with the same rows."""
    fill("scanned", LARGEST)
    psql("CREATE TABLE twin AS TABLE qlog_messages; VACUUM ANALYZE twin; ALTER SYSTEM SET max_parallel_workers_per_gather = 0;"
         "SELECT pg_reload_conf();")
    queries = [("count", "SELECT count(*) FROM %s WHERE queue = 'scanned'"),
               ("group by state", "SELECT state, count(*), min(pushed_at) FROM %s WHERE queue = 'scanned' GROUP BY state"),
               ("filter on the payload", "SELECT count(*) FROM %s WHERE queue = 'scanned' AND payload->>'tenant' = 'none'")]
    for name, query in queries:
        compare(name, ">= 0.5", rate(query % "qlog_messages", LARGEST), rate(query % "twin", LARGEST), "or 500,000 a second")
    with old_snapshot():
        count = queries[0][1]
        compare("count, old snapshot", ">= 0.5", rate(count % "qlog_messages", LARGEST), rate(count % "twin", LARGEST))


def fill_and_sample(queue: str, total: int) -> None:
    """Fill a queue, and keep the ids of IDS messages, evenly spread, in the table sample_QUEUE."""
    fill(queue, total - 1)
    newest = psql(f"SELECT queue_push('{queue}', '{doc(1)}')")
    first = psql(f"SELECT extract(epoch FROM clock_timestamp() - now()) FROM queue_peek_message('{queue}', '{newest}')")
    print("%d messages: the first look-up of the newest takes %.1f ms" % (total, float(first) * 1000), flush=True)
    psql(f"""CREATE TABLE sample_{queue} AS SELECT row_number() OVER (ORDER BY md5(position::text)) AS n, message_id AS id FROM qlog_messages
             WHERE queue = '{queue}' AND position % {total // IDS} = 0;
             ALTER TABLE sample_{queue} ADD PRIMARY KEY (n); ANALYZE sample_{queue}; CREATE SEQUENCE next_{queue};
             SELECT count(*) FROM sample_{queue}, queue_peek_message('{queue}', id);""")


def calls(sql: str, queue: str, each: int | None = None) -> Callable[[], float]:
    path = script(queue, PICK + sql.format(queue=queue))
    return lambda: pgbench(path, 1, each=each)


def case_by_id() -> None:
    """Calls a second by id, with ten times LARGEST waiting messages and with a thousand."""
    fill_and_sample("small", SMALL)
    fill_and_sample("large", 10 * LARGEST)
    for name, sql in BY_ID:
        compare(name, ">= 0.5", calls(sql, "large"), calls(sql, "small"), "the peer is the small queue")
    with old_snapshot():
        compare("SELECT by id, old snapshot", ">= 0.5", calls(BY_ID[1][1], "large"), calls(BY_ID[1][1], "small"))
        each = IDS // len(CHANGES) // REPS
        for name, sql in CHANGES:
            compare(name + ", old snapshot", ">= 0.5", calls(sql, "large", each), calls(sql, "small", each))


CASES = {"scan": case_scan, "by_id": case_by_id}
