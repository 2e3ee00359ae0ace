"""Writes the results of a default run into the manual: its plots, and the text between <!--bench NAME--> and <!--end-->.

Usage: python3 test/bench/page.py DIRECTORY_OF_RESULTS

Each block goes to the page that has its mark: doc/benchmarks.md has the figures for users, and doc/internals/benchmarks.md
those that guard against regressions.
A directory with only some cases, such as "ceilings", renews their figures and leaves all others as they are.
The figures of the README need the cases push, variants, pop, standby and picture.
"""
import json
import re
import statistics
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import bulk
import dumps
from chart import Panel, bars, linear_ticks, lines
from measure import RESULTS
from producers import CALLERS
from stream import EARLIER, HANDLERS

TOP = Path(__file__).resolve().parents[2]
PAGES = ("README.md", "doc/benchmarks.md", "doc/internals/benchmarks.md", "doc/operations/memory-and-disk.md")
CLIENTS = {1: "1 client", 16: "16 clients", 64: "64 clients"}

# The label of a row, the comparison that has its figures, and our side in it.
SHAPES = [*((f"push, {label}", f"push {n}", "qlog") for n, label in CLIENTS.items()),
          ("push to a new partition", "push 16", "new key"), ("push with a dedup id", "dedup", "qlog"), ("push with a delay", "delay", "qlog"),
          ("push of 100, 4 clients", "batch", "qlog"), ("pop 1 and ack", "pop 1", "qlog"), ("pop 100 and ack, 4 clients", "pop 100", "qlog"),
          ("the same, 200,000 partitions", "pop 100", "keys"), ("push, pop and ack", "cycle", "qlog")]
STANDBY = [(f"push with a synchronous standby, {CLIENTS[n]}", f"standby {n}", "qlog") for n in (1, 16)]
HEADLINES = [("push, 16 clients", "push 16"), ("push of 100, 4 clients", "batch"), ("pop 1 and ack, 16 clients", "pop 1"),
             ("pop 100 and ack, 4 clients", "pop 100")]
LAYOUTS = [("64 replicated queues (the default)", "64 queues", "qlog"), ("64 queues, not replicated, separate logs", "64 queues", "separate"),
           ("64 queues, not replicated, 4 shared logs", "64 queues", "shared"), ("one queue, not replicated", "push 16", "unreplicated")]

# These rows also have the side to compare with, and its label.
INTERFACE = [*((f"`send`, {label}", f"push {n}", "interface", "pgmq", "pgmq") for n, label in CLIENTS.items()),
             ("`read` and `delete` 1", "pop 1", "interface", "pgmq", "pgmq"), ("`read` and `delete` 100, 4 clients", "pop 100", "interface", "pgmq", "pgmq"),
             ("rounds with a mix of the three grouped reads, 1 client, backlog of 200,000", "grouped", "large", "small", "a backlog of 10,000"),
             ("rounds in the first seconds of an old snapshot, 4 clients", "snapshot", "interface, old snapshot", "interface", "no snapshot"),
             ("the same on pgmq itself", "snapshot", "pgmq, old snapshot", "pgmq", "no snapshot")]

JOBS = [("does nothing, 24 handlers", "job: nothing"), ("inserts a row, 24 handlers", "job: row"), ("the same with `atomic: false`", "job: loose"),
        ("the same with a batch handler", "job: rows"), ("waits 20 ms, 100 handlers", "job: wait")]
JOB_PEERS = {"graphile": "graphile-worker", "graphile, batching": "graphile-worker with batching", "bullmq": "BullMQ", "pg-boss": "pg-boss"}

# The label of a runner, its side, and that of the bare loop of its kind.
PYTHON_RUNNERS = [("`Runner`", "threads", "loop"), ("`AsyncRunner`", "asyncio", "asyncio loop")]
PRODUCERS = {"Node.js": "Node.js", "threads": "Python's threads", "asyncio": "asyncio"}

HANDLER_JOBS = [("a transaction for each job", "handler: row"), ("batches of 50", "handler: rows")]
HANDLER_WAITS = {"running": "a worker is running", "none": "no worker is running"}
CROWDS = {"many schedules": "a tick among 100,000 schedules", "many handlers": "a job among 1,000 handlers"}

# As in INTERFACE.
TROUBLES = [("1% meet a full queue", "handler: conflicts", "to_full", "plain", "no conflict"),
            ("1% meet a lock", "handler: conflicts", "to_locked", "plain", "no conflict"),
            ("beside a slow handler", "handler: slow neighbour", "beside", "alone", "alone"),
            ("four workers on one row, SERIALIZABLE", "handler: one row", "four", "one", "one worker")]
KEYS = [("in order for each of 10,000 keys, 24 handlers", "job: keys", "qlog", "graphile", "graphile-worker")]
TYPES = [("Node.js, all jobs in the last queue", "types: qlog", "last", "one", "one type"),
         ("Node.js, `fair`, jobs in all queues", "types: qlog", "fair", "one", "one type"),
         ("Python, all jobs in the last queue", "types: threads", "last", "one", "one type"),
         ("Python, `fair`, jobs in all queues", "types: threads", "fair", "one", "one type")]
ACKS = [("a lease for each connection", "acks", "a lease for each connection", "no ack", "no ack"),
        ("one lease for all", "acks", "one shared lease", "a lease for each connection", "a lease for each")]
OUTCOMES = [("jobs that do nothing, with outcomes", "outcomes", "qlog", "graphile, batching", "graphile-worker with batching"),
            ("the same without outcomes", "outcomes", "no outcomes", "no extension", "a database without `qlog_jobs`"),
            ("a flow of 10,000 such jobs", "flow: nothing", "qlog", "bullmq", "BullMQ's flows"),
            ("members that insert a row", "flow: row", "qlog", "no flow", "jobs with outcomes"),
            ("the same", "flow: row", "qlog", "no flow, no outcomes", "jobs without outcomes")]
STEPS = [("empty steps, ten in a job", "steps: empty", "qlog", "dbos", "DBOS"),
         ("steps that insert a row", "steps: row", "qlog", "jobs", "jobs that insert a row"),
         ("one job of 10,000 such steps", "steps: backfill", "qlog", "short", "one of 1,000"),
         ("empty jobs beside 100,000 that sleep", "beside sleepers: nothing", "qlog", "none", "none that sleep"),
         ("the same with a row", "beside sleepers: row", "qlog", "none", "none that sleep")]
STREAM_SNAPSHOT = [("qlog under an old snapshot", "stream snapshot", "qlog, old snapshot", "qlog", "no snapshot"),
                   ("PgQue under an old snapshot", "stream snapshot", "pgque, old snapshot", "pgque", "no snapshot")]

STREAM_PEERS = {"pgque": "PgQue", "pgque, loops": "PgQue with bare loops", "no queue": "no queue"}
STREAM_WAITS = {"qlog": "qlog", "pgque": "PgQue, a tick each 50 ms", "pgque, quick ticks": "PgQue, a tick each 10 ms"}

# The label of a row, and the name of its figures.
LONG_CALLS = {"a conditional `read` of the last message": "read, match at the end", "`metrics`": "metrics", "`purge_queue`": "purge_queue"}
SIZES = {"`DELETE` in half of the keys, s": "DELETE, CPU s", "redrive of a dead letter for each key, s": "redrive, CPU s",
         "from a kill to the first pop, s": "start, CPU s", "disk for five small messages a key, MB": "disk, MB"}
NEIGHBOURS = {"beside_fan_out": "statements push to 1,000 queues", "beside_herd": "batches wake 500 consumers"}

# The machine and the settings of each case, by its name.
SETUPS: dict[str, dict[str, Any]] = {}


def rounded(value: float) -> str:
    """The runs of a figure agree in two digits at best."""
    is_count = isinstance(value, int)
    value = float(f"{value:.2g}")
    return f"{value:,.0f}" if value >= 10 or is_count else f"{value:#.2g}"


def rate(comparison: str, side: str) -> str:
    rates = RESULTS[comparison].get(side)
    return rounded(statistics.median(rates)) if rates else ""


def against(comparison: str, side: str, peer: str) -> str:
    sides = RESULTS[comparison]
    if peer not in sides or (peer == "redis" and side != "qlog"):
        return ""
    ratios = [a / b for a, b in zip(sides[side], sides[peer])]
    return f"{rounded(statistics.median(ratios))} [{rounded(min(ratios))}..{rounded(max(ratios))}]"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return Markdown, without the columns that are empty because a peer was missing."""
    columns = [column for column in zip(head, *rows) if any(column[1:])]
    first, *others = ("| " + " | ".join(row) + " |" for row in zip(*columns))
    return "\n".join([first, "|---" * len(columns) + "|", *others])


def pairs(rows: Iterable[Sequence[str]]) -> str:
    """Return a table of ratios in which each row has a peer of its own."""
    return table(["work", "ratio", "vs."],
                 ([label, against(at, side, peer), to] for label, at, side, peer, to in rows if side in RESULTS[at] and peer in RESULTS[at]))


def trial_warning(setup: dict[str, Any]) -> str:
    return " **This was a trial, too short to be trusted.**" if min(setup["reps"], setup["secs"]) < 3 else ""


def origin(case: str) -> str:
    """Return the sentence that tells where the figures of a case come from, if the case is renewed alone."""
    # A whole run, which has the case "steady", names its machine once, under "Method".
    if "steady" in SETUPS:
        return ""
    setup = SETUPS[case]
    server = f"PostgreSQL {setup['postgres']},"
    machine = f"{setup['cores']} cores of the processor \"{setup['cpu']}\""
    method = (TOP / "doc/benchmarks.md").read_text().partition("<!--bench setup-->")[2].partition("<!--end-->")[0]

    # The server and the machine are named again only if they differ from those under "Method".
    place = "" if server in method and machine in method else f" and {server} on {machine}"
    return f"These figures are from qlog {setup['qlog']} at commit {setup['commit']}{place}.{trial_warning(setup)}"


def beside_table(head: str, name: str) -> str:
    """Return a table of the figures of qlog and the queue table. The table has none for qlog's own processes."""
    ours, theirs = RESULTS[name]["qlog"], RESULTS[name]["table"]
    sides = {"qlog": ours} | RESULTS.get(f"{name} before", {})
    rows = ([what, *(rounded(side[what]) for side in sides.values()), "" if "qlog" in what else rounded(theirs[what])] for what in ours)
    return f"{table([head, *sides, 'table'], rows)}\n\n{origin(name.replace(' ', '_'))}"


def figures_block(label: str, unit: str, name: str) -> str:
    """Return a table for a case that has one figure for each side."""
    rows = ([side, rounded(figure)] for side, figure in RESULTS[name].items())
    return f"{table([label, unit], rows)}\n\n{origin(name.replace(' ', '_'))}"


def million_keys_block() -> str:
    shown = ("bytes that the server writes", "write calls of the server")
    sides = RESULTS["million keys"] | {f"30 days, in {release}": figures for release, figures in RESULTS["million keys before"].items()}
    rows = ([idle, *(rounded(figures[what]) for what in shown)] for idle, figures in sides.items())
    return f"{table(['`partition_idle`', *shown], rows)}\n\n{origin('million_keys')}"


def gaps_block() -> str:
    ratios = sorted(((statistics.median(runs), name) for name, runs in RESULTS["gaps"].items()), reverse=True)
    before = RESULTS["gaps before"]
    rows = ([name, rounded(ratio), *(rounded(statistics.median(runs[name])) for runs in before.values())] for ratio, name in ratios if ratio > 3)
    return f"{table(['work', 'CPU time vs. an indexed table', *(f'the same in {release}' for release in before)], rows)}\n\n{origin('gaps')}"


def ceilings_block() -> str:
    shapes = RESULTS["sections"]
    job = next(iter(shapes.values()))
    rows = ([name, *(" / ".join(map(rounded, times)) for times in shape["us"].values()), shape["first"], rounded(shape["ceiling"])]
            for name, shape in shapes.items())
    return (table(["work", *(f"{section}, µs" for section in job["us"]), "bottleneck", "upper bound, messages a second"], rows)
            + f"\n\nFor whole jobs, the {job['first']} is the bottleneck. {origin('ceilings')}")


def neighbours_block() -> str:
    def cells(pops: dict[str, Any]) -> list[str]:
        longest = pops["longest"]
        return [rounded(pops["median"]), f"{rounded(statistics.median(longest))} [{rounded(min(longest))}..{rounded(max(longest))}]"]

    rows = [["nothing else runs", *cells(RESULTS["beside_fan_out: alone"])],
            *([label, *cells(RESULTS[f"{case}: beside them"])] for case, label in NEIGHBOURS.items())]
    return (table(["meanwhile", "median pop, ms", "longest pop of a run, ms"], rows)
            + f"\n\nAfter a statement has pushed to 1,000 queues, the next pop makes {RESULTS['beside_fan_out: writes']:,} system calls that write. "
            + origin("beside_herd"))


def calls_block() -> str:
    senders = ("Python", "Node.js", "SQL")
    return (table(["thousands of instructions", *senders],
                  ([name, *(f"{counts[sender]:,.0f}" if sender in counts else "" for sender in senders)] for name, counts in RESULTS["calls"].items()))
            + f"\n\n{origin('calls')}")


def single_pushes_block() -> str:
    comparisons = {client: f"single pushes, {client}" for client in ("Python", "Python, both prepared", "Node.js")}
    return (table(["package", "pushes a second", "vs. an INSERT"],
                  ([client, rate(at, "push"), against(at, "push", "INSERT")] for client, at in comparisons.items()))
            + f"\n\n{origin('single_pushes')}")


def celery_block() -> str:
    work = {"one worker runs tasks": "celery: run", "one process sends tasks": "celery: send"}
    return (table(["work", "tasks a second", "vs. Redis"], ([label, rate(at, "qlog"), against(at, "qlog", "redis")] for label, at in work.items()))
            + f"\n\nThe version of Celery is {RESULTS['celery version']}. {origin('celery')}")


def countdowns_block() -> str:
    rows = ([name.replace("redis", "Redis"), *(f"{figure:,}" for figure in figures)] for name, figures in RESULTS["celery memory"].items())
    head = ["broker", "MB with one countdown", "MB with 100,000", "tasks that the worker has fetched by then"]
    return table(head, rows) + f"\n\n{origin('celery_countdowns')}"


def tenants_block() -> str:
    figures = RESULTS["tenants"]
    rows = [["jobs that run before tenant B's first, if tenant A has 100,000 waiting and the limit is 3", str(figures["jobs before the second tenant"])],
            ["50 keys at two a second: deliveries for each job", f"{figures['deliveries for each job']:.2f}"],
            ["the time of a pop among 100,000 throttled keys vs. that among 100", against("pops among throttled keys", "few", "many")]]
    return table(["figure", "qlog"], rows) + f"\n\n{origin('tenants')}"


def bulk_block() -> str:
    rows = ([name, rate(name, "qlog"), against(name, "qlog", "table")] for name in bulk.SHAPES)
    return f"{table(['work', 'messages a second', 'vs. the table'], rows)}\n\n{origin('bulk')}"


def brokers_block() -> str:
    """The best figure of each row is bold."""
    results = RESULTS["brokers"]
    rows = []
    for kind, unit, best in ("rates", "", max), ("waits", ", ms", min):
        for work, sides in results[kind].items():
            medians = [statistics.median(sides[name]) for name in results["versions"]]
            cells = [rounded(float(median)) for median in medians]
            rows.append([work + unit, *(f"**{cell}**" if cell == rounded(float(best(medians))) else cell for cell in cells)])
    head = ["messages a second", *(f"{name} {version}" for name, version in results["versions"].items())]
    return f"{table(head, rows)}\n\n{origin('brokers')}"


def producers_block() -> str:
    peers = {"push": "`push`", "best Redis": "Redis", "table": "a table"}
    comparisons = {f"{label}, {n} at once": f"producer: {name}, {n}" for name, label in PRODUCERS.items() for n in CALLERS}
    rows = ([label, rate(at, "Producer"), *(against(at, "Producer", peer) for peer in peers)]
            for label, at in comparisons.items())
    head = ["callers", "messages a second", *(f"vs. {peer}" for peer in peers.values())]
    return f"{table(head, rows)}\n\n{origin('producers')}"


def python_rows_block() -> str:
    at = "job: Python row"
    rows = ([f"inserts a row, {label}", rate(at, side), against(at, side, loop)] for label, side, loop in PYTHON_RUNNERS)
    head = ["each job, in Python", "jobs a second", "vs. a loop of the same kind that only inserts and commits"]
    return f"{table(head, rows)}\n\n{origin('python_rows')}"


def dumps_block() -> str:
    head = [f"{RESULTS['dumped messages']:,} messages", "dump, s", "restore, s", "a neighbour's longest push and pop, ms"]
    figures = ("dump s", "restore s", "longest pop ms")
    rows = ([side, *(rounded(RESULTS[f"dumps: {side}"][figure]) for figure in figures)] for side in dumps.FILLS)
    return f"{table(head, rows)}\n\n{origin('dumps')}"


def footprint_block() -> str:
    sides = RESULTS["footprint"]
    rows = ([name, f"{sides['table'][name]:.0f}", f"{mb:.0f}"] for name, mb in sides["qlog"].items())
    return table([f"load on PostgreSQL {SETUPS['footprint']['postgres']}", "total RAM with a queue table, MB", "total RAM with qlog, MB"], rows)


def waiting_block() -> str:
    rows = ([name, f"{of['count']:,}", rounded(of["fresh"]), rounded(of["purge"]), rounded(of["start"])] for name, of in RESULTS["waiting"].items())
    head = ["waiting work", "number", "fresh jobs a second vs. an empty server", "longest pop during a purge, ms", "from a kill to the first pop, s"]
    due = RESULTS["all due"]
    return (table(head, rows)
            + f"\n\nWhen {due['count']:,} retries, each with a key and a reason, become due together, all are ready after {rounded(due['seconds'])} s. "
            + f"The other queue's longest pop takes {rounded(due['pop'])} ms meanwhile.\n{origin('waiting')}")


def handler_blocks() -> dict[str, str]:
    return {
        "handlers": table(["four workers", "jobs a second", "vs. the Node.js runner", "vs. a loop over pgmq"],
                          ([label, rate(at, "qlog"), against(at, "qlog", "runner"), against(at, "qlog", "pgmq")] for label, at in HANDLER_JOBS)),
        "handler_waits": table(["at the push", "median from COMMIT to the handler, ms", "vs. the Node.js runner"],
                               ([label, rate("handler: wait", side), against("handler: wait", side, "runner")] for side, label in HANDLER_WAITS.items()))}


def job_blocks() -> dict[str, str]:
    setup, python, connections = RESULTS["jobs setup"], "job: Python", RESULTS["job: wait, connections"]
    return {
        "jobs_setup": (f"The versions are Node.js {setup['node']}, graphile-worker {setup['graphile-worker']}, "
                       f"BullMQ {setup['bullmq']} and pg-boss {setup['pg-boss']}."),
        "jobs": table(["each job, in Node.js", "jobs a second", *(f"vs. {peer}" for peer in JOB_PEERS.values())],
                      ([label, rate(at, "qlog"), *(against(at, "qlog", peer) for peer in JOB_PEERS)] for label, at in JOBS)),
        "python": table(["each job, in Python", "jobs a second", "vs. Celery"],
                        ([f"does nothing, {label}", rate(python, side), against(python, side, "celery")]
                         for label, side, _ in PYTHON_RUNNERS)),
        "latency": table(["worker", "median from COMMIT to the handler, ms", "p99, ms", "connections for 100 waiting jobs"],
                         ([JOB_PEERS.get(side, side), rounded(times["median"]), rounded(times["p99"]), str(connections[side])]
                          for side, times in RESULTS["latency"].items()))}


def stream_blocks() -> dict[str, str]:
    peers = STREAM_PEERS | ({EARLIER: "the last release's package"} if EARLIER in RESULTS[f"stream {HANDLERS[0]}"] else {})
    return {
        "stream": table(["handlers", "jobs a second", *(f"vs. {peer}" for peer in peers.values())],
                        ([str(n), rate(f"stream {n}", "qlog"), *(against(f"stream {n}", "qlog", peer) for peer in peers)] for n in HANDLERS)),
        "stream_latency": table(["at 800 jobs a second", "median from the push to the handler, ms", "p99, ms"],
                                ([STREAM_WAITS[side], rounded(times["median"]), rounded(times["p99"])]
                                 for side, times in RESULTS["stream latency"].items()))}


def shape_blocks() -> dict[str, str]:
    return {
        "headlines": table(["work", "messages a second", "vs. a SKIP LOCKED table", "vs. pgmq"],
                           ([label, rate(at, "qlog"), *(against(at, "qlog", peer).partition(" ")[0] for peer in ("table", "pgmq"))]
                            for label, at in HEADLINES)),
        "shapes": table(["work", "messages a second", "vs. the table", "vs. pgmq", "vs. PgQue", "vs. Redis"],
                        ([label, rate(at, side), *(against(at, side, peer) for peer in ("table", "pgmq", "pgque", "redis"))]
                         for label, at, side in SHAPES + STANDBY)) + f"\n\n{origin('push')}",
        "commit": (f"For comparison, one client makes {rate('push 1', 'smallest commit')} durable commits a second "
                   "if each writes only an empty record to the WAL.")}


def call_blocks() -> dict[str, str]:
    setup, steady = RESULTS["setup"], RESULTS["steady"]
    commits = " and at ".join(sorted({each["commit"] for each in SETUPS.values()}))
    absent = [name for name, side in (("pgmq", "pgmq"), ("PgQue", "pgque"), ("Redis", "redis")) if side not in RESULTS["push 1"]]
    redis = f", Redis {setup['redis']}" if "redis" in setup else ""
    return {
        "setup": (f"The measurements used qlog {setup['qlog']} at commit {commits}, PostgreSQL {setup['postgres']}{redis}, "
                  f"{setup['file system']} and {setup['memory']} GB of memory. "
                  f"Servers and clients shared {setup['cores']} cores of the processor \"{setup['cpu']}\".\n"
                  f"The systems took turns. Each ran {setup['reps']} times for {setup['secs']} s, after a second of warming up."
                  + trial_warning(setup)
                  + "".join(f" {name} was not at hand and is left out." for name in absent)),
        "layouts": table(["pushes to", "vs. the table"], ([label, against(at, side, "table")] for label, at, side in LAYOUTS)),
        "interface": pairs(INTERFACE),
        "steady": table(["figure", "qlog", "table"],
                        ([what, *(rounded(steady[side][what]) for side in ("qlog", "table"))]
                         for what, value in steady["qlog"].items() if not isinstance(value, list)))}


def size_blocks() -> dict[str, str]:
    def milliseconds(call: str, side: str) -> str:
        rates = RESULTS[call].get(side)
        return rounded(1000 * RESULTS["long queue"] / statistics.median(rates)) if rates else ""

    def beside_table(figure: str) -> str:
        return "{} ({})".format(*(rounded(statistics.median(side)) for side in zip(*RESULTS[figure])))

    return {
        "long_calls": table([f"with {rounded(RESULTS['long queue'])} ready messages", "ms of CPU time", "pgmq"],
                            ([label, milliseconds(call, "interface"), milliseconds(call, "pgmq")] for label, call in LONG_CALLS.items())),
        "sizes": table(["work", *(f"{keys:,} keys" for keys in RESULTS["key counts"])],
                       ([label, *(beside_table(f"{figure}, {keys}") for keys in RESULTS["key counts"])] for label, figure in SIZES.items()))}


def over_time(title: str, series: dict[str, list[float]], step: float, **more: Any) -> Panel:
    end = step * max(map(len, series.values()))
    points = {system: {(i + 0.5) * step: [value] for i, value in enumerate(values)} for system, values in series.items()}
    return Panel(title, points, end, {at: f"{at:g} s" for at in linear_ticks(end) if at <= end}, **more)


def shape_plots() -> dict[str, str]:
    picture = RESULTS["picture"]
    before, during, _ = picture["phases"]
    pushes = {system: {i + 0.5: RESULTS[f"push {n}"][system] for i, n in enumerate(CLIENTS)}
              for system in ("qlog", "table", "pgmq", "redis", "SELECT 1") if system in RESULTS["push 1"]}
    ratios = {label: {peer: [a / b for a, b in zip(RESULTS[at][side], RESULTS[at][peer])] for peer in ("table", "pgmq") if peer in RESULTS[at]}
              for label, at, side in SHAPES}
    return {
        "picture": lines("Messages a second: pushed, popped and acknowledged",
                         over_time("", {side: picture[side] for side in ("qlog", "table")}, 1, band=(before, before + during, "an old snapshot is open"))),
        "push": lines("Single durable pushes, and the ceiling of any statement",
                      Panel("calls a second", pushes, len(CLIENTS), {i + 0.5: label for i, label in enumerate(CLIENTS.values())}, logarithmic=True)),
        "ratios": bars("qlog's rate divided by that of a peer", ratios)}


def steady_plot() -> str:
    steady = RESULTS["steady"]
    return lines("Steady work at one rate", *(
        over_time(title, {side: steady[side][figure] for side in ("qlog", "table")}, steady["window"], logarithmic=figure.startswith("p99"))
        for title, figure in ((f"p99 of a round in each {steady['window']} s, ms", "p99 by window"),
                              ("disk in use without the WAL, MB", "disk by window"))))


def write_blocks(texts: dict[str, str]) -> None:
    """Renew each block in the page that has its mark. Write nothing if a block has no place."""
    block = re.compile(rf"(<!--bench ({'|'.join(texts)})-->).*?(<!--end-->)", re.S)
    pages = {name: (TOP / name).read_text() for name in PAGES}
    blocks_of = {name: [match[2] for match in block.finditer(page)] for name, page in pages.items()}
    if unplaced := set(texts).difference(*blocks_of.values()):
        sys.exit(f"No page has a mark for the blocks {', '.join(sorted(unplaced))}.")
    for name, blocks in blocks_of.items():
        if blocks:
            (TOP / name).write_text(block.sub(lambda m: f"{m[1]}\n\n{texts[m[2]].rstrip()}\n\n{m[3]}", pages[name]))
            print(f"Wrote the blocks {', '.join(blocks)} of {name}.")


def main(directory: str) -> None:
    for path in sorted(Path(directory).glob("*.json"), key=lambda path: path.stat().st_mtime):
        RESULTS.update(json.loads(path.read_text()))
        SETUPS[path.stem] = RESULTS["setup"]
    texts: dict[str, str] = {}
    pictures: dict[str, str] = {}
    try:
        # These cases may run alone, and so may all others together.
        if "handler: wait" in RESULTS:
            texts.update(handler_blocks())
        if "many handlers" in RESULTS:
            texts["many_handlers"] = table(["work", "CPU time vs. that among ten"], ([label, against(at, "few", "many")] for at, label in CROWDS.items()))
        if "handler: one row" in RESULTS:
            texts["handler_troubles"] = f"{pairs(TROUBLES)}\n\n{origin('handler_troubles')}"
        if "job: nothing" in RESULTS:
            texts.update(job_blocks())
        if "stream latency" in RESULTS:
            texts.update(stream_blocks())
        if "stream snapshot" in RESULTS:
            texts["stream_snapshot"] = pairs(STREAM_SNAPSHOT)
        if "job: keys" in RESULTS:
            texts["keys"] = pairs(KEYS)
        if "types: threads" in RESULTS:
            texts["worker_types"] = f"{pairs(TYPES)}\n\n{origin('worker_types')}"
        if "steady keys" in RESULTS:
            texts["steady_keys"] = beside_table("for each message", "steady keys")
        if "million keys" in RESULTS:
            texts["million_keys"] = million_keys_block()
        if "cold backlog" in RESULTS:
            texts["cold_backlog"] = figures_block("backlog in", "reads from the disk for each message", "cold backlog")
        if "light load" in RESULTS:
            texts["light_load"] = figures_block("system", "GB written to the disk in a day", "light load")
        if "steady jobs" in RESULTS:
            texts["steady_jobs"] = beside_table("ms", "steady jobs")
        if "celery: run" in RESULTS:
            texts["celery"] = celery_block()
        if "celery memory" in RESULTS:
            texts["celery_countdowns"] = countdowns_block()
        if "bulk" in SETUPS:
            texts["bulk"] = bulk_block()
        if "brokers" in SETUPS:
            texts["brokers"] = brokers_block()
        if "producers" in SETUPS:
            texts["producers"] = producers_block()
        if "python_rows" in SETUPS:
            texts["python_rows"] = python_rows_block()
        if "dumps" in SETUPS:
            texts["dumps"] = dumps_block()
        if "tenants" in RESULTS:
            texts["tenants"] = tenants_block()
        if "waiting" in RESULTS:
            texts["waiting"] = waiting_block()
        if "footprint" in RESULTS:
            texts["footprint"] = footprint_block()
        if "sections" in RESULTS:
            texts["ceilings"] = ceilings_block()
        if SETUPS.keys() & NEIGHBOURS.keys():
            texts["neighbours"] = neighbours_block()
        if "calls" in RESULTS:
            texts["calls"] = calls_block()
        if "single_pushes" in SETUPS:
            texts["single_pushes"] = single_pushes_block()
        if "acks" in RESULTS:
            texts["acks"] = pairs(ACKS)
        if "outcomes" in RESULTS:
            texts["outcomes"] = pairs(OUTCOMES)
        if "steps: empty" in RESULTS:
            texts["steps"] = f"{pairs(STEPS)}\n\n{origin('worker_steps')}"
        if "overhead" in RESULTS:
            texts["overhead"] = (f"Loading qlog adds up to {max(RESULTS['overhead'].values()):.1%} to the instructions of statements without queues. "
                                 + origin("overhead"))
        if "gaps" in RESULTS:
            texts["gaps"] = gaps_block()
        if "push" in SETUPS:
            texts.update(shape_blocks())
            pictures.update(shape_plots())
        if "steady" in RESULTS or not texts:
            texts.update(call_blocks() | size_blocks())
            pictures["steady"] = steady_plot()
    except KeyError as missing:
        sys.exit(f"{directory} lacks the figure {missing}. Run all default cases.")
    write_blocks(texts)
    for name, svg in pictures.items():
        (TOP / f"doc/benchmarks/{name}.svg").write_text(svg)
    print(f"Wrote {len(pictures)} plots. Check the sentences around the new figures.")


if __name__ == "__main__":
    main(*sys.argv[1:])
