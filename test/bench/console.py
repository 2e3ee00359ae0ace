"""The web console on a large server. This file fills the queues, and console.js drives Chromium."""
import json
import subprocess
import time
from pathlib import Path

from measure import LARGEST, NODE_PROGRAM, POOL, RESULTS, configure, psql

QUEUES = 1000
KEYS = 10000
HISTORY_PERIODS = 1440


def fill(queue: str, total: int) -> None:
    """Push runs of 100 messages, with the keys in turn."""
    psql("".join(f"SELECT count(*) FROM queue_push_batch('{queue}', ARRAY(SELECT doc FROM pool),"
                 f" ARRAY(SELECT 'customer ' || ({first} + n) / 100 % {KEYS} FROM pool));" for first in range(0, total, POOL)))


def fill_outcomes(total: int) -> None:
    """Also open some flows."""
    step = """SELECT count(*) FROM queue_push_batch('results', array_fill('1'::text, '{10000}'));
              SELECT job_ack_batch('results', lease_id, array_agg(message_id), array_agg(payload::text)) FROM queue_pop('results', 10000) GROUP BY lease_id;"""
    flow = "SELECT count(*) FROM flow_push_batch(flow_open('results'), 'results', array_fill('1'::text, '{100}'));"
    psql(f"CREATE EXTENSION qlog_jobs; {step * (total // 10000)} {flow * 20} ANALYZE; CHECKPOINT")


def case_console() -> None:
    """the web console with 1,000 queues, 5 million messages, a million dead letters and 10 million outcomes: each view's time to show, and its CPU"""
    begin = time.time()
    psql(f"SELECT count(queue_push('queue ' || n, '1')) FROM generate_series(4, {QUEUES}) AS n")

    # A day of history is made in a hurry.
    configure(**{"qlog.history_interval": "10ms"})
    fill("backlog", 5 * LARGEST)
    fill("failures", LARGEST)
    psql("".join(f"SELECT queue_reject(min(lease_id), reason => 'HTTP {500 + batch % 4} from the bank') FROM queue_pop('failures', {POOL});"
                 for batch in range(LARGEST // POOL)))
    psql("SELECT count(*) FROM generate_series(1, 100) AS n, queue_pop('backlog', 10 + 0 * n, lease => '1 h')")
    while int(psql("SELECT count(*) FROM qlog_stat_log_history")) < HISTORY_PERIODS:
        time.sleep(1)

    # The small plots show the time of the last 60 periods, which must not hold the whole day.
    configure(**{"qlog.history_interval": "2s"})
    plots_ready = time.time() + 120
    fill_outcomes(10 * LARGEST)
    time.sleep(max(plots_ready - time.time(), 0))
    print(psql("SELECT format('%s queues, %s messages and %s dead letters', count(*), sum(depth), sum(dead)) FROM qlog_stat_queues"),
          f"after {time.time() - begin:.0f} s", flush=True)

    views = json.loads(subprocess.check_output([NODE_PROGRAM, str(Path(__file__).with_suffix(".js"))]))
    RESULTS["console"] = views
    for name, view in views.items():
        print(f"  {name:22} shows after {view['ms']:4.0f} ms, with {view['server_ms']:4.0f} ms of CPU on the server"
              f" and {view['browser_ms']:4.0f} in the browser" + (f"; open, it takes {view['cpu']:.2f}% of a core" if "cpu" in view else ""))
