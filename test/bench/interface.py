"""The extension pgmq beside the original, through the same calls, with a database for each and replicated queues."""
import json
import os
import random
import string
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from measure import SECS, compare, pgbench, psql, script
from peers import PGMQ_SQL
from table import LARGEST, old_snapshot

OURS, THEIRS = "ours", "theirs"
PAYLOAD_BYTES, PAYLOADS, SENDS = 300, 1000, 32
GROUPS = 1000
READ_ONE = "SELECT * FROM pgmq.%s('q', 30, 1) \\gset\nSELECT pgmq.delete('q', :msg_id::bigint);\n"
READ_MANY = """SELECT array_agg(msg_id) AS ids, string_agg(message::text, '') AS body FROM pgmq.%s('q', 30, %d) \\gset
SELECT count(*) FROM pgmq.delete('q', :ids::bigint[]);
"""


def payloads(n: int) -> list[str]:
    """Documents of one shape whose values all differ, so that compression gains no more than it would in earnest."""
    chance = random.Random(1)
    made = []
    for _ in range(n):
        doc = {"id": chance.randrange(10**9), "type": chance.choice(["order.created", "order.paid", "user.updated"]),
               "tenant": "%032x" % chance.getrandbits(128), "amount": chance.randrange(10**5) / 100, "note": ""}
        doc["note"] = "".join(chance.choices(string.ascii_lowercase + " ", k=PAYLOAD_BYTES - len(json.dumps(doc))))
        made.append(json.dumps(doc))
    return made


@contextmanager
def database(name: str) -> Iterator[None]:
    before = os.environ["PGDATABASE"]
    os.environ["PGDATABASE"] = name
    try:
        yield
    finally:
        os.environ["PGDATABASE"] = before


def install() -> None:
    psql(f"CREATE DATABASE {OURS}; CREATE DATABASE {THEIRS}; ALTER SYSTEM SET qlog.default_replication = auto; SELECT pg_reload_conf();")
    rows = "\n".join(f"{n}\t{doc}" for n, doc in enumerate(payloads(PAYLOADS)))
    for name, extension in ((OURS, "CREATE EXTENSION pgmq CASCADE;"), (THEIRS, f"\\i {PGMQ_SQL}")):
        with database(name):
            psql(f"{extension}\nSELECT pgmq.create('q'); CREATE TABLE docs (n int PRIMARY KEY, doc jsonb); COPY docs FROM stdin;\n{rows}\n\\.\n")


def refill(batches: int, grouped: bool = False) -> None:
    """Make the queue anew, with so many times PAYLOADS messages."""
    headers = f", array_agg(jsonb_build_object('x-pgmq-group', n % {GROUPS}))" if grouped else ""
    send = f"SELECT count(*) FROM (SELECT pgmq.send_batch('q', array_agg(doc){headers}) FROM docs) sent;\n"
    psql("SELECT pgmq.drop_queue('q'); SELECT pgmq.create('q');\n" + send * batches + "CHECKPOINT;")
    if os.environ["PGDATABASE"] == THEIRS:
        psql("VACUUM ANALYZE pgmq.q_q")


def sending(side: str, clients: int) -> Callable[[], float]:
    """Each call passes one of several payloads as a parameter."""
    paths = [script(f"send{n}", f"SELECT * FROM pgmq.send('q', :m{n}::jsonb);\n") for n in range(SENDS)]
    more = [word for n, doc in enumerate(payloads(SENDS)) for word in ("-D", f"m{n}={doc}")]
    more += [word for path in paths[1:] for word in ("-f", path)]

    def run() -> float:
        with database(side):
            refill(0)
            return float(pgbench(paths[0], clients, more=more))
    return run


def consuming(side: str, quantity: int, clients: int, total: int, function: str = "read", backlog: int = 0) -> Callable[[], float]:
    """Read and delete `total` messages, behind which `backlog` others wait."""
    path = script(f"{function}{quantity}", READ_ONE % function if quantity == 1 else READ_MANY % (function, quantity))

    def run() -> float:
        with database(side):
            refill((total + backlog) // PAYLOADS + 2, function != "read")
            return float(pgbench(path, clients, per=quantity, each=total // quantity // clients))
    return run


def under_old_snapshot(side: str, run: Callable[[], float]) -> Callable[[], float]:
    def held() -> float:
        with database(side), old_snapshot():
            return run()
    return held


def case_pgmq() -> None:
    """send, read and delete of the extension pgmq against the original (needs QLOG_PGMQ_SQL)"""
    if not os.path.exists(PGMQ_SQL):
        return
    install()
    for clients in (1, 16, 64):
        compare(f"send, {clients} clients", ">= 2", sending(OURS, clients), sending(THEIRS, clients))
    for quantity, total, target in ((1, int(SECS * 1500), ">= 2.5"), (100, int(SECS * 30000), ">= 5")):
        for clients in (1, 16):
            compare(f"read {quantity} + delete, {clients} clients", target,
                    consuming(OURS, quantity, clients, total), consuming(THEIRS, quantity, clients, total))
    plain = consuming(OURS, 100, 4, int(SECS * 60000))
    compare("read 100 + delete, old snapshot", ">= 0.9", under_old_snapshot(OURS, plain), plain, "peer = without the snapshot")
    for function in ("read_grouped", "read_grouped_rr", "read_grouped_head"):
        compare(f"{function} 10 + delete", ">= 0.8", consuming(OURS, 10, 1, 10000, function, LARGEST // 5), consuming(OURS, 10, 1, 10000, function),
                f"with {LARGEST // 5} more waiting; peer = without")
