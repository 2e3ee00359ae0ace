"""qlog and its peers at several steps of one variable. Each case writes SVG files, which run.sh keeps with the results.

At each step every system gets a new queue. The systems then take turns, in alternating order, for REPS runs each.
"""
import collections
import contextlib
import glob
import os
import signal
import statistics
import subprocess
import sys
import time

from chart import Panel, draw, number
from measure import REPS, RESULTS, WORK, doc, fill, psql, script
from peers import CREATE_AGES, DELETING, PGMQ, PGQ, QLOG, REPLICATED, TABLE, available
from picture import machine_is_busy

SECS = float(os.environ.get("SECS", "1"))
LARGEST = int(os.environ.get("LARGEST", "1000000"))
LEASING = (QLOG, REPLICATED, PGMQ, TABLE)


class Clients:
    """A pgbench whose clients have all connected. It runs until stop(), so a run need not last whole seconds."""

    def __init__(self, scripts, clients, mode="prepared", more=(), name="clients"):
        self.log = os.path.join(WORK, name + "_log")
        command = ["pgbench", "-n", "-M", mode, "-c", str(clients), "-j", "2", "-T", "3600", "-l", "--log-prefix", self.log, *more]
        for i, text in enumerate(scripts):
            command += ["-f", script(f"{name}{i}", text)]
        self.process = subprocess.Popen(command, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)

        # pgbench opens its logs after it has set its alarm, and before it connects its clients.
        while self.process.poll() is None and not (glob.glob(self.log + ".*") and self.sockets() >= clients):
            time.sleep(0.005)

    def sockets(self):
        with contextlib.suppress(OSError):
            return sum(os.readlink(fd).startswith("socket:") for fd in glob.glob(f"/proc/{self.process.pid}/fd/*"))
        return 0

    def stop(self):
        """Ring pgbench's alarm early. Return for each script its end in seconds and its duration in milliseconds."""
        self.process.send_signal(signal.SIGALRM)
        errors = self.process.communicate()[1]
        if self.process.returncode:
            sys.exit(f"pgbench failed:\n{errors[-2000:]}")
        done = []
        for path in glob.glob(self.log + ".*"):
            with open(path) as f:
                done += [(int(row[4]) + int(row[5]) / 1e6, int(row[2]) / 1000) for row in map(str.split, f)]
            os.unlink(path)
        return done


# Scripts a second, their sorted durations, and the number of all scripts, including those of the warm-up.
Run = collections.namedtuple("Run", "rate times total")


def run(scripts, clients, mode="prepared"):
    """Measure for SECS, after a warm-up in which the new sessions load their caches and compile their functions."""
    total = 0
    for attempt in range(10):
        running = Clients(scripts, clients, mode)
        time.sleep(0.05 + 0.004 * clients + attempt)
        begin = time.time()
        time.sleep(SECS)
        done = running.stop()
        total += len(done)
        times = sorted(duration for end, duration in done if begin <= end < begin + SECS)
        if times:
            return Run(len(times) / SECS, times, total)
    sys.exit("No script ended within a run. Raise SECS.")


def percentile(times, percent):
    """pgbench logs 0 for an answer that comes before it looks, which a logarithmic axis cannot show."""
    return max(times[len(times) * percent // 100], 0.001)


@contextlib.contextmanager
def queues(*systems):
    """Give each available system an empty queue. Dropping it afterwards keeps its vacuum out of the next step."""
    systems = available(*systems)
    for system in systems:
        system.create()
    yield systems
    for system in systems:
        system.drop()


def turns(systems):
    """Yield each system REPS times. The writes of the preparation reach the disk first."""
    psql("CHECKPOINT")
    for rep in range(REPS):
        yield from systems[::-1] if rep % 2 else systems


class Pops:
    """Measures pop + ack. It refills a queue before each run, and repeats a run that has emptied it."""

    def __init__(self, batch):
        self.batch = batch
        self.stock = {}  # by system: the messages that its next run begins with

    def rate(self, system, clients, leased=0):
        while True:
            stock = self.stock.setdefault(system, 1000 + int(SECS * (20000 if self.batch == 1 else 200000)))
            system.fill(max(stock + leased - system.backlog(), 0))
            before = system.backlog()
            rate, _, total = run([system.pop(self.batch)], min(clients, system.max_consumers))
            after = system.backlog()
            if after > leased:
                break
            self.stock[system] *= 3
        self.stock[system] = 1000 + 2 * (before - after)

        # Count the messages that have really gone, in case some pops came back short.
        return rate * (before - after) / total


def publish(name, title, *panels):
    """Print and keep the figures, and draw them."""
    for panel in panels:
        print(f"{title}; {panel.title}; by {panel.axis}")
        for system, steps in panel.values.items():
            RESULTS.append({"case": name, "panel": panel.title, "system": system.label, "runs": steps})
            print(f"  {system.label:18}", *("%s: %s [%s..%s] " % (number(step), *(
                number(float("%.3g" % f(runs))) for f in (statistics.median, min, max))) for step, runs in steps.items()))
    captions = [f"Each point is the median of {REPS} runs of {SECS:g} s. Its whisker spans the smallest and the largest.",
                "PostgreSQL %s, %d CPUs for server and clients, fsync %s, messages of %d bytes." % (
                    psql("SHOW server_version").split()[0], os.cpu_count(), psql("SHOW fsync"), len(doc(1)))]

    # The server may still be removing the queues of this case, so look more than once.
    if all(machine_is_busy() for _ in range(3)):
        captions[1] += " TRIAL RUN: the machine was busy."
    with open(os.path.join(os.path.dirname(os.path.abspath(__file__)), name + ".svg"), "w") as f:
        f.write(draw(title, panels, captions))


def case_pushes():
    """plots: pushes by clients, and their latency"""
    single, batched = Panel("one at a time", "clients"), Panel("batches of 100", "clients")
    median, tail = Panel("median", "clients", True), Panel("99th percentile", "clients", True)
    for clients in (1, 4, 16, 64):
        with queues(*LEASING, PGQ) as systems:
            for system in turns(systems):
                rate, times, _ = run([system.push()], clients)
                single.add(system, clients, rate)
                median.add(system, clients, percentile(times, 50))
                tail.add(system, clients, percentile(times, 99))

    # A prepared statement would parse its array only once.
    for clients in (1, 4):
        with queues(*LEASING, PGQ) as systems:
            for system in turns(systems):
                batched.add(system, clients, 100 * run([system.push(100)], clients, "extended").rate)
    publish("push", "Messages pushed a second", single, batched)
    publish("push-latency", "Milliseconds for a durable push", median, tail)


def case_pops():
    """plot: pop + ack by clients"""
    single, batched = Panel("one at a time", "clients"), Panel("batches of 100", "clients")
    for panel, pops, steps in (single, Pops(1), (1, 4, 16)), (batched, Pops(100), (1, 4)):
        for clients in steps:
            with queues(*LEASING, DELETING, *([PGQ] if panel is batched and clients == 1 else [])) as systems:
                for system in turns(systems):
                    panel.add(system, clients, pops.rate(system, clients))
    publish("pop", "Messages popped and acknowledged a second", single, batched)


def case_mixed():
    """plot: clients that choose at random between a push and a pop + ack"""
    rates, tail = Panel("operations a second", "clients"), Panel("99th percentile in ms", "clients", True)
    for clients in (4, 16, 64):
        with queues(*LEASING) as systems:
            for system in turns(systems):
                system.fill(max(1000 - system.backlog(), 0))
                rate, times, _ = run([system.push(), system.pop(1)], clients)
                rates.add(system, clients, rate)
                tail.add(system, clients, percentile(times, 99))
    publish("mixed", "Half pushes, half pops with their acks", rates, tail)


def ages(system, rate):
    """Return the median and the 99th percentile of the ages of messages at their pops."""
    system.create()
    psql(CREATE_AGES)
    consumers = Clients([system.consume(10)], min(4, system.max_consumers), name="consumers")
    others = [Clients([system.ticker], 1, name="ticker")] if system.ticker else []
    others.append(Clients([system.push()], 4, more=["-R", str(rate)]))

    # Leave out the first calls of the new sessions. The producers end last, so that no consumer is left waiting.
    time.sleep(0.1)
    psql("DELETE FROM ages")
    time.sleep(SECS)
    while not psql("SELECT 1 FROM ages LIMIT 1") and all(c.process.poll() is None for c in [consumers] + others):
        time.sleep(0.1)
    for clients in [consumers] + others:
        clients.stop()
    return map(float, psql("SELECT unnest(percentile_cont('{0.5,0.99}'::float8[]) WITHIN GROUP (ORDER BY ms)) FROM ages").split())


def case_age():
    """plot: time from a push to its pop, at a fixed rate"""
    panels = [Panel(title, "messages a second", True) for title in ("median", "99th percentile")]
    for rate in (500, 2000):
        with queues(*LEASING, PGQ) as systems:
            for system in turns(systems):
                for panel, age in zip(panels, ages(system, rate)):
                    panel.add(system, rate, age)
    publish("age", "Milliseconds from a push to its pop", *panels)


def case_backlog():
    """plot: pop + ack + push by the number of waiting messages"""
    panel = Panel("4 clients, one message at a time", "waiting messages")
    for backlog in (max(LARGEST // 1000, 10), LARGEST // 10, LARGEST):
        with queues(*LEASING) as systems:
            for system in systems:
                system.fill(backlog)
            for system in turns(systems):
                panel.add(system, backlog, run([system.pop(1) + system.push()], 4).rate)
    publish("backlog", "Rounds of pop, ack and push a second, as the backlog grows", panel)


def case_partitions():
    """plot: pop + ack + push by the number of ordered partitions, which the peers do not have"""
    panel = Panel("4 clients, one message at a time", "partitions with waiting messages")
    for partitions in (10, 1000, LARGEST):
        with queues(QLOG, REPLICATED) as systems:
            for system in systems:
                fill(system.name, max(partitions, 1000), partitions, 4000)
            for system in turns(systems):
                text = (f"SELECT lease_id, partition, payload FROM queue_pop('{system.name}') \\gset\n"
                        f"SELECT queue_ack(:lease_id);\nSELECT queue_push('{system.name}', '{doc(1)}', :partition);\n")
                panel.add(system, partitions, run([text], 4).rate)
    publish("partitions", "Rounds of pop, ack and push a second, as the partitions multiply", panel)


def case_leases():
    """plot: pop + ack while the oldest messages are leased"""
    panel, pops = Panel("4 clients, one message at a time", "older messages that are leased", True), Pops(1)
    most = min(LARGEST, 100000)
    for leased in (0, most // 10, most):
        with queues(*LEASING) as systems:
            for system in systems:
                system.fill(leased)
                system.lease(leased)
            for system in turns(systems):
                panel.add(system, leased, pops.rate(system, 4, leased))
    publish("leases", "Messages popped and acknowledged a second, behind leased ones", panel)


@contextlib.contextmanager
def old_snapshot():
    with subprocess.Popen(["psql", "-XqAt"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        print("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;", file=holder.stdin, flush=True)
        if not holder.stdout.readline():
            sys.exit("could not take a snapshot")
        yield


def case_snapshot():
    """plot: pop + ack after many messages have passed under an old snapshot"""
    axis = "messages finished since the snapshot"
    single, batched = Panel("4 clients, one at a time", axis, True), Panel("4 clients (PgQ: 1), batches of 100", axis, True)
    ones, hundreds = Pops(1), Pops(100)
    for churned in (0, LARGEST // 10, LARGEST):
        with queues(*LEASING, PGQ) as systems, old_snapshot() if churned else contextlib.nullcontext():
            for system in systems:
                system.churn(churned)
            for system in turns([system for system in systems if system is not PGQ]):
                single.add(system, churned or "no snapshot", ones.rate(system, 4))
            for system in turns(systems):
                batched.add(system, churned or "no snapshot", hundreds.rate(system, 4))
    publish("snapshot", "Messages popped and acknowledged a second, under an old snapshot", single, batched)


CASES = {"pushes": case_pushes, "pops": case_pops, "mixed": case_mixed, "age": case_age, "backlog": case_backlog,
         "partitions": case_partitions, "leases": case_leases, "snapshot": case_snapshot}
