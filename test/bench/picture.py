"""The picture of the README: messages a second through qlog and through a table, before, during and after an old snapshot.

Each client pushes a batch, leases a batch and acknowledges it, in three transactions. The backlog therefore stays the same.
The two sides run one after the other. run.sh copies the picture to doc/benchmarks.
"""
import math
import os
import re
import statistics
import subprocess
import sys
import time

from measure import RESULTS, SECS, doc, fill, psql, script

CLIENTS = 4
BATCH = 10
BACKLOG = 10000

# The snapshot is held from OPENS to CLOSES seconds. A smaller SECS shortens the run, but a larger one does not lengthen it.
OPENS, CLOSES, ENDS = (min(math.ceil(SECS), 3) * n for n in (3, 9, 13))

QLOG = f"""SELECT count(*) FROM queue_push_batch('bench', array_fill('{doc(1)}'::text, ARRAY[{BATCH}]));
SELECT max(lease_id) AS lease, string_agg(payload::text, '') AS body FROM queue_pop('bench', {BATCH}) \\gset
SELECT queue_ack(:lease);
"""
TABLE = f"""INSERT INTO skq(payload) SELECT unnest(array_fill('{doc(1)}'::text, ARRAY[{BATCH}]))::jsonb;
WITH due AS (SELECT id FROM skq WHERE vt <= clock_timestamp() ORDER BY id LIMIT {BATCH} FOR UPDATE SKIP LOCKED),
taken AS (UPDATE skq SET vt = clock_timestamp() + interval '60 s', read_ct = read_ct + 1
          FROM due WHERE skq.id = due.id RETURNING skq.id, payload)
SELECT array_agg(id) AS ids, string_agg(payload::text, '') AS body FROM taken \\gset
DELETE FROM skq WHERE id = ANY (:ids::bigint[]);
"""

# The picture has its own background, so it stays readable if the page's theme is not the system's.
STYLE = """
svg { font: 14px system-ui, sans-serif; color: #424a53 } text { fill: currentColor }
.paper { fill: #fff } .qlog { color: #0969da } .table { color: #bc4c00 }
.band { fill: #888; opacity: .14 } line { stroke: #888; opacity: .3 }
polyline { fill: none; stroke: currentColor; stroke-width: 2.5; stroke-linejoin: round }
@media (prefers-color-scheme: dark) {
  svg { color: #c9d1d9 } .paper { fill: #161b22 } .qlog { color: #58a6ff } .table { color: #ffa657 }
}
"""
LEFT, RIGHT, TOP, BOTTOM = 80, 630, 76, 290


def machine_is_busy():
    """Do other programs use more than half of the CPUs?"""
    def idle_seconds():
        with open("/proc/stat") as f:
            return sum(map(int, f.readline().split()[4:6])) / os.sysconf("SC_CLK_TCK")
    before = idle_seconds()
    time.sleep(1)
    return idle_seconds() - before < os.cpu_count() / 2


def rates(name, text, backlog_query):
    """Run one side, and return pairs of a time and the messages a second up to it."""
    clients = subprocess.Popen(["pgbench", "-n", "-M", "prepared", "-c", str(CLIENTS), "-j", "2", "-T", str(ENDS), "-P", "1",
                                "-f", script(name, text)], text=True, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    time.sleep(OPENS)
    psql(f"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_sleep({CLOSES - OPENS}); COMMIT;")
    progress = clients.communicate()[1]
    if clients.returncode:
        sys.exit(f"pgbench failed: {name}\n{progress[-2000:]}")
    if psql(backlog_query) != str(BACKLOG):
        sys.exit(f"{name}: not every round finished {BATCH} messages")
    return [(float(at), float(tps) * BATCH) for at, tps in re.findall(r"progress: ([\d.]+) s, ([\d.]+) tps", progress)]


def draw(sides, caption):
    """Return the SVG text. The vertical axis is linear and begins at zero."""
    highest = max(rate for points in sides.values() for _, rate in points)
    step = next(m * 10 ** e for e in range(9) for m in (1, 2, 5) if m * 10 ** e * 5 >= highest)
    limit = math.ceil(highest / step) * step

    def x(seconds):
        return round(LEFT + (RIGHT - LEFT) * seconds / ENDS)

    def y(rate):
        return round(BOTTOM - (BOTTOM - TOP) * rate / limit)

    parts = ['<svg xmlns="http://www.w3.org/2000/svg" width="800" height="356" viewBox="0 0 800 356">',
             f'<style>{STYLE}</style>', '<rect class="paper" width="800" height="356" rx="8"/>',
             '<text x="16" y="30" font-size="17" font-weight="600">Messages a second: pushed, popped and acknowledged</text>',
             f'<rect class="band" x="{x(OPENS)}" y="{TOP - 28}" width="{x(CLOSES) - x(OPENS)}" height="{BOTTOM - TOP + 28}"/>',
             f'<text x="{x((OPENS + CLOSES) / 2)}" y="{TOP - 9}" text-anchor="middle">an old snapshot is open</text>']
    for rate in range(0, limit + 1, step):
        parts += [f'<line x1="{LEFT}" x2="{RIGHT}" y1="{y(rate)}" y2="{y(rate)}"/>',
                  f'<text x="{LEFT - 8}" y="{y(rate) + 5}" text-anchor="end">{rate:,}</text>']
    parts += [f'<text x="{x(at)}" y="{BOTTOM + 20}" text-anchor="middle">{at} s</text>' for at in range(0, ENDS + 1, 5)]
    label_y = 0
    for name, points in sorted(sides.items(), key=lambda side: -side[1][-1][1]):
        label = "SKIP LOCKED table" if name == "table" else name
        label_y = max(y(points[-1][1]) + 5, label_y + 18)
        line = " ".join(f"{x(at - 0.5)},{y(rate)}" for at, rate in points)
        parts += [f'<polyline class="{name}" points="{line}"/>',
                  f'<text class="{name}" x="{RIGHT + 6}" y="{label_y}" font-weight="600">{label}</text>']
    return "\n".join(parts + [f'<text x="16" y="341" font-size="12">{caption}</text>', "</svg>\n"])


def case_picture():
    """qlog and a SKIP LOCKED table under an old snapshot, in 80 s; writes doc/benchmarks/picture.svg"""
    caption = "PostgreSQL %s, %d CPUs, fsync %s, %d clients, batches of %d" % (
        psql("SHOW server_version").split()[0], os.cpu_count(), psql("SHOW fsync"), CLIENTS, BATCH)
    if machine_is_busy():
        caption += ". TRIAL RUN: the machine was busy."
    fill("bench", BACKLOG)
    sides = {"qlog": rates("qlog", QLOG, "SELECT depth FROM qlog_stat_queues WHERE queue = 'bench'")}

    # The table is vacuumed as eagerly as its owner could arrange.
    psql(f"""SELECT queue_drop('bench');
        ALTER TABLE skq SET (autovacuum_vacuum_cost_delay = 0);
        INSERT INTO skq(payload) SELECT '{doc(1)}' FROM generate_series(1, {BACKLOG});
        VACUUM ANALYZE skq; CHECKPOINT;
        ALTER SYSTEM SET autovacuum_naptime = '1s'; SELECT pg_reload_conf();""")
    sides["table"] = rates("table", TABLE, "SELECT count(*) FROM skq")
    psql("ALTER SYSTEM RESET autovacuum_naptime; SELECT pg_reload_conf();")

    RESULTS.append({"case": "picture", **sides})
    for name, points in sides.items():
        medians = [statistics.median(rate for at, rate in points if begin < at <= end)
                   for begin, end in ((0, OPENS), (OPENS, CLOSES), (CLOSES, ENDS))]
        print("%-5s messages a second: %7.0f before, %7.0f during and %7.0f after the snapshot" % (name, *medians))
    print(caption, flush=True)
    with open(os.path.join(os.path.dirname(os.path.abspath(__file__)), "picture.svg"), "w") as f:
        f.write(draw(sides, caption))
