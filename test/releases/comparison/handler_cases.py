"""Cases for handlers in the server: backlogs that meet a lock or a full queue, and errors that a handler treats specially."""

import time
from functools import partial

from case import Case
from judge import Tolerance


def full_queue(trial, blocked):
    """Create a job that pushes the messages of an SQL array to a full queue. Return a function that makes room."""
    trial.create_queue("target", max_bytes=0)
    trial.create_job(f"IF n = ANY ({blocked}) THEN PERFORM queue_push('target', payload); END IF;")
    return lambda: trial.db.execute("SELECT queue_set('target', 'max_bytes', '1 GB')")


def lock(trial, blocked):
    """Create a job that cannot lock a row for the messages of an SQL array. Return a function that frees the rows."""
    trial.db.execute(f"CREATE TABLE app.items AS SELECT unnest({blocked}) AS id")
    trial.create_job("PERFORM FROM app.items WHERE id = n FOR UPDATE NOWAIT;")
    holder = trial.session()
    holder.execute("BEGIN; SELECT FROM app.items FOR UPDATE")
    return lambda: holder.execute("COMMIT")


def few_blocked(obstacle, trial):
    """10 of 1,000 messages meet an obstacle that stays for 5 s. The others need not wait for it."""
    obstacle(trial, trial.draw(10, among=1000))
    trial.push(1000)
    trial.start()
    time.sleep(5)


def back_pressure(trial):
    """1,000 messages go on to a small queue, whose consumer takes 12 a second."""
    trial.create_queue("target", max_bytes="20 kB")
    trial.create_job("PERFORM queue_push('target', payload);")
    trial.push(1000)
    trial.start()
    for _ in trial.ticks(1 / 12):
        trial.db.execute("SELECT queue_ack(lease_id) FROM queue_pop('target')")
        if trial.value("SELECT depth = 0 FROM qlog_stat_queues WHERE queue = 'jobs'"):
            return


def many_blocked(obstacle, trial):
    """300 messages meet an obstacle for 40 s, while 25 others arrive in each second."""
    remove_obstacle = obstacle(trial, "ARRAY(SELECT generate_series(1, 300))")
    trial.push(300)
    trial.start()
    for _ in trial.ticks(0.04, count=1000):
        trial.push(1)
    remove_obstacle()
    trial.settle()


def all_blocked(trial, count):
    """Start on messages whose calls all write a row, and then meet a full queue."""
    trial.create_queue("target", max_bytes=0)
    trial.create_job("INSERT INTO app.done VALUES (n); PERFORM queue_push('target', payload);")
    trial.push(count)
    trial.start()


def nothing_succeeds(trial):
    """50,000 messages wait, and no call succeeds for 20 s."""
    all_blocked(trial, 50_000)
    time.sleep(20)


def cancel_delayed(trial):
    """500 messages have met a full queue. The application cancels its two delayed messages."""
    all_blocked(trial, 500)
    trial.push(2, delay="1 day")
    time.sleep(8)
    trial.db.execute("SELECT queue_cancel_delayed('jobs')")


def purge(trial):
    """500 messages have met a full queue. The application purges them."""
    all_blocked(trial, 500)
    time.sleep(8)
    trial.db.execute("SELECT queue_purge('jobs')")


def two_sqlstates(trial):
    """400 bad messages fail with two SQLSTATEs in turn, and have no retry."""
    trial.create_job("IF n % 2 = 0 THEN RAISE check_violation; ELSE RAISE division_by_zero; END IF;", retry_limit=0)
    trial.push(400)
    trial.start()
    trial.settle()


def one_needs_schema(trial):
    """The third of 50 messages needs a table in public, which the path leaves out because everybody may create objects there."""
    trial.db.execute("CREATE TABLE public.rare (n int); GRANT CREATE ON SCHEMA public TO PUBLIC")
    trial.create_job("IF n = 3 THEN INSERT INTO rare VALUES (n); END IF;")
    trial.push(50)
    trial.start()
    trial.settle(quiet=30)


def grant_takes_schema(count, seconds, trial):
    """All jobs need a table in public. A GRANT takes that schema from their path while some arrive, and is later revoked."""
    trial.session("postgres").execute("CREATE ROLE analyst LOGIN")
    trial.db.execute("CREATE TABLE public.invoices (n int)")
    trial.create_job("INSERT INTO invoices VALUES (n);")
    trial.push(1)
    trial.start()
    trial.settle()
    trial.db.execute("GRANT CREATE ON SCHEMA public TO analyst")
    trial.push(count)
    time.sleep(seconds)
    trial.db.execute("REVOKE CREATE ON SCHEMA public FROM analyst")
    trial.settle()


def temp_file_limit(trial):
    """A job without a retry exceeds temp_file_limit, which has the same SQLSTATE as a full queue."""
    trial.create_job("PERFORM count(*) FROM generate_series(1, 200000);", retry_limit=0)
    trial.push(1)
    trial.start()
    trial.settle(quiet=45)


def refresh_before_sleep(trial):
    """A job refreshes a materialized view, and sleeps once."""
    trial.create_queue("jobs")
    trial.db.execute("""
        CREATE MATERIALIZED VIEW app.totals AS SELECT 1 AS total;
        CREATE FUNCTION app.poll(m qlog_message) RETURNS void LANGUAGE plpgsql AS $$
        BEGIN
          PERFORM nextval('app.calls');
          REFRESH MATERIALIZED VIEW app.totals;
          IF job_sleep(m.lease_id, m.message_id, 'nap', '1 s') THEN
            INSERT INTO app.done VALUES (1);
          ELSE
            PERFORM job_suspend(m.lease_id, m.message_id, 'nap');
          END IF;
        END $$""")
    trial.push(1)
    trial.start("app.poll")
    trial.settle()


# While an obstacle stays, the number of calls follows the clock and the speed of the machine, and the WAL follows the calls.
TIMED = {"calls": Tolerance(3, 30), "wal": Tolerance(3, 100_000)}

# Which messages use up their free failures depends on when the successes come. Each that dies is missing among those that are done.
TIMED_DEATHS = {**TIMED, "dead": Tolerance(5, 2), "done": Tolerance(1.25)}

# The first message runs out of free failures at about the end of the case, so it may be dead or left.
TIMED_FIRST_DEATH = {**TIMED, "dead": Tolerance(floor=1), "left": Tolerance(floor=1)}

# A job that lacks a schema is tried again for as long as the case lasts.
TIMED_HOLD = {"calls": Tolerance(1.2, 5)}

# Some messages are due or in a call at the moment of the removal, and may fare otherwise than the rest.
# The measure that should be near zero keeps a narrow tolerance, and the other one mirrors it.
TIMED_CANCEL = {**TIMED, "deleted": Tolerance(1.5), "left": Tolerance(floor=150)}
TIMED_PURGE = {**TIMED, "left": Tolerance(1.5, 1), "deleted": Tolerance(floor=150)}

# The longest cases come first, so that none of them runs alone at the end.
CASES = [
    Case("back_pressure", back_pressure, TIMED_DEATHS),
    Case("grant_for_60_s", partial(grant_takes_schema, 2, 60), TIMED_HOLD),
    Case("many_locked", partial(many_blocked, lock), TIMED_DEATHS),
    Case("many_full", partial(many_blocked, full_queue), TIMED_DEATHS),
    Case("one_needs_schema", one_needs_schema, TIMED_HOLD),
    Case("temp_file_limit", temp_file_limit, settings=("temp_file_limit = 1MB", "work_mem = 64kB")),
    Case("nothing_succeeds", nothing_succeeds, TIMED_FIRST_DEATH),
    Case("grant_for_10_s", partial(grant_takes_schema, 100, 10), TIMED_HOLD),
    Case("two_sqlstates", two_sqlstates),
    Case("few_locked", partial(few_blocked, lock), TIMED),
    Case("few_full", partial(few_blocked, full_queue), TIMED),
    Case("cancel_delayed", cancel_delayed, TIMED_CANCEL),
    Case("purge", purge, TIMED_PURGE),
    Case("refresh_before_sleep", refresh_before_sleep),
]
