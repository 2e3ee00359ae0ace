"""The cost of each operation in its backend, in counts that do not depend on the machine's load."""
import os
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from measure import RESULTS, WORK, array, doc, fill, pgbench, pgbench_command, psql, run, script

INSERT = "INSERT INTO skq(payload) VALUES ('%s') RETURNING id;\n" % doc(1)
OUTBOX = INSERT.replace("skq", "outbox")
WITH_ROW = "BEGIN;\nINSERT INTO biz(v) VALUES ('x');\n%sCOMMIT;\n"
PUSH = "SELECT queue_push('%%s', '%s');\n" % doc(1)
POP = "SELECT min(lease_id) AS lease FROM queue_pop('%s', %d) \\gset\nSELECT queue_ack(:lease);\n"
OPERATIONS = [("SELECT 1", "SELECT 1;\n"), ("INSERT", INSERT), ("push", PUSH % "none"), ("push, replicated", PUSH % "wal"),
              ("row + outbox row", WITH_ROW % OUTBOX), ("row + push", WITH_ROW % (PUSH % "wal")),
              ("push of 100", "SELECT count(*) FROM queue_push_batch('none', %s);\n" % array(100)),
              ("pop + ack", POP % ("none", 1)), ("pop + ack, replicated", POP % ("wal", 1)), ("pop of 100 + ack", POP % ("none", 100))]
WARM, TIMES = 50, 300

# Statements without queues, and how often each runs. A shorter one runs more often, so that the server's timed work weighs as little.
PLAIN = [("SELECT 1", "SELECT 1;\n", 5000), ("lookup", "SELECT doc FROM pool WHERE n = 7;\n", 600),
         ("UPDATE and commit", "UPDATE %s SET v = v + 1 WHERE n = 7;\n", 400)]
PROTOCOLS = ["prepared", "simple"]

# These operations are counted per message. A COPY has 1,000 messages, and the others 100.
TAKEN = "queue_pop('rows', 100, auto_ack => true)"
ARRAY = "[%s]" % ",".join(map(doc, range(100)))
BATCH_JSON = "SELECT count(*) FROM queue_push_batch_json('none', %s);\n"
LINES = os.path.join(WORK, "lines.txt")
PER_MESSAGE = [("pop, no column sent", f"SELECT count(*) FROM {TAKEN};\n"),
               ("pop, all columns", f"SELECT * FROM {TAKEN};\n"), ("the same from a table", "SELECT * FROM popped;\n"),
               ("pop, lease_id and payload", f"SELECT lease_id, payload FROM {TAKEN};\n"),
               ("the same from a table", "SELECT lease_id, payload FROM popped;\n"),
               ("queue_pop_json", "SELECT * FROM queue_pop_json('rows', 100, auto_ack => true);\n"),
               ("json_agg over a pop", f"SELECT json_agg(m) FROM {TAKEN} m;\n"),
               ("batch_json, constant text", BATCH_JSON % f"'{ARRAY}'"), ("batch_json, constant jsonb", BATCH_JSON % f"'{ARRAY}'::jsonb"),
               ("batch_json, parsed as json", BATCH_JSON % f"(SELECT '{ARRAY}'::text)::json"),
               ("batch_json, parsed as jsonb", BATCH_JSON % f"(SELECT '{ARRAY}'::text)::jsonb"),
               ("COPY into a queue", f"COPY to_queue FROM '{LINES}';\n"), ("COPY into a table", f"COPY to_table FROM '{LINES}';\n")]


def read_profile(path):
    """Instructions in all, instructions in qlog.so, and system calls of an ended process. Reading a clock counts as a call."""
    while not subprocess.getoutput("tail -n 1 " + path).startswith("totals:"):
        time.sleep(0.1)
    ours, in_qlog, in_call = 0, False, False
    with open(path) as f:
        for line in f:
            if line.startswith("ob="):
                in_qlog = line.endswith("/qlog.so\n")
            elif in_qlog and not in_call and line[0].isdigit():
                ours += int(line.split()[1])
            in_call = line.startswith("calls=")
    totals = [*line.split(), "0"]  # callgrind leaves out a count of zero at the end
    return int(totals[1]), ours, int(totals[2])


def last_session() -> str:
    """The process id of pgbench's last session."""
    lines = Path(WORK, "valgrind.log").read_text().splitlines()
    return [line.split()[0] for line in lines if "application_name=pgbench" in line][-1]


def last_profile() -> tuple[int, int, int]:
    """The counts of pgbench's last session."""
    return read_profile(os.path.join(WORK, "profile." + last_session()))


def restart_counting(*options: str, valgrind_options: Sequence[str] = ()) -> None:
    """Restart the server under callgrind."""
    run("pg_ctl", "stop", "--timeout=600")
    with open(os.path.join(WORK, "valgrind.log"), "w") as log:
        subprocess.Popen(["valgrind", "-q", "--tool=callgrind", "--collect-systime=yes", "--compress-strings=no", "--compress-pos=no",
                          "--callgrind-out-file=%s/profile.%%p" % WORK, *valgrind_options, "postgres", "--autovacuum=off", "--log_connections=on",
                          "--log_line_prefix=%p ", "--shared_buffers=64MB", "--qlog.recovery_wait=300s", *options], stdout=log, stderr=log)
    while subprocess.run(["pg_isready", "-q"]).returncode:
        time.sleep(0.5)


def session(path, times):
    """The counts of one session, then the bytes of WAL and of qlog's logs that the server wrote meanwhile."""
    written = "SELECT pg_current_wal_insert_lsn() - '0/0', bytes FROM qlog_stat_log"
    before = psql(written).split("|")
    pgbench(path, 1, each=times)
    after = psql(written).split("|")
    return (*last_profile(), *(int(a) - int(b) for a, b in zip(after, before)))


def show(name, sql, warm, times, messages=1):
    """Print the difference between a long session and a short one, for one operation or one message."""
    path = script("operation", sql)
    short, long = session(path, warm), session(path, warm + times)
    print("%-28s %12d %10d %12.1f %9d %9d" % (name, *((b - a) / times / messages for a, b in zip(short, long))), flush=True)


def prepare_messages():
    with open(LINES, "w") as f:
        f.writelines(doc(i) + "\n" for i in range(1000))
    fill("rows", 30000, step=100)
    psql(f"""CREATE TABLE popped AS SELECT * FROM {TAKEN}; CREATE TABLE to_table (payload text);
        CREATE FOREIGN TABLE to_queue (payload text) SERVER queue_copy OPTIONS (queue 'none')""")


def case_costs():
    """instructions, system calls and bytes of each operation (needs valgrind)"""
    psql("""CREATE TABLE skq (id bigserial PRIMARY KEY, payload jsonb); CREATE TABLE outbox (LIKE skq INCLUDING ALL);
        CREATE TABLE biz (id bigserial PRIMARY KEY, v text);
        SELECT queue_create(q, jsonb_build_object('replication', q)) FROM unnest('{wal,none}'::text[]) q""")
    fill("none", 1000, step=100)
    prepare_messages()
    restart_counting()
    print("%-28s %12s %10s %12s %9s %9s" % ("operation", "instructions", "in qlog", "system calls", "WAL bytes", "log bytes"))
    for name, sql in OPERATIONS:
        show(name, sql, WARM, TIMES)
    print("\nfor each message")
    for name, sql in PER_MESSAGE:
        show(name, sql, 7, 20, 1000 if name.startswith("COPY") else 100)


def count_plain(library: str) -> dict[str, float]:
    """Return the instructions of each statement of PLAIN in each protocol, on a server that preloads this library."""
    def instructions(path: str, protocol: str, times: int) -> int:
        run(*pgbench_command([path], 1, "postgres", "-M", protocol, "-t", str(times)))
        return last_profile()[0]

    restart_counting(f"--shared_preload_libraries={library}")
    if library:
        psql("SELECT FROM qlog_queues")  # waits for qlog's start
    counts = {}
    for protocol in PROTOCOLS:
        for name, sql, times in PLAIN:
            path = script("operation", sql.replace("%s", f"{protocol}_{library or 'none'}"))
            instructions(path, protocol, WARM)  # fills the shared buffers, which would make the short session dearer
            short = instructions(path, protocol, WARM)
            counts[f"{name}, {protocol}"] = (instructions(path, protocol, WARM + times) - short) / times
    return counts


def case_overhead() -> None:
    """instructions of statements without queues, with and without the library (needs valgrind)"""
    for table in (f"{protocol}_{library}" for protocol in PROTOCOLS for library in ("qlog", "none")):
        psql(f"CREATE TABLE {table} (n int PRIMARY KEY, v int); INSERT INTO {table} VALUES (7, 0)")
    loaded, bare = count_plain("qlog"), count_plain("")
    RESULTS["overhead"] = {name: loaded[name] / count - 1 for name, count in bare.items()}
    print(f"{'statement':28} {'without qlog':>12} {'with qlog':>10} {'more':>7}")
    for name, count in bare.items():
        print(f"{name:28} {count:12.0f} {loaded[name]:10.0f} {RESULTS['overhead'][name]:7.2%}")
