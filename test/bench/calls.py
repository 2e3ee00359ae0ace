"""What the calls of our packages cost: instructions in the backend, and single pushes a second.

The clients (calls_python.py, calls_node.mjs) first run against a server that logs each statement. Those statements are then sent again to
a server under callgrind. None is prepared there, as behind a pooler, except in the rows that end in DIRECT.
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
from functools import cache, partial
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

# These jobs are also counted as on a direct connection, where the server keeps what the client has prepared.
DIRECT_JOBS = ["job", "job with a row", "job with a prepared row"]
DIRECT = ", direct"

# A runner sends these by the clock or while it is idle, and not for a job.
CHORES = re.compile(r"queue_wait|queue_renew|qlog_leases|qlog_queues|qlog_messages|qlog_claim_deaths|pg_stat_activity|pg_extension|upkeep")
POP = re.compile(r"queue_pop|queue_next")


class Statement(NamedTuple):
    session: str
    sql: str
    values: list[str | None] | None  # None stands for the simple protocol.
    is_prepared: bool = False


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


def restart_logging() -> None:
    run("pg_ctl", "restart", "-l", str(SERVER_LOG), "-o",
        f"-c logging_collector=on -c log_destination=csvlog -c log_directory={WORK} -c log_filename={STATEMENT_LOG.stem} -c log_statement=all")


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
            is_simple = found[1] == "statement"
            statements.append(Statement(session, found[2], None if is_simple else values, not is_simple and found[1] != "execute <unnamed>"))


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

    return statement._replace(sql=replace(statement.sql), values=statement.values and [replace(each) for each in statement.values])


def as_behind_pooler(pop: Statement) -> Statement:
    """Where Python's runner cannot prepare its pop, it writes the values into the text. The first is a list of one queue."""
    if "queue_pop" not in pop.sql or not pop.values:
        return pop
    queues, *numbers = map(str, pop.values)
    constants = ["ARRAY[E'" + queues.strip('{"}') + "']", *numbers]
    return Statement(pop.session, re.sub(r"\$(\d)::[\w\[\]]+", lambda found: constants[int(found[1]) - 1], pop.sql), None)


# Counting


@cache
def prepared_name(connection: Any, sql: bytes) -> bytes:
    name = os.urandom(8).hex().encode()
    connection.pgconn.prepare(name, sql)
    return name


def send(connection: Any, statement: Statement, is_direct: bool = False) -> None:
    sql, values = statement.sql.encode(), [each and each.encode() for each in statement.values or []]
    if statement.values is None:
        result = connection.pgconn.exec_(sql)
    elif is_direct and statement.is_prepared:
        result = connection.pgconn.exec_prepared(prepared_name(connection, sql), values)
    else:
        result = connection.pgconn.exec_params(sql, values)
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

    def job(queue: str, is_direct: bool, pop: Statement, *others: Statement) -> None:
        ((message,),) = helper.execute("SELECT queue_push(%s, %s)::text", [queue, doc(1)])
        send(own, pop if is_direct else as_behind_pooler(pop), is_direct)
        ((lease,),) = helper.execute("SELECT lease_id::text FROM qlog_leases WHERE queue = %s", [queue])

        # The runner's own statements must stay outside the transaction of the handler.
        handlers = {each.session for each in others if "COMMIT" in each.sql}
        for each in others:
            send(handler if each.session in handlers else own, replaced(each, {"LEASE": lease, "MESSAGE": message}), is_direct)

    with ExitStack() as stack:
        own, handler, helper = (stack.enter_context(psycopg.connect(autocommit=True, prepare_threshold=None)) for _ in range(3))
        counts = {key: count([own], partial(push, statement)) for key, statement in pushes.items()}
        counts |= {key: count([own, handler], partial(job, queue_of(*key), key[0].endswith(DIRECT), *statements)) for key, statements in jobs.items()}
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
    restart_logging()
    pushes = {(name, client): capture_push(client, name) for name in PUSHES for client in CLIENTS}
    pushes |= {(name, "SQL"): statement for name, statement in IN_SQL.items()}
    names = [*JOBS, *(name + DIRECT for name in DIRECT_JOBS)]
    jobs = {(name, client): capture_job(client, name.removesuffix(DIRECT), queue_of(name, client)) for name in names for client in CLIENTS}
    RESULTS["call statements"] = {", ".join(key): sent for key, sent in {**pushes, **jobs}.items()}

    restart_counting(valgrind_options=["--dump-before=pgsql_version"])
    counts = count_all(pushes, jobs)
    columns = [*CLIENTS, "SQL"]
    RESULTS["calls"] = {name: {column: counts[name, column] for column in columns if (name, column) in counts} for name, _ in counts}
    print(f"{'thousands of instructions':32}", *(f"{column:>8}" for column in columns))
    for name, row in RESULTS["calls"].items():
        print(f"{name:32}", *(f"{row[column]:8.0f}" if column in row else " " * 8 for column in columns))


def calls_per_job(client: str, load: str) -> dict[str, float]:
    """Return the pops and the waits of a runner for each job. The first jobs, which fill its slots, do not count."""
    def wait_for_rows(rows: int) -> None:
        while int(psql("SELECT count(*) FROM done")) < rows:
            time.sleep(0.2)

    queue = queue_of(load, client)
    has_backlog = load == "backlog"
    psql(f"TRUNCATE done; SELECT queue_create('{queue}')")
    psql(f"SELECT count(queue_push('{queue}', '1')) FROM generate_series(1, {20000 if has_backlog else 1})")
    with start_client(client, "jobs in 200 slots", queue) as process:
        try:
            wait_for_rows(600 if has_backlog else 1)
            with logged() as statements:
                if not has_backlog:
                    psql(f"SELECT queue_push('{queue}', '1'); SELECT pg_sleep(0.05);" * 100)
                wait_for_rows(2600 if has_backlog else 101)
        finally:
            process.terminate()
    jobs = sum("INSERT INTO done" in each.sql for each in statements)
    return {"pops": sum(bool(POP.search(each.sql)) for each in statements) / jobs,
            "waits": sum("queue_wait" in each.sql for each in statements) / jobs}


def case_calls_per_job() -> None:
    """pops and waits for each job of a runner with 200 slots and 2 connections, with a backlog and without one"""
    psql(TABLES)
    restart_logging()
    for client in CLIENTS:
        for load in "backlog", "single jobs":
            counts = RESULTS[f"calls per job, {client}, {load}"] = calls_per_job(client, load)
            print(f"{client:8} {load:12}", *(f"{count:5.2f} {name}" for name, count in counts.items()))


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
