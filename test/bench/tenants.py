"""The limits of a queue that has many tenants, each with a partition."""
import json
import statistics
import subprocess
import sys
from pathlib import Path

from keys import check
from measure import RESULTS, SECS, in_turns, psql

BACKLOG, FEW, MANY, ROUNDS = 100_000, 100, 100_000, 30

# After one delivery, a key stays throttled for longer than the measurement takes.
ONE_A_MINUTE = json.dumps({"partition_rate_limit": 1, "partition_rate_period": "1 min"})

FUNCTIONS = """
CREATE SEQUENCE key;
CREATE PROCEDURE add_keys(queue text, keys int) LANGUAGE sql AS $$
  SELECT count(*) FROM (SELECT nextval('key') FROM generate_series(1, keys)) k, queue_push_batch_json(queue, '[1, 2]', partition => nextval::text) $$;

CREATE FUNCTION pops_a_second(queue text, pops int) RETURNS float8 LANGUAGE plpgsql AS $$
DECLARE began timestamptz := clock_timestamp();
BEGIN
  FOR i IN 1 .. pops LOOP
    PERFORM FROM queue_pop(queue, auto_ack => true);
    ASSERT FOUND;
  END LOOP;
  RETURN pops / extract(epoch FROM clock_timestamp() - began);
END $$"""

RUNNER = """
import sys, threading
from qlog_pg import Runner
runner = Runner("", {"rated": lambda job: None}, concurrency=20)
threading.Timer(float(sys.argv[1]), runner.stop).start()
runner.run()"""


def jobs_before_second_tenant() -> int:
    """Three jobs may run at once, also of one tenant. A worker pops three at a time."""
    psql(f"""SELECT queue_create('three', '{{"concurrency_limit": 3, "partition_concurrency": 3}}');
             SELECT count(queue_push('three', '0', 'large')) FROM generate_series(1, {BACKLOG});
             SELECT queue_push('three', '0', 'small')""")
    tenants: list[str] = []
    while "small" not in tenants:
        tenants += psql("SELECT partition FROM queue_pop('three', 3, auto_ack => true)").split()
    return tenants.index("small")


def deliveries_for_each_job() -> float:
    """A Python runner works on 50 keys, each of which may have two jobs a second."""
    psql("""SELECT queue_create('rated', '{"partition_rate_limit": 2}');
            SELECT count(queue_push('rated', '0', (n % 50)::text)) FROM generate_series(1, 5000) n""")
    subprocess.run([sys.executable, "-B", "-c", RUNNER, str(2 * SECS)], cwd=Path(__file__).with_name("python"), check=True)
    return float(psql("SELECT popped::float8 / acked FROM qlog_stat_queues WHERE queue = 'rated'"))


def throttle(queue: str, keys: int) -> str:
    """Return SQL that pops the first message of so many new keys, and prints the rate of these pops."""
    return f"CALL add_keys('{queue}', {keys}); SELECT pops_a_second('{queue}', {keys});"


def rate_among_few() -> float:
    """Each pop throttles one more key, so each round needs a new queue."""
    create = f"DO $$ BEGIN PERFORM queue_create('few', '{ONE_A_MINUTE}'); END $$;"
    drop = "DO $$ BEGIN PERFORM queue_drop('few'); END $$;"
    rates = psql((create + throttle("few", FEW) * 2 + drop) * ROUNDS).split()
    return statistics.median(map(float, rates[1::2]))


def rate_among_many() -> float:
    return statistics.median(map(float, psql(throttle("many", FEW) * ROUNDS).split()))


def case_tenants() -> None:
    """a second tenant behind a backlog, a rate for each key, and pops among many throttled keys"""
    RESULTS["tenants"] = {"jobs before the second tenant": jobs_before_second_tenant(), "deliveries for each job": deliveries_for_each_job()}
    print(RESULTS["tenants"], flush=True)
    psql(f"{FUNCTIONS}; SELECT queue_create('many', '{ONE_A_MINUTE}');" + throttle("many", 1000) * (MANY // 1000))
    in_turns("pops among throttled keys", {"few": rate_among_few, "many": rate_among_many})
    check("SELECT count(*) FROM queue_pop('many')", "0")  # So no key has got its next turn meanwhile.
