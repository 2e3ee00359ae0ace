#!/usr/bin/env python3
"""Predict the rate at which the state lock saturates on 64 cores. doc/performance.md explains the arithmetic.

Usage: predict.py DIRECTORY, which holds the programs timed and traced. "make bench CASES=cores" builds them and runs this.
"""
import collections
import os
import re
import statistics
import subprocess
import sys
import tempfile

TIMED, TRACED = (os.path.join(sys.argv[1], name) for name in ("timed", "traced"))
REPS = int(os.environ.get("REPS", 5))
GROUP = 32      # WORK_GROUP
BATCH = 16      # holds that one process would run for others
CPU_NS = {"push": 40000, "unstocked": 40000, "pop": 85000}      # roughly, of a whole operation in a server (the case curves measures their sum)

# The cost of a line depends on the two cores that a run happens to get. So the prediction uses fixed figures, which these
# programs measured between distant cores of an AMD EPYC. Misses overlap, so a line in a hold costs less than a transfer.
TRANSFER_NS = 140
LINE_NS = 45

# The data that a lock for each queue could guard. Leases and timers are linked into server-wide lists.
OF_QUEUE = {"QUEUE", "GROUP", "PARTITION", "CURSOR", "FLIGHT", "PENDING", "UNSETTLED_ITEM", "LOG", "INDEX", "NAME32"}


def run(*command, timeout=None):
    words = subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True, timeout=timeout).stdout.split()
    return dict(zip(words[::2], map(float, words[1::2])))


def timed(*arguments):
    """Two threads that take turns need two free cores. Without them the figures are nan."""
    try:
        runs = [run(TIMED, *arguments, timeout=10) for _ in range(REPS)]
    except subprocess.TimeoutExpired:
        return collections.defaultdict(lambda: float("nan"))
    return {name: statistics.median(one[name] for one in runs) for name in runs[0]}


def instructions(load, queues):
    with tempfile.NamedTemporaryFile("r") as out:
        operations = run("valgrind", "-q", "--tool=callgrind", "--callgrind-out-file=" + out.name, "--toggle-collect=work_held*",
                         "--zero-before=time_rounds*", TIMED, load, queues, 1, 4)["operations"]
        return int(re.search(r"^totals: (\d+)", out.read(), re.M).group(1)) / operations


def by_data(trace, prefix):
    return {name.split(".")[1]: value for name, value in trace.items() if name.startswith(prefix)}


def total(trace, prefix, without=()):
    return sum(value for name, value in by_data(trace, prefix).items() if name not in without)


def report(name, ns, load):
    print("  %-58s %6.0f ns %9.0f a second %4.0f busy cores" % (name, ns, round(1e9 / ns, -3), CPU_NS[load] / ns), flush=True)


def predict_pushes(queues):
    """Pushes as the server runs them, with so many errands in a hold.

    An errand costs two moves that traced cannot see, because they are caused during the hold: its owner spins on its line, and
    arriving pushes read the head of the ring.
    """
    print("\npush, %d queue%s: %.0f instructions under the lock" % (queues, "s" * (queues > 1), instructions("push16", queues)))
    for kind, batch in ("push", 0), ("push", 4), ("push", 8), ("push", 16), ("push", 24), ("unstocked", 16):
        load = kind + str(batch)
        trace = run(TRACED, load, queues, 64, 1)
        warm, lines, holds = timed(load, queues, 1, 21)["held"], total(trace, "lines") + 2 * (batch > 0), total(trace, "parts", {"write"})
        report("%s, %d errands: %.0f ns, %.1f lines, %.2f holds" % ("stock" if kind == "push" else "no stock", batch, warm, lines, holds),
               warm + lines * LINE_NS + holds * 2 * TRANSFER_NS, kind)


def predict(load, queues, machine):
    one, two = (timed(load, queues, threads, 21) for threads in (1, 2))
    pair, many, batched = (run(TRACED, load, queues, cores, batch) for cores, batch in ((2, 1), (64, 1), (64, BATCH)))
    warm, lines, holds = one["held"], total(many, "lines"), total(many, "parts", {"write"})
    common = total(many, "lines", OF_QUEUE)

    # The lock's own line moves twice in each hold, and overlaps with nothing.
    measured = (two["held"] - warm) / total(pair, "lines")
    handover = 2 * TRANSFER_NS
    whole = warm + lines * LINE_NS + holds * handover
    per_queue = (whole + holds * handover) / queues
    common_warm = warm * total(many, "accesses", OF_QUEUE) / total(many, "accesses")
    entries = 3 if load == "pop" else 1
    per_record = (machine["write_group"] - machine["write_one"]) / (GROUP - 1)

    print("\n%s, %d queue%s" % ("pop and ack" if load == "pop" else "push without stock or errands", queues, "s" * (queues > 1)))
    print("  under the lock: %.2f holds, %.0f instructions, %.0f ns on one core" % (holds, instructions(load, queues), warm))
    print("  two cores in turns: %.0f ns and %.1f lines, so %.0f ns a line" % (two["held"], total(pair, "lines"), measured))
    print("  64 cores: %.1f lines, %.1f of them server-wide" % (lines, common))
    print("    " + ", ".join("%s %.1f" % (name.lower(), n) for name, n in by_data(many, "lines").items() if n >= 0.5))
    for name, ns in (
            ("one lock", whole),
            ("one lock, with this run's cost of a line", warm + lines * measured + holds * 2 * machine["line"]),
            ("one lock, if no misses overlap", warm + lines * TRANSFER_NS + holds * handover),
            ("a lock per queue and a common lock", max(per_queue, common_warm + common * LINE_NS + holds * handover)),
            ("a state per queue, seq and ring apart", max(per_queue, (many["lines.RING"] + entries) * LINE_NS + entries * handover)),
            ("one process runs %d holds for others" % BATCH,
             warm + (total(batched, "lines") + 2 * holds) * LINE_NS + holds * handover / BATCH),
            ("the leader's writes, groups of %d" % GROUP,
             one["writing"] + (many["moved.write"] + 1) * TRANSFER_NS + many["writes"] * machine["write_one"] + per_record)):
        report(name, ns, load)


def main():
    machine = timed()
    print("Moving a cache line takes %(line).0f ns, waking a follower %(wake).0f ns, and a small write %(write_one).0f ns." % machine)
    for queues in 1, 16:
        predict_pushes(queues)
    for load in "unstocked", "pop":
        for queues in 1, 16:
            predict(load, queues, machine)


main()
