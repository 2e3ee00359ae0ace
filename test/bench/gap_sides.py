"""The two sides of each row of gaps.py: qlog, and an indexed table that does the same work."""
import json
import os
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from measure import WORDS

SEED = int(os.environ.get("SEED", "1"))
SCALE = float(os.environ.get("SCALE", "1"))

TABLE = """
    CREATE TABLE jobs (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, queue text NOT NULL DEFAULT 'q', partition text, dedup_id text,
        payload {type} NOT NULL, attempt int NOT NULL DEFAULT 0, is_dead boolean NOT NULL DEFAULT false, is_leased boolean NOT NULL DEFAULT false,
        last_error text, pushed_at timestamptz NOT NULL DEFAULT now(), visible_at timestamptz NOT NULL DEFAULT now());
    CREATE INDEX ON jobs (queue, visible_at) WHERE NOT is_dead;
    CREATE INDEX ON jobs (queue, partition) WHERE partition IS NOT NULL;
    CREATE UNIQUE INDEX ON jobs (queue, dedup_id) WHERE dedup_id IS NOT NULL"""
TAKE = """
    UPDATE jobs SET attempt = attempt + 1, is_leased = true, visible_at = now() + '1 h'
    WHERE id = ANY (ARRAY(SELECT id FROM jobs WHERE queue = 'q' AND NOT is_dead AND visible_at <= now() ORDER BY visible_at LIMIT {n} FOR UPDATE SKIP LOCKED))
    RETURNING id AS lease_id, id AS message_id, {columns}"""
FILL_STEP = 10000

# The measured part of a row. Both sides must return the same answer.
Work = Callable[[], object]


def scaled(n: int) -> int:
    return max(1, round(n * SCALE))


def order(chance: random.Random, number: int, size: int) -> str:
    """Return an order of about so many bytes. A larger one has more items."""
    items = [{"sku": f"{chance.getrandbits(32):08x}", "cents": chance.randrange(10**5), "name": " ".join(chance.choices(WORDS, k=8))}
             for _ in range(size // 110)]
    return json.dumps({"number": number, "kind": chance.choice(WORDS), "items": items})


@dataclass
class Side:
    db: Any
    is_qlog: bool
    chance: random.Random
    needs_vacuum: bool = False

    def pick(self, ours: str, theirs: str) -> str:
        return ours if self.is_qlog else theirs

    @property
    def messages(self) -> str:
        return self.pick("qlog_messages", "jobs")

    def sql(self, text: str, *values: object) -> list[Any]:
        """Run a statement, which is prepared if it has values, and return its rows."""
        cursor = self.db.execute(text, values or None, prepare=bool(values))
        return list(cursor.fetchall()) if cursor.description else []

    def changed(self, text: str, *values: object) -> int:
        return int(self.db.execute(text, values or None, prepare=bool(values)).rowcount)

    def each(self, text: str, values: Iterable[object]) -> Work:
        """Return the work of running a statement for each value. Its answer is the number of rows."""
        listed = list(values)
        return lambda: sum(self.changed(text, value) for value in listed)

    def begin(self, payload_type: str) -> None:
        self.sql("SELECT queue_create('q')" if self.is_qlog else TABLE.format(type=payload_type))

    def source(self, n: int, size: int = 300, payload_type: str = "jsonb") -> str:
        """Return the name of a table (i, p) with n orders."""
        name = f"source_{n}_{size}_{payload_type}"
        if self.sql("SELECT to_regclass(%s)", name) == [(None,)]:
            chance = random.Random(SEED)
            self.sql(f"CREATE UNLOGGED TABLE {name} (i int, p {payload_type})")
            with self.db.cursor().copy(f"COPY {name} FROM STDIN") as copy:
                for i in range(n):
                    copy.write_row((i, order(chance, i, size)))
            self.sql(f"VACUUM ANALYZE {name}")
        return name

    def push(self, payload: str, key: str = "NULL", due: str = "NULL", dedup_id: str = "NULL") -> str:
        """Return the beginning of a statement that pushes a message for each row of a FROM clause."""
        return self.pick(
            f"SELECT count(queue_push('q', {payload}, partition => ({key})::text, deliver_at => {due}, dedup_id => ({dedup_id})::text))",
            f"INSERT INTO jobs (payload, partition, visible_at, dedup_id) SELECT {payload}, {key}, coalesce({due}, now()), {dedup_id}")

    def fill(self, n: int, size: int = 300, singly: bool = False, **columns: str) -> None:
        """Push n orders, in large transactions or each in its own."""
        source, push = self.source(n, size), self.push("p", **columns)
        if singly and self.is_qlog:
            self.sql("SET synchronous_commit = off")
            self.sql(f"DO $$ DECLARE i int; p jsonb; BEGIN FOR i, p IN TABLE {source} LOOP {push.replace('SELECT', 'PERFORM')}; COMMIT; END LOOP; END $$")
            self.sql("RESET synchronous_commit")
        else:
            for first in range(0, n, FILL_STEP):
                self.sql(f"{push} FROM {source} WHERE i BETWEEN {first} AND {first + FILL_STEP - 1}")
        if not self.is_qlog:
            self.sql("VACUUM ANALYZE jobs")

    def pop_sql(self, n: str, columns: str = "payload") -> str:
        return self.pick(f"SELECT lease_id, message_id, {columns} FROM queue_pop('q', {n}, lease => '1 h')", TAKE.format(n=n, columns=columns))

    def pop(self, n: int = 1, columns: str = "payload") -> list[Any]:
        """Return rows that begin with the lease and the message id. A table has its id for both."""
        self.needs_vacuum = True
        return self.sql(self.pop_sql("%s", columns), n)

    def ack(self, rows: list[Any]) -> None:
        if self.is_qlog:
            self.sql("SELECT queue_ack(%s::bigint)", rows[0][0])
        else:
            self.sql("DELETE FROM jobs WHERE id = ANY (%s::bigint[])", [row[0] for row in rows])

    def kill_all(self) -> None:
        """Turn all messages into dead letters."""
        if not self.is_qlog:
            self.sql("UPDATE jobs SET is_dead = true")
            self.sql("VACUUM ANALYZE jobs")
        while self.is_qlog and (rows := self.pop(1000)):
            self.sql("SELECT queue_reject(%s::bigint)", rows[0][0])

    def sample(self, column: str, n: int) -> list[Any]:
        """Return up to n different values of a column of the messages, in random order."""
        values = [value for value, in self.sql(f"SELECT DISTINCT {column} FROM {self.messages} WHERE queue = 'q' ORDER BY 1")]
        return self.chance.sample(values, min(n, len(values)))
