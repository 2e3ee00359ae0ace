"""Loading in bulk: COPY into a queue against COPY into a table without indexes, and the forms of a batch."""
import os
import random
import sys
import time

from measure import PAD, SECS, WORK, array, compare, doc, pgbench, psql, script
from peers import QLOG, REPLICATED

ROWS = int(100000 * SECS)
FILE = os.path.join(WORK, "bulk.txt")


def copy_rate(count):
    """Return the rows a second of a COPY into "sink", including its commit."""
    psql("CHECKPOINT")
    begin = time.time()
    psql(f"COPY sink FROM '{FILE}'")
    rate = ROWS / (time.time() - begin)
    if count() != ROWS:
        sys.exit("COPY did not load every row")
    return rate


def into_queue(queue, kind):
    queue.create()
    psql(f"CREATE FOREIGN TABLE sink (payload {kind}) SERVER queue_copy OPTIONS (queue '{queue.name}')")
    rate = copy_rate(queue.backlog)
    psql("DROP FOREIGN TABLE sink")
    queue.drop()
    return rate


def into_table(kind):
    psql(f"CREATE TABLE sink (payload {kind}) WITH (autovacuum_enabled = off)")
    rate = copy_rate(lambda: int(psql("SELECT count(*) FROM sink")))
    psql("DROP TABLE sink")
    return rate


def compare_copy(name, queue, kind):
    compare(f"COPY {kind}, {name}", ">= 0.8", lambda: into_queue(queue, kind), lambda: into_table(kind))


def write_file(make):
    with open(FILE, "w") as f:
        f.writelines(make(i) + "\n" for i in range(ROWS))


def case_bulk():
    """COPY into a queue against COPY into a bare table; a JSON array against an SQL array"""
    as_json = script("as_json", "SELECT count(*) FROM queue_push_batch_json('bench', '[%s]');\n" % ",".join(map(doc, range(100))))
    as_array = script("as_array", "SELECT count(*) FROM queue_push_batch('bench', '%s');\n" % array(100))
    compare("push_batch_json(100), 4 clients", ">= 1.0", lambda: pgbench(as_json, 4, "extended", per=100),
            lambda: pgbench(as_array, 4, "extended", per=100), "peer = push_batch")
    psql("SELECT queue_drop('bench')")

    # The usual messages are almost equal, which flatters the compression. These have 172 random digits each.
    write_file(lambda i: doc(i).replace(PAD, random.randbytes(len(PAD) // 2).hex()))
    compare_copy("random", QLOG, "text")
    compare_copy("random, replicated", REPLICATED, "text")
    psql("ALTER DATABASE postgres SET qlog.compression_level = 0")
    compare_copy("random, uncompressed", QLOG, "text")
    psql("ALTER DATABASE postgres RESET qlog.compression_level")
    write_file(doc)
    for kind in ("text", "jsonb"):
        compare_copy("similar", QLOG, kind)
    os.unlink(FILE)
