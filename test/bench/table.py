"""qlog_messages beside a table, and calls by id at two sizes of the backlog."""
import time
from collections.abc import Callable

from measure import LARGEST, REPS, doc, fill, in_turns, old_snapshot, pgbench, psql, script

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


def seconds(sql: str) -> float:
    began = time.monotonic()
    psql(sql)
    return time.monotonic() - began


def compare_scans(name: str, query: str) -> None:
    in_turns(name, {"qlog": lambda: LARGEST / seconds(query % "qlog_messages"), "table": lambda: LARGEST / seconds(query % "twin")})


def case_scan() -> None:
    """rows a second that one process reads from qlog_messages, and from a table with the same rows"""
    fill("scanned", LARGEST)
    psql("CREATE TABLE twin AS TABLE qlog_messages; VACUUM ANALYZE twin; ALTER SYSTEM SET max_parallel_workers_per_gather = 0;"
         "SELECT pg_reload_conf();")
    queries = [("count", "SELECT count(*) FROM %s WHERE queue = 'scanned'"),
               ("group by state", "SELECT state, count(*), min(pushed_at) FROM %s WHERE queue = 'scanned' GROUP BY state"),
               ("filter on the payload", "SELECT count(*) FROM %s WHERE queue = 'scanned' AND payload->>'tenant' = 'none'")]
    for name, query in queries:
        compare_scans(name, query)
    with old_snapshot():
        compare_scans("count, old snapshot", queries[0][1])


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


def compare_calls(name: str, sql: str, each: int | None = None) -> None:
    in_turns(name, {queue: calls(sql, queue, each) for queue in ("large", "small")})


def case_by_id() -> None:
    """calls a second by id, with ten times LARGEST waiting messages and with a thousand"""
    fill_and_sample("small", SMALL)
    fill_and_sample("large", 10 * LARGEST)
    for name, sql in BY_ID:
        compare_calls(name, sql)
    with old_snapshot():
        compare_calls("SELECT by id, old snapshot", BY_ID[1][1])
        for name, sql in CHANGES:
            compare_calls(name + ", old snapshot", sql, IDS // len(CHANGES) // REPS)
