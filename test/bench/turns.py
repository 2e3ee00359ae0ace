"""Comparing two loads that differ by less than the machine's speed drifts in a few seconds.

Both sides stay connected and take short turns. The start of a turn is not counted, because the server
is then still doing background work for the other side. Rare work, such as a vacuum or the indexing
of a log file, can fall into the turn of either side.
"""
import bisect
import glob
import os
import signal
import subprocess
import sys
import time

from measure import REPS, SECS, WORK, report

SETTLE, COUNTED = 0.2, 0.3  # seconds of a turn; the first part is two intervals of the guards


class Side:
    """A pgbench that runs only during its turns."""

    def __init__(self, name, path, clients, more):
        self.log = os.path.join(WORK, "turns_" + name)
        self.starts = []
        self.process = subprocess.Popen(["pgbench", "-n", "-M", "prepared", "-c", str(clients), "-j", "2", "-T", "86400",
                                         "-l", "--log-prefix", self.log, *more, "-f", path], stdout=subprocess.DEVNULL)
        time.sleep(0.5 + clients / 100)
        self.process.send_signal(signal.SIGSTOP)

    def take_turn(self):
        self.process.send_signal(signal.SIGCONT)
        self.starts.append(time.time() + SETTLE)
        time.sleep(SETTLE + COUNTED)
        self.process.send_signal(signal.SIGSTOP)

    def finish(self, turns):
        """End pgbench, and return the transactions per second in each group of so many turns."""
        self.process.send_signal(signal.SIGALRM)
        self.process.send_signal(signal.SIGCONT)
        if self.process.wait():
            sys.exit("pgbench failed")
        ends = []
        for path in glob.glob(self.log + ".*"):
            with open(path) as f:
                ends += [int(fields[4]) + int(fields[5]) / 1e6 for fields in map(str.split, f)]
            os.unlink(path)
        ends.sort()
        counts = [bisect.bisect(ends, start + COUNTED) - bisect.bisect(ends, start) for start in self.starts]
        return [sum(counts[i:i + turns]) / (turns * COUNTED) for i in range(0, len(counts), turns)]


def compare_in_turns(name, target, ours, theirs, clients, note="", reps=REPS, more=()):
    """Compare two pgbench scripts. In each of `reps` pairs, each side runs for about SECS seconds."""
    turns = max(1, round(SECS / (SETTLE + COUNTED)))
    sides = [Side("ours", ours, clients, more), Side("theirs", theirs, clients, more)]
    try:
        for turn in range(reps * turns):
            for side in sides if turn % 2 == 0 else reversed(sides):
                side.take_turn()
    finally:
        rates = [side.finish(turns) for side in sides]
    report(name, target, *rates, note)
