"""What the calls of our packages cost: instructions in the backend, and single pushes a second.

The clients (calls_python.py, calls_node.mjs) first run against a server that logs each statement. Those statements are then sent again to
a server under callgrind. None is prepared there, as behind a pooler.
"""
import csv
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from costs import read_profile, restart_counting
from measure import NODE_PROGRAM, RESULTS, SECS, SERVER_LOG, WORK, doc, in_turns, psql, run

HERE = Path(__file__).parent
CLIENTS = {"Python": [sys.executable, str(HERE / "calls_python.py")], "Node.js": [NODE_PROGRAM, str(HERE / "calls_node.mjs")]}
STATEMENT_LOG = Path(WORK, "statements.csv")
TABLES = """CREATE TABLE jobs (id bigserial PRIMARY KEY, visible_at timestamptz DEFAULT now(), payload jsonb);
            CREATE INDEX ON jobs (visible_at); CREATE TABLE done (n int);"""
WARM, TIMES = 8, 20

# The clients know these names.
PUSHES = ["INSERT", "push", "push with a key", "push with a delay", "push with a dedup id", "push with headers", "push with on_duplicate"]
JOBS = ["job", "job with a row", "job with an outcome", "job with a step"]

# A runner sends these by the clock or while it is idle, and not for a job.
CHORES = re.compile(r"queue_wait|queue_renew|qlog_queues|qlog_messages|qlog_claim_deaths|pg_stat_activity|pg_extension|upkeep")
POP = re.compile(r"queue_pop|queue_next")


class Statement(NamedTuple):
    session: str
    sql: str
    values: list[str | None] | None  # None stands for the simple protocol.


IN_SQL = {
    "push": Statement("", "SELECT queue_push($1, $2)", ["q", doc(1)]),
    "push with an integer key": Statement("", "SELECT queue_push($1, $2, $3::int)", ["q", doc(1), "7"]),
    "the same, with the key by name": Statement("", "SELECT queue_push($1, $2, partition => $3::int)", ["q", doc(1), "7"]),
    "push with a uuid key": Statement("", "SELECT queue_push($1, $2, $3::uuid)", ["q", doc(1), "0190163d-8694-739b-aea5-966c26f8ad91"]),
    "push with on_duplicate": Statement("", "SELECT queue_push($1, $2, dedup_id => $3, on_duplicate => 'ignore')", ["q", doc(1), "UNIQUE"]),
}


def start_client(client: str, *arguments: str) -> "subprocess.Popen[str]":
    return subprocess.Popen([*CLIENTS[client], *arguments], env={**os.environ, "PYTHONPATH": str(HERE / "python")}, text=True,
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def next_line(process: "subprocess.Popen[str]") -> str:
    assert process.stdout
    return process.stdout.readline().strip() or sys.exit(f"{process.args!r} has ended early.")


# Capturing


@contextmanager
def logged() -> Iterator[list[Statement]]:
    """Yield a list that afterwards has the statements which the clients have sent meanwhile."""
    statements: list[Statement] = []
    psql("SELECT 'from here'")
    yield statements
    psql("SELECT 'up to here'")
    while "'up to here'" not in (text := STATEMENT_LOG.read_text().rpartition("'from here'")[2]):
        time.sleep(0.05)
    for row in csv.reader(text.partition("'up to here'")[0].splitlines(keepends=True)[1:-1]):
        session, message, detail, application = row[3], row[13], row[14], row[22]
        found = re.match(r"(statement|execute [^:]*): (.*)", message, re.DOTALL)
        if found and application != "psql":
            values = [None if each == "NULL" else each[1:-1].replace("''", "'") for each in re.findall(r"\$\d+ = (NULL|'(?:[^']|'')*')", detail)]
            statements.append(Statement(session, found[2], None if found[1] == "statement" else values))


def capture_push(client: str, name: str) -> Statement:
    """The statements before the last have looked for the extension."""
    with logged() as statements, start_client(client, name, doc(1)) as process:
        next_line(process)
    return statements[-1]


def push_job(queue: str) -> str:
    return psql(f"SELECT queue_push('{queue}', '{doc(1)}')")


def capture_job(client: str, name: str, queue: str) -> list[Statement]:
    """Return the pop and the other statements of a runner's second job, with LEASE and MESSAGE in the place of its ids."""
    def work_off() -> tuple[str, str]:
        message = push_job(queue)
        next_line(process)
        lease = psql(f"SELECT lease_id FROM qlog_leases WHERE queue = '{queue}'")
        print(file=process.stdin, flush=True)  # The handler waits for this line.
        while psql(f"SELECT count(*) FROM qlog_leases WHERE queue = '{queue}'") != "0":
            time.sleep(0.05)
        time.sleep(0.5)
        return lease, message

    psql(f"SELECT queue_create('{queue}')")
    with start_client(client, name, queue) as process:
        try:
            work_off()
            with logged() as statements:
                lease, message = work_off()
        finally:
            process.terminate()
    pops = [each for each in statements if POP.search(each.sql)]
    others = [each for each in statements if not POP.search(each.sql) and not CHORES.search(each.sql)]
    return [replaced(each, {lease: "LEASE", message: "MESSAGE"}) for each in [pops[0], *others]]


def replaced(statement: Statement, words: dict[str, str]) -> Statement:
    def replace(text: Any) -> Any:
        return text and re.sub(rf"\b({'|'.join(words)})\b", lambda found: words[found[0]], text)

    return Statement(statement.session, replace(statement.sql), statement.values and [replace(each) for each in statement.values])


# Counting


def send(connection: Any, statement: Statement) -> None:
    sql, values = statement.sql.encode(), statement.values
    result = connection.pgconn.exec_(sql) if values is None else connection.pgconn.exec_params(sql, [each and each.encode() for each in values])
    if result.error_message:
        sys.exit(f"SQL failed: {statement}\n{result.error_message.decode()}")


def since_last_dump(connections: list[Any]) -> int:
    """Return the instructions of these sessions since the last call. version() makes callgrind write them out."""
    total = 0
    for connection in connections:
        connection.execute("SELECT version()")
        (path,) = Path(WORK).glob(f"profile.{connection.info.backend_pid}.*")
        total += read_profile(str(path))[0]
        path.unlink()
    return total


def count(connections: list[Any], operation: Callable[[], None]) -> float:
    """Return the thousands of instructions of one operation."""
    for _ in range(WARM):
        operation()
    since_last_dump(connections)
    since_last_dump(connections)
    for _ in range(TIMES):
        operation()
    return (since_last_dump(connections) - since_last_dump(connections)) / TIMES / 1000


def count_all(pushes: dict[tuple[str, str], Statement], jobs: dict[tuple[str, str], list[Statement]]) -> dict[tuple[str, str], float]:
    import psycopg

    def push(statement: Statement) -> None:
        send(own, replaced(statement, {"UNIQUE": os.urandom(8).hex()}))

    def job(queue: str, pop: Statement, *others: Statement) -> None:
        ((message,),) = helper.execute("SELECT queue_push(%s, %s)::text", [queue, doc(1)])
        send(own, pop)
        ((lease,),) = helper.execute("SELECT lease_id::text FROM qlog_leases WHERE queue = %s", [queue])

        # The runner's own statements must stay outside the transaction of the handler.
        handlers = {each.session for each in others if "COMMIT" in each.sql}
        for each in others:
            send(handler if each.session in handlers else own, replaced(each, {"LEASE": lease, "MESSAGE": message}))

    with ExitStack() as stack:
        own, handler, helper = (stack.enter_context(psycopg.connect(autocommit=True, prepare_threshold=None)) for _ in range(3))
        counts = {key: count([own], partial(push, statement)) for key, statement in pushes.items()}
        counts |= {key: count([own, handler], partial(job, queue_of(*key), *statements)) for key, statements in jobs.items()}
    if psql("SELECT count(*) FROM qlog_leases") != "0":
        sys.exit("The statements of a job have not finished it.")
    return counts


def queue_of(name: str, client: str) -> str:
    return re.sub(r"\W", "_", f"{name} {client}".lower())


def case_calls() -> None:
    """instructions of the statements that the packages send for a push and for a job (needs valgrind)"""
    if not shutil.which("valgrind"):
        print("This case is skipped, because valgrind is not installed.")
        return
    psql(f"CREATE EXTENSION qlog_jobs; {TABLES} SELECT queue_create('q')")
    run("pg_ctl", "restart", "-l", str(SERVER_LOG), "-o",
        f"-c logging_collector=on -c log_destination=csvlog -c log_directory={WORK} -c log_filename={STATEMENT_LOG.stem} -c log_statement=all")
    pushes = {(name, client): capture_push(client, name) for name in PUSHES for client in CLIENTS}
    pushes |= {(name, "SQL"): statement for name, statement in IN_SQL.items()}
    jobs = {(name, client): capture_job(client, name, queue_of(name, client)) for name in JOBS for client in CLIENTS}
    RESULTS["call statements"] = {", ".join(key): sent for key, sent in {**pushes, **jobs}.items()}

    restart_counting(valgrind_options=["--dump-before=pgsql_version"])
    counts = count_all(pushes, jobs)
    columns = [*CLIENTS, "SQL"]
    RESULTS["calls"] = {name: {column: counts[name, column] for column in columns if (name, column) in counts} for name, _ in counts}
    print(f"{'thousands of instructions':30}", *(f"{column:>8}" for column in columns))
    for name, row in RESULTS["calls"].items():
        print(f"{name:30}", *(f"{row[column]:8.0f}" if column in row else " " * 8 for column in columns))


# Rates


def rate(client: str, name: str) -> float:
    psql("TRUNCATE jobs; SELECT queue_purge('q')")
    with start_client(client, name, doc(1), str(SECS)) as process:
        return float(next_line(process))


def case_single_pushes() -> None:
    """pushes a second from one connection of each package, beside an INSERT through the same driver"""
    psql(f"{TABLES} SELECT queue_create('q')")
    for client in CLIENTS:
        in_turns(f"single pushes, {client}", {name: partial(rate, client, name) for name in ("push", "INSERT")})
    in_turns("single pushes, Python, both prepared", {name: partial(rate, "Python", f"prepared {name}") for name in ("push", "INSERT")})
