"""The queues that qlog is compared with, and qlog itself, behind one interface.

A method that returns text returns a script for pgbench. The other methods act at once. Every pop sends the payloads to
the client. Scripts that pop need pgbench's mode "prepared" or "extended".

    for system in peers.available(peers.QLOG, peers.PGMQ, peers.TABLE):
        system.create()
        system.fill(100000)
        pgbench(script("pop", system.pop(100)), 4, each=200)
"""
import os

from measure import array, doc, fill, psql

# run.sh copies the file that QLOG_PGMQ_SQL names to this place.
PGMQ_SQL = os.path.join(os.path.dirname(os.path.abspath(__file__)), "pgmq.sql")

# The scripts of consume() write the age of each message into this table, in milliseconds.
CREATE_AGES = "DROP TABLE IF EXISTS ages; CREATE UNLOGGED TABLE ages (ms float8);"


def noting_ages(source, pushed_at):
    """Return a WITH clause that names the rows of `source` "taken" and records their ages."""
    return (f"WITH taken AS MATERIALIZED ({source}), "
            f"noted AS (INSERT INTO ages SELECT 1000 * extract(epoch FROM clock_timestamp() - {pushed_at}) FROM taken)")


class System:
    """One queue of one system. `name` is an SQL identifier, and `label` is the name in a plot.

    create()        makes an empty queue, in place of any earlier one
    drop()          removes it, if it exists
    fill(n)         adds n messages quickly
    backlog()       counts the unfinished messages, leased or not
    lease(n)        leases the n oldest messages for an hour
    churn(n)        sends n messages through an empty queue
    push(n)         script: pushes n messages in one statement
    pop(n)          script: takes up to n messages and acknowledges them
    consume(n)      script: like pop(n), but it waits or polls for messages and records their ages
    """
    max_consumers = 1000
    ticker = None  # a script that must run beside the producers

    def __init__(self, name, label):
        self.name, self.label = name, label

    def install(self):
        """Install the system into the database if necessary. Return False if it is not to be had."""
        return True


class Qlog(System):
    """A queue of qlog. No standby is attached."""

    def __init__(self, name, label, replication):
        super().__init__(name, label)
        self.replication = replication

    def create(self):
        self.drop()
        psql(f"""SELECT queue_create('{self.name}', '{{"replication": "{self.replication}"}}');""")

    def drop(self):
        psql(f"SELECT queue_drop('{self.name}', true)")

    def fill(self, n):
        fill(self.name, n, step=40000)

    def backlog(self):
        return int(psql(f"SELECT depth FROM qlog_stat_queues WHERE queue = '{self.name}'"))

    def take(self, n, how):
        psql("".join(f"SELECT count(*) FROM queue_pop('{self.name}', {min(1000, n - at)}, {how});" for at in range(0, n, 1000)))

    def lease(self, n):
        self.take(n, "lease => '1 h'")

    def churn(self, n):
        self.fill(n)
        self.take(n, "auto_ack => true")

    def push(self, n=1):
        if n == 1:
            return f"SELECT queue_push('{self.name}', '{doc(1)}');\n"
        return f"SELECT queue_push_batch('{self.name}', '{array(n)}');\n"

    def finish(self, source):
        return ("SELECT count(*) AS n, coalesce(max(lease_id), 0) AS lease, string_agg(payload::text, '') AS body "
                f"FROM {source} \\gset\n\\if :n > 0\nSELECT queue_ack(:lease);\n\\endif\n")

    def pop(self, n):
        return self.finish(f"queue_pop('{self.name}', {n})")

    def consume(self, n):
        return noting_ages(f"SELECT * FROM queue_pop('{self.name}', {n}, wait => '1 s')", "pushed_at") + self.finish("taken")


class Table(System):
    """A hand-written queue with one index. It leases by UPDATE with SKIP LOCKED, and acknowledges by DELETE."""
    key, payload = "id", "payload"

    @property
    def table(self):
        return self.name

    def create(self):
        self.drop()
        psql(f"""CREATE TABLE {self.table} (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
            vt timestamptz NOT NULL DEFAULT now(), read_ct int NOT NULL DEFAULT 0,
            enqueued_at timestamptz NOT NULL DEFAULT clock_timestamp(), payload jsonb NOT NULL)""")

    def drop(self):
        psql(f"DROP TABLE IF EXISTS {self.table}")

    def insert(self, n):
        return f"INSERT INTO {self.table} (vt, {self.payload}) SELECT clock_timestamp(), '{doc(1)}' FROM generate_series(1, {n});"

    def fill(self, n):
        psql(f"{self.insert(n)} VACUUM ANALYZE {self.table};")

    def backlog(self):
        return int(psql(f"SELECT count(*) FROM {self.table}"))

    def lease(self, n):
        psql(f"""UPDATE {self.table} SET vt = now() + interval '1 h'
            WHERE {self.key} IN (SELECT {self.key} FROM {self.table} ORDER BY 1 LIMIT {n}); VACUUM ANALYZE {self.table};""")

    def churn(self, n):
        psql(f"{self.insert(n)} UPDATE {self.table} SET vt = now() + interval '30 s'; DELETE FROM {self.table};")

    def push(self, n=1):
        rows = f"VALUES ('{doc(1)}')" if n == 1 else f"SELECT unnest('{array(n)}'::jsonb[])"
        return f"INSERT INTO {self.table} (payload) {rows} RETURNING id;\n"

    def read(self, n):
        return (f"WITH due AS (SELECT id FROM {self.table} WHERE vt <= clock_timestamp() ORDER BY id LIMIT {n} FOR UPDATE SKIP LOCKED) "
                f"UPDATE {self.table} q SET vt = clock_timestamp() + interval '30 s', read_ct = read_ct + 1 "
                "FROM due WHERE q.id = due.id RETURNING q.id, payload, enqueued_at")

    def delete(self):
        return f"DELETE FROM {self.table} WHERE id = ANY (:ids::bigint[]);"

    def finish(self, otherwise=""):
        return (f"SELECT count(*) AS n, coalesce(array_agg({self.key}), '{{}}') AS ids, string_agg({self.payload}::text, '') AS body "
                f"FROM taken \\gset\n\\if :n > 0\n{self.delete()}\n{otherwise}\\endif\n")

    def pop(self, n):
        return f"WITH taken AS ({self.read(n)}) " + self.finish()

    def consume(self, n):
        return noting_ages(self.read(n), "enqueued_at") + self.finish("\\else\n\\sleep 10 ms\n")


class DeletingTable(Table):
    """The same table, popped by one DELETE ... RETURNING. A consumer that fails afterwards loses its messages."""

    def read(self, n):
        return (f"DELETE FROM {self.table} WHERE id = ANY (ARRAY(SELECT id FROM {self.table} ORDER BY id LIMIT {n} "
                "FOR UPDATE SKIP LOCKED)) RETURNING id, payload, enqueued_at")

    def finish(self, otherwise=""):
        return f"SELECT count(*) AS n, string_agg(payload::text, '') AS body FROM taken \\gset\n\\if :n > 0\n{otherwise}\\endif\n"


class Pgmq(Table):
    """pgmq, from its file of SQL. Its consumers poll every 10 ms."""
    key, payload = "msg_id", "message"

    @property
    def table(self):
        return "pgmq.q_" + self.name

    def install(self):
        if not os.path.exists(PGMQ_SQL):
            return False
        if not psql("SELECT to_regnamespace('pgmq')"):
            psql(f"CREATE SCHEMA pgmq;\n\\i {PGMQ_SQL}")
        return True

    def create(self):
        self.drop()
        psql(f"SELECT pgmq.create('{self.name}')")

    def drop(self):
        psql(f"SELECT pgmq.drop_queue('{self.name}') WHERE to_regclass('{self.table}') IS NOT NULL")

    def push(self, n=1):
        if n == 1:
            return f"SELECT pgmq.send('{self.name}', '{doc(1)}'::jsonb);\n"
        return f"SELECT pgmq.send_batch('{self.name}', '{array(n)}'::jsonb[]);\n"

    def read(self, n):
        return f"SELECT * FROM pgmq.read('{self.name}', 30, {n})"

    def delete(self):
        return f"SELECT count(*) FROM pgmq.delete('{self.name}', :ids::bigint[]);"

    def consume(self, n):
        return noting_ages(f"SELECT * FROM pgmq.read_with_poll('{self.name}', 30, {n}, 1, 10)", "enqueued_at") + self.finish()


class Pgq(System):
    """PgQ, without its daemon. It has one consumer and no leases. A pop takes one tick, whatever n is."""
    max_consumers = 1
    TICK = 100  # the messages that fill() puts into a tick

    @property
    def ticker(self):
        return f"SELECT pgq.ticker('{self.name}');\n\\sleep 100 ms\n"

    def install(self):
        if not psql("SELECT 1 FROM pg_available_extensions WHERE name = 'pgq'"):
            return False
        psql("CREATE EXTENSION IF NOT EXISTS pgq")
        return True

    def create(self):
        self.drop()
        psql(f"""SELECT pgq.create_queue('{self.name}');
            SELECT pgq.set_queue_config('{self.name}', name, value)
            FROM (VALUES ('ticker_max_count', '1'), ('ticker_max_lag', '0 s'), ('ticker_idle_period', '0 s')) s (name, value);
            SELECT pgq.ticker('{self.name}');
            SELECT pgq.register_consumer('{self.name}', 'bench');""")

    def drop(self):
        psql(f"SELECT pgq.drop_queue(queue_name, true) FROM pgq.queue WHERE queue_name = '{self.name}'")

    def fill(self, n, tick=TICK):
        psql(f"""SET synchronous_commit = off;
            DO $$ BEGIN FOR i IN 1 .. {n} BY {tick} LOOP
                PERFORM pgq.insert_event('{self.name}', 't', '{doc(1)}') FROM generate_series(1, {tick}); COMMIT;
                PERFORM pgq.ticker('{self.name}'); COMMIT;
            END LOOP; END $$;
            SELECT 'ANALYZE pgq.tick, ' || pgq.current_event_table('{self.name}') \\gexec""")

    def backlog(self):
        return int(psql(f"SELECT pending_events FROM pgq.get_consumer_info('{self.name}', 'bench')"))

    def churn(self, n):
        self.fill(n, 1000)
        psql(f"SELECT pgq.finish_batch(pgq.next_batch('{self.name}', 'bench'));" * len(range(0, n, 1000)))

    def push(self, n=1):
        if n == 1:
            return f"SELECT pgq.insert_event('{self.name}', 't', '{doc(1)}');\n"
        return f"SELECT pgq.insert_event('{self.name}', 't', x) FROM unnest('{array(n)}'::text[]) x;\n"

    def finish(self, taken, otherwise=""):
        return (f"SELECT coalesce(pgq.next_batch('{self.name}', 'bench'), 0) AS batch \\gset\n\\if :batch > 0\n"
                f"{taken} SELECT count(*) AS n, string_agg(ev_data, '') AS body FROM taken \\gset\n"
                f"SELECT pgq.finish_batch(:batch);\n{otherwise}\\endif\n")

    def pop(self, n):
        return self.finish("WITH taken AS (SELECT * FROM pgq.get_batch_events(:batch))")

    def consume(self, n):
        return self.finish(noting_ages("SELECT * FROM pgq.get_batch_events(:batch)", "ev_time"), "\\else\n\\sleep 10 ms\n")


QLOG = Qlog("qlog", "qlog", "none")
REPLICATED = Qlog("replicated", "qlog, replicated", "wal")
PGMQ = Pgmq("pgmq", "pgmq")
PGQ = Pgq("pgq", "PgQ")
TABLE = Table("leasing", "SKIP LOCKED table")
DELETING = DeletingTable("deleting", "DELETE RETURNING")


def available(*systems):
    """Install the systems, and return those that are to be had."""
    return [system for system in systems if system.install()]
