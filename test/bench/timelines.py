"""The cases that follow qlog and a table over time: under an old snapshot, and in steady work."""
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from measure import RESULTS, SECS, SERVER_LOG, WORK, configure, load, old_snapshot, psql, script
from shapes import ROUND, ROUND_BACKLOG, check_backlog, round_of
from systems import QLOG, TABLE, System

# The seconds before, during and after the snapshot.
PHASES = (2 * SECS, 5 * SECS, 3 * SECS)

STEADY_SECS = int(os.environ.get("STEADY_SECS", "600")) // 2

# At this rate, qlog's defaults reclaim files within five minutes. In rounds of this size, the table keeps up with room to spare.
STEADY_RATE, STEADY_ROUND = int(os.environ.get("STEADY_RATE", "12000")), 50
WINDOW = max(1, STEADY_SECS // 30)
DATA = Path(WORK, "data")


def case_picture() -> None:
    """qlog and a table before, during and after an old snapshot"""
    configure(autovacuum_naptime="1s", autovacuum_vacuum_cost_delay="0")  # as eager as the table's owner could arrange
    before, during, after = PHASES
    RESULTS["picture"] = {"phases": PHASES}
    for name, system in (("qlog", QLOG), ("table", TABLE)):
        with system.fresh(ROUND_BACKLOG):
            with load([script("round", round_of(system))], 4) as seconds:
                next(seconds)
                rates = [next(seconds) for _ in range(before)]
                with old_snapshot():
                    rates += [next(seconds) for _ in range(during)]
                rates += [next(seconds) for _ in range(after)]
            check_backlog(system, ROUND_BACKLOG)
        RESULTS["picture"][name] = [ROUND * rate for rate in rates]
        print(f"{name}, messages in each second:", *(round(ROUND * rate) for rate in rates), flush=True)


def percentile(values: Sequence[float], share: float) -> float:
    return sorted(values)[int(len(values) * share)]


def bytes_written() -> tuple[int, int]:
    """Return the bytes so far of the WAL, and of all writes to the machine's disks."""
    os.sync()
    counters = dict(line.split() for line in Path("/proc/vmstat").read_text().splitlines())
    return int(psql("SELECT pg_current_wal_insert_lsn() - '0/0'")), 1024 * int(counters["pgpgout"])


def file_sizes(patterns: Sequence[str]) -> dict[Path, int]:
    sizes = {}
    for pattern in patterns:
        with suppress(FileNotFoundError):
            for path in DATA.glob(pattern):
                with suppress(FileNotFoundError):
                    sizes[path] = 512 * path.stat().st_blocks
    return sizes


def checkpoints() -> int:
    return SERVER_LOG.read_text().count("checkpoint complete")


def steady(system: System) -> dict[str, float | list[float]]:
    """Run rounds at a fixed rate. A round's latency counts from when it was due, so a stall counts against all that it holds up."""
    patterns = ["qlog/**/*"] if system is QLOG else psql("""SELECT pg_relation_filepath(oid) || suffix
        FROM pg_class, unnest('{"", _*, .*}'::text[]) suffix WHERE relname LIKE 'jobs%'""").split()
    written, earlier_checkpoints = bytes_written(), checkpoints()
    samples = []
    path = script("round", round_of(system, STEADY_ROUND))
    with load([path], 16, system.db, "-R", str(STEADY_RATE / STEADY_ROUND), "-l", f"--log-prefix={WORK}/rounds") as seconds:
        next(seconds)
        began = time.time()
        for second in range(1, STEADY_SECS + 1):
            next(seconds)
            if second % WINDOW == 0:
                samples.append(file_sizes(patterns))
    check_backlog(system, ROUND_BACKLOG)
    checkpointed = checkpoints() - earlier_checkpoints
    psql("CHECKPOINT")  # what is still dirty belongs to the bill
    wal, disk = (after - before for after, before in zip(bytes_written(), written))

    windows: dict[float, list[float]] = {}
    messages = 0
    for log in Path(WORK).glob("rounds.*"):
        for _, _, microseconds, _, at, fraction, _ in map(str.split, log.read_text().splitlines()):
            messages += STEADY_ROUND
            ended = int(at) + int(fraction) / 1e6 - began
            if ended >= 0:
                windows.setdefault(min(ended // WINDOW, len(samples) - 1), []).append(int(microseconds) / 1000)
        log.unlink()
    latencies = [ms for window in windows.values() for ms in window]
    in_use = [sum(sizes.values()) / 1e6 for sizes in samples]
    return {"messages a second": STEADY_ROUND * len(latencies) / STEADY_SECS,
            "median of a round, ms": percentile(latencies, 0.5), "p99, ms": percentile(latencies, 0.99), "p99.9, ms": percentile(latencies, 0.999),
            "most disk in use without the WAL, MB": max(in_use),
            "bytes of WAL a message": wal / messages, "bytes written to disk a message, with the WAL": disk / messages,
            "checkpoints of PostgreSQL": checkpointed,
            "autovacuums of the queue": int(psql("SELECT coalesce(sum(autovacuum_count), 0) FROM pg_stat_user_tables WHERE relname = 'jobs'")),
            "log files reclaimed": len({file for sizes in samples for file in sizes if file.suffix == ".qlog" and not file.exists()}),
            "p99 by window": [percentile(windows[i], 0.99) for i in sorted(windows)], "disk by window": in_use}


def case_steady() -> None:
    """five minutes each of qlog and a table at one rate, with checkpoints, vacuum and reclaim"""
    configure(checkpoint_timeout="1min")
    RESULTS["steady"] = {"window": WINDOW}
    for name, system in (("qlog", QLOG), ("table", TABLE)):
        with system.fresh(ROUND_BACKLOG):
            figures = RESULTS["steady"][name] = steady(system)
        print(name, *(f"  {what:48} {value:10,.1f}" for what, value in figures.items() if not isinstance(value, list)), sep="\n", flush=True)
