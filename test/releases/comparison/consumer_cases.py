"""The troubles that each kind of consumer meets: a handler, a worker in plain SQL, and the runners of both packages."""

from case import Case
from judge import Tolerance

CONSUMERS = ("handler", "sql", "python", "node")
MESSAGES = 40


def begin(trial, troubled, trouble, retry_limit=1):
    """Start on MESSAGES messages, of which a number run the statements `trouble`. There, `call` counts the calls for that message."""
    trial.db.execute(";".join(f"CREATE UNLOGGED SEQUENCE app.calls_{n}" for n in range(1, MESSAGES + 1)))
    body = f"""
        DECLARE
          call bigint := nextval('app.calls_' || n);
        BEGIN
          IF n = ANY ({trial.draw(troubled, among=MESSAGES)}) THEN {trouble} END IF;
        END;"""
    trial.create_job(body, retry_limit=retry_limit, retry_delay="50 ms")
    trial.push(MESSAGES)
    trial.start()


def passing_failure(trial):
    """Jobs fail twice in their own language, and succeed in their last attempt."""
    begin(trial, 10, "IF call <= 2 THEN RETURN 'fail'; END IF;", retry_limit=2)
    trial.settle()


def lasting_failure(trial):
    """Jobs meet an error of SQL in each attempt."""
    begin(trial, 10, "RAISE check_violation;", retry_limit=2)
    trial.settle()


def reject(trial):
    """Jobs reject their message, although they have a retry."""
    begin(trial, 10, "RETURN 'reject';")
    trial.settle()


def passing_conflict(trial):
    """Jobs conflict three times. They have only two attempts, so they die if conflicts count."""
    begin(trial, 5, "IF call <= 3 THEN RAISE serialization_failure; END IF;")
    trial.settle()


def lasting_conflict(trial):
    """A job always conflicts."""
    begin(trial, 1, "RAISE serialization_failure;")
    trial.settle(quiet=45)


def full_queue(trial):
    """Jobs push to a full queue three times, and then find room. They have only two attempts."""
    trial.create_queue("full", max_bytes=0)
    trial.create_queue("open")
    begin(trial, 5, "PERFORM queue_push(CASE WHEN call <= 3 THEN 'full' ELSE 'open' END, payload);")
    trial.settle()


def deleted_job(trial):
    """The application deletes the message of a running job, whose row must then be rolled back."""
    # The job waits for the lock that has its number, and so shows that number.
    trial.db.execute("SELECT pg_advisory_lock(n) FROM generate_series(1, %s::int) n", [MESSAGES])
    begin(trial, 1, "PERFORM pg_advisory_xact_lock(n);")
    waiting = "SELECT objid::int FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
    trial.await_true(f"SELECT EXISTS ({waiting})")
    trial.db.execute(f"DELETE FROM qlog_messages WHERE queue = 'jobs' AND (payload->>'n')::int = ({waiting})")
    trial.db.execute("SELECT pg_advisory_unlock_all()")
    trial.settle()


TOLERANCES = {
    # The plain worker releases a job after each conflict, for as long as the case lasts.
    ("sql", lasting_conflict): {"calls": Tolerance(1.2, 5)},
    # A group does not count a conflict that follows the last one too soon, so the clock decides about one call.
    ("handler", lasting_conflict): {"calls": Tolerance(floor=1)},
}

CASES = [
    Case(f"{consumer}_{play.__name__}", play, TOLERANCES.get((consumer, play), {}), consumer)
    for play in (lasting_conflict, passing_conflict, full_queue, passing_failure, lasting_failure, reject, deleted_job)
    for consumer in CONSUMERS
]
