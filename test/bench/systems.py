"""qlog and its peers behind one interface. Methods that return text return SQL for pgbench, and the others act at once."""
import os
import shutil
import socket
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from measure import POOL, SECS, WORK, array, doc, install, pgbench, psql, script

# run.sh copies the files that QLOG_PGMQ_SQL and QLOG_PGQUE_SQL name to these places.
PGMQ_SQL = Path(__file__).with_name("pgmq.sql")
PGQUE_SQL = Path(__file__).with_name("pgque.sql")

# The payload of a single push is a parameter, which each system must read anew. A script begins with DRAW, which gives
# the payload an id of its own, and replaces the rest of it one time in a hundred. A choice among many scripts or
# variables would slow pgbench down.
HEAD, DIGITS = '{"id": "', 12
TAIL = doc(0)[len(HEAD) + DIGITS:]
DRAW = f"""\\set n random({10 ** (DIGITS - 1)}, {10 ** DIGITS - 1})
\\if :n % 100 = 0
SELECT substr(doc, {len(HEAD) + DIGITS + 1}) AS tail FROM pool WHERE n = :n::bigint / 100 % {POOL} \\gset
\\endif
"""
PAYLOAD = f"('{HEAD}' || :n || :tail)"

FILL_BATCH = 1000
FILLING = f"pool WHERE n < {FILL_BATCH}"


class System(ABC):
    """A system with queues named q0, q1 and so on. Every pop sends the payloads to the client."""

    def __init__(self, db: str = "postgres") -> None:
        self.db = db

    def sql(self, text: str) -> str:
        return psql(text, self.db)

    @contextmanager
    def fresh(self, backlog: int = 0, queues: int = 1, keys: int = 0) -> Iterator[None]:
        """Make new queues, and see them removed afterwards, so that their upkeep does not fall into another system's turn."""
        self.create(queues)
        if backlog:
            self.fill(backlog, keys)
        self.sql("CHECKPOINT")
        yield
        self.drop()
        while self.sql("SELECT count(*) FROM qlog_stat_memory WHERE kind = 'queue' AND objects > 0") != "0":
            time.sleep(0.05)
        self.sql("SELECT qlog_checkpoint()")

    def repeat(self, text: str, messages: int) -> None:
        """Fill with a statement that pushes FILL_BATCH messages."""
        batches = messages // FILL_BATCH
        clients = 2 - batches % 2
        pgbench(script("fill", text), clients, batches // clients, self.db)

    @abstractmethod
    def create(self, queues: int) -> None: ...

    @abstractmethod
    def drop(self) -> None: ...

    @abstractmethod
    def fill(self, messages: int, keys: int) -> None: ...

    @abstractmethod
    def backlog(self) -> int: ...

    @abstractmethod
    def push(self, queue: str = "'q0'") -> str: ...

    @abstractmethod
    def push_delayed(self) -> str: ...

    @abstractmethod
    def push_batch(self, payloads: str) -> str: ...

    @abstractmethod
    def pop(self, n: int) -> str: ...


class Qlog(System):
    def __init__(self, db: str = "postgres", options: str = "{}") -> None:
        super().__init__(db)
        self.options = options

    def create(self, queues: int) -> None:
        self.sql("".join(f"SELECT queue_create('q{i}', '{self.options}');" for i in range(queues)))

    def drop(self) -> None:
        self.sql("SELECT queue_drop(queue) FROM qlog_queues")

    def fill(self, messages: int, keys: int) -> None:
        partitions = f", ARRAY(SELECT 'k' || (random() * {keys})::int FROM {FILLING})" if keys else ""
        self.repeat(f"SELECT count(*) FROM queue_push_batch('q0', ARRAY(SELECT doc FROM {FILLING}){partitions});", messages)

    def backlog(self) -> int:
        return int(self.sql("SELECT depth FROM qlog_stat_queues"))

    def push(self, queue: str = "'q0'", more: str = "") -> str:
        return f"SELECT queue_push({queue}, {PAYLOAD}{more});\n"

    def push_delayed(self) -> str:
        return self.push(more=", delay => '1 h'")

    def push_batch(self, payloads: str) -> str:
        return f"SELECT queue_push_batch('q0', {payloads}::text[]);\n"

    def pop(self, n: int) -> str:
        return (f"SELECT coalesce(array_agg(DISTINCT lease_id), '{{}}') AS taken, string_agg(payload::text, '') AS body FROM queue_pop('q0', {n}) \\gset\n"
                "SELECT queue_ack_all(:taken);\n")


class Table(System):
    """One table for all queues, which leases by UPDATE with SKIP LOCKED and acknowledges by DELETE."""

    def create(self, queues: int) -> None:
        self.sql("""CREATE TABLE jobs (id bigserial PRIMARY KEY, queue text, key text, vt timestamptz DEFAULT now(), payload jsonb);
            CREATE INDEX ON jobs (queue, vt); CREATE UNIQUE INDEX ON jobs (key) WHERE key IS NOT NULL""")

    def drop(self) -> None:
        self.sql("DROP TABLE jobs")

    def fill(self, messages: int, keys: int) -> None:
        self.sql(f"INSERT INTO jobs (queue, payload) SELECT 'q0', doc FROM {parsed_rows(messages)}; VACUUM ANALYZE jobs")

    def backlog(self) -> int:
        return int(self.sql("SELECT count(*) FROM jobs"))

    def push(self, queue: str = "'q0'") -> str:
        return f"INSERT INTO jobs (queue, payload) VALUES ({queue}, {PAYLOAD}::jsonb);\n"

    def push_unique(self) -> str:
        return f"INSERT INTO jobs (queue, key, payload) VALUES ('q0', 'd' || :n, {PAYLOAD}::jsonb) ON CONFLICT DO NOTHING;\n"

    def push_delayed(self) -> str:
        return f"INSERT INTO jobs (queue, vt, payload) VALUES ('q0', now() + '1 h', {PAYLOAD}::jsonb);\n"

    def push_batch(self, payloads: str) -> str:
        return f"INSERT INTO jobs (queue, payload) SELECT 'q0', unnest({payloads}::jsonb[]);\n"

    def pop(self, n: int) -> str:
        due = f"SELECT id FROM jobs WHERE queue = 'q0' AND vt <= now() ORDER BY vt LIMIT {n} FOR UPDATE SKIP LOCKED"
        return (f"WITH leased AS (UPDATE jobs SET vt = now() + '30 s' WHERE id = ANY (ARRAY({due})) RETURNING id, payload) "
                "SELECT coalesce(array_agg(id), '{}') AS taken, string_agg(payload::text, '') AS body FROM leased \\gset\n"
                "DELETE FROM jobs WHERE id = ANY (:taken::bigint[]);\n")


class Pgmq(System):
    """The calls of pgmq. They reach the original or our extension, depending on the database."""

    def create(self, queues: int) -> None:
        self.sql("".join(f"SELECT pgmq.create('q{i}');" for i in range(queues)))

    def drop(self) -> None:
        self.sql("SELECT pgmq.drop_queue(queue_name) FROM pgmq.list_queues()")

    def fill(self, messages: int, keys: int) -> None:
        if self is PGMQ:
            self.sql(f"INSERT INTO pgmq.q_q0 (vt, message) SELECT now(), doc FROM {parsed_rows(messages)}; VACUUM ANALYZE pgmq.q_q0")
        elif keys:
            self.repeat(self.push_grouped(FILLING, keys), messages)
        else:
            self.repeat(self.push_batch(array(FILL_BATCH)), messages)

    def backlog(self) -> int:
        return int(self.sql("SELECT queue_length FROM pgmq.metrics('q0')"))

    def push(self, queue: str = "'q0'") -> str:
        return f"SELECT pgmq.send({queue}, {PAYLOAD}::jsonb);\n"

    def push_delayed(self) -> str:
        return f"SELECT pgmq.send('q0', {PAYLOAD}::jsonb, 3600);\n"

    def push_batch(self, payloads: str) -> str:
        return f"SELECT count(*) FROM pgmq.send_batch('q0', {payloads}::jsonb[]);\n"

    def push_grouped(self, rows: str, groups: int) -> str:
        headers = f"array_agg(jsonb_build_object('x-pgmq-group', n % {groups}))"
        return f"SELECT count(*) FROM (SELECT pgmq.send_batch('q0', array_agg(doc::jsonb), {headers}) FROM {rows}) sent;\n"

    def pop(self, n: int, function: str = "read") -> str:
        return (f"SELECT coalesce(array_agg(msg_id), '{{}}') AS taken, string_agg(message::text, '') AS body FROM pgmq.{function}('q0', 30, {n}) \\gset\n"
                "SELECT count(*) FROM pgmq.delete('q0', :taken::bigint[]);\n")


class Pgque(System):
    """PgQue delivers all that was sent between two ticks as one batch. Here each tick that finds a message makes a batch."""

    BATCH = 100
    CLIENTS = "generate_series(0, 3) n"

    def create(self, queues: int) -> None:
        self.sql("".join(f"SELECT pgque.create_queue('q{i}'); SELECT pgque.set_queue_config('q{i}', 'ticker_max_count', '1');"
                         f"SELECT pgque.subscribe('q{i}', 'bench');" for i in range(queues)))

    def drop(self) -> None:
        self.sql(f"SELECT pgque.unregister_subconsumer('q0', 'bench', n::text) FROM {self.CLIENTS};"
                 "SELECT pgque.drop_queue(queue_name, true) FROM pgque.queue")

    def fill(self, messages: int, keys: int) -> None:
        """The clients of a pop share the batches as subconsumers, each under its number."""
        self.sql(f"SELECT pgque.register_subconsumer('q0', 'bench', n::text, true) FROM {self.CLIENTS}")
        batch = self.push_batch(f"ARRAY(SELECT doc FROM pool WHERE n < {self.BATCH})") + "SELECT pgque.ticker('q0');\n"
        self.sql("SET synchronous_commit = off;" + batch * (messages // self.BATCH) + "VACUUM ANALYZE")

    def backlog(self) -> int:
        return int(self.sql("SELECT pending_events FROM pgque.get_consumer_info('q0', 'bench')"))

    def push(self, queue: str = "'q0'") -> str:
        return f"SELECT pgque.send({queue}, {PAYLOAD}::text);\n"

    def push_delayed(self) -> str:
        raise NotImplementedError("PgQue has no delayed send")

    def push_batch(self, payloads: str) -> str:
        return f"SELECT cardinality(pgque.send_batch('q0', {payloads}::text[]));\n"

    def pop(self, n: int) -> str:
        assert n == self.BATCH, "the ticks decide the size of a batch"
        return ("SELECT coalesce(min(batch_id), 0) AS taken, string_agg(payload, '') AS body "
                f"FROM pgque.receive_coop('q0', 'bench', :client_id, {n}) \\gset\n"
                "SELECT pgque.ack(:taken);\n")


QLOG, TABLE, PGMQ, INTERFACE, PGQUE = Qlog(), Table(), Pgmq(), Pgmq("interface"), Pgque()


def parsed_rows(messages: int) -> str:
    return f"unnest(ARRAY(SELECT doc::jsonb FROM {FILLING})) doc, generate_series(1, {messages // FILL_BATCH})"


def install_pgmq() -> None:
    """Install our extension pgmq, and the original if it was supplied."""
    psql(f"CREATE DATABASE {INTERFACE.db}")
    install("pgmq", INTERFACE.db)
    if PGMQ_SQL.exists():
        psql(f"CREATE SCHEMA pgmq;\n\\i {PGMQ_SQL}")


def install_pgque() -> None:
    if PGQUE_SQL.exists():
        psql(f"BEGIN;\n\\i {PGQUE_SQL}\nCOMMIT;")


def has_redis() -> bool:
    return bool(shutil.which("redis-server") and shutil.which("redis-benchmark"))


@contextmanager
def redis_server() -> Iterator[str]:
    """Run a new private Redis, which syncs before it answers and never rewrites its file. Yield the path of its socket."""
    home = Path(WORK, "redis")
    home.mkdir()
    address = str(home / "socket")
    process = subprocess.Popen(["redis-server", "--port", "0", "--unixsocket", address, "--save", "", "--appendonly", "yes",
                                "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"], cwd=home, stdout=subprocess.DEVNULL)
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            while connection.connect_ex(address):
                if process.poll() is not None:
                    sys.exit("Redis did not start.")
                time.sleep(0.02)
        yield address
    finally:
        process.kill()
        process.wait()
        shutil.rmtree(home)
        os.sync()


def redis_rate(clients: int, batch: int = 1) -> float:
    """Return the XADDs a second of a new Redis."""
    with redis_server() as address, socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)

        def length_after(seconds: int) -> tuple[int, float]:
            time.sleep(seconds)
            connection.sendall(b"XLEN q0\r\n")
            return int(connection.recv(100)[1:]), time.monotonic()

        # redis-benchmark has no time limit and no warm-up, so the stream's length is the measure.
        process = subprocess.Popen(["redis-benchmark", "-s", address, "-q", "-c", str(clients), "-P", str(batch), "-n", str(10 ** 9),
                                    "-r", str(10 ** 9), "XADD", "q0", "*", "payload", f"{HEAD}__rand_int__{TAIL}"], stdout=subprocess.DEVNULL)
        try:
            (first, began), (last, ended) = length_after(1), length_after(SECS)
            if process.poll() is not None:
                sys.exit("redis-benchmark has ended early.")
            return (last - first) / (ended - began)
        finally:
            process.kill()
            process.wait()
