"""pg_dump and its restore of a queue, beside a table with the same payloads."""
import statistics
import time
from pathlib import Path

from measure import LARGEST, POOL, REPS, RESULTS, WORK, install, load, psql, run, script

DUMP = str(Path(WORK, "dump.sql"))
TABLE = """CREATE TABLE jobs (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(), pushed_at timestamptz DEFAULT now(), attempts int DEFAULT 0, payload json)"""
FILLS = {
    "table": "INSERT INTO jobs (payload) SELECT doc::json FROM pool;",
    "qlog": "SELECT count(queue_push('jobs', doc::json)) FROM pool;",
    "qlog, a key each": "SELECT count(queue_push('jobs', doc::json, 'key' || {first} + n)) FROM pool;",
}
COUNT = "SELECT (SELECT count(*) FROM jobs) + (SELECT coalesce(sum(ready), 0) FROM qlog_stat_queues)"


def seconds_of(*command: str) -> float:
    began = time.monotonic()
    run(*command)
    return time.monotonic() - began


def longest_pop_beside(*command: str) -> float:
    """Return the milliseconds of the slowest push and pop in another database while the command runs."""
    job = script("neighbour", "SELECT queue_push('neighbour', '1');\nSELECT FROM queue_pop('neighbour', auto_ack => true);")
    with load([job], 1, "postgres", "--rate=200", "--log", f"--log-prefix={WORK}/latency") as seconds:
        next(seconds)
        run(*command)
    log = next(Path(WORK).glob("latency.*"))
    microseconds = max(int(line.split()[2]) for line in log.read_text().splitlines())
    log.unlink()
    return microseconds / 1000


def measure_side(fill: str) -> dict[str, float]:
    dump = ["pg_dump", "original", "--file", DUMP]
    firsts = range(0, LARGEST, POOL)
    psql("CREATE DATABASE original")
    install("qlog", "original")
    psql(f"{TABLE}; {''.join(fill.format(first=first) for first in firsts)} DROP TABLE pool; VACUUM; CHECKPOINT", "original")
    figures = {
        "dump s": statistics.median(seconds_of(*dump) for _ in range(REPS)),
        "longest pop ms": longest_pop_beside(*dump),
    }
    psql("DROP DATABASE original; CREATE DATABASE restored")
    figures["restore s"] = seconds_of("psql", "-Xq", "--file", DUMP, "restored")
    assert int(psql(COUNT, "restored")) == len(firsts) * POOL
    psql("DROP DATABASE restored")
    return figures


def case_dumps() -> None:
    """the seconds of pg_dump and of its restore for LARGEST messages, and a neighbour's longest pop during the dump"""
    RESULTS["dumped messages"] = LARGEST
    for side, fill in FILLS.items():
        figures = RESULTS[f"dumps: {side}"] = measure_side(fill)
        print(f"{side:18}", *(f"{name} {value:7.2f}" for name, value in figures.items()), sep="   ")
