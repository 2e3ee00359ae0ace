"""A stream of jobs in one asyncio process, as in the public harness hardbyte/postgresql-job-queue-benchmarking. stream_python.py is that process."""
import json
import os
import statistics
import subprocess
import sys
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from measure import REPS, RESULTS, SECS, in_turns, old_snapshot
from systems import PGQUE, PGQUE_SQL, QLOG, install_pgque

HERE = Path(__file__).parent
HANDLERS = (4, 16, 64, 256)
CALM_HANDLERS, CALM_RATE = 32, 800
EARLIER, EARLIER_PACKAGE = "qlog, earlier package", HERE / "python_before"


def at_hand(*sides: str) -> list[str]:
    return [side for side in sides if (PGQUE_SQL.exists() or not side.startswith("pgque")) and (EARLIER_PACKAGE.exists() or side != EARLIER)]


def run_stream(side: str, handlers: int, seconds: int, rate: int = 0, snapshot: bool = False) -> dict[str, float]:
    package = EARLIER_PACKAGE if side == EARLIER else HERE / "python"
    command = [sys.executable, str(HERE / "stream_python.py"), "qlog" if side == EARLIER else side, str(handlers), str(rate), str(seconds)]
    system = PGQUE if side.startswith("pgque") else QLOG
    with nullcontext() if side == "no queue" else system.fresh(), old_snapshot() if snapshot else nullcontext():
        figures: dict[str, float] = json.loads(subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(package)}))
    return figures


def jobs_a_second(side: str, handlers: int, seconds: int, snapshot: bool = False) -> float:
    return run_stream(side, handlers, seconds, snapshot=snapshot)["rate"]


def case_python_stream() -> None:
    """jobs of a millisecond in one asyncio process, beside PgQue and no queue, and their latency at 800 a second"""
    install_pgque()
    lengths = {"qlog": SECS, EARLIER: SECS, "pgque": SECS, "pgque, loops": 1, "no queue": 1}  # Bare loops run evenly, so a second is enough.
    for handlers in HANDLERS:
        in_turns(f"stream {handlers}", {side: partial(jobs_a_second, side, handlers, lengths[side]) for side in at_hand(*lengths)})
    runs: dict[str, list[dict[str, float]]] = {side: [] for side in at_hand("qlog", "pgque", "pgque, quick ticks")}
    for _ in range(REPS):
        for side in runs:
            runs[side].append(run_stream(side, CALM_HANDLERS, 1, CALM_RATE))
    RESULTS["stream latency"] = {side: {what: statistics.median(run[what] for run in runs[side]) for what in ("median", "p99")} for side in runs}
    print("latency in ms:", RESULTS["stream latency"], flush=True)


def case_python_snapshot() -> None:
    """the stream of python_stream with 64 handlers, for qlog and PgQue, with and without an old snapshot"""
    install_pgque()
    in_turns("stream snapshot", {side + held: partial(jobs_a_second, side, 64, 3 * SECS, bool(held))
                                 for held in (", old snapshot", "") for side in at_hand("qlog", "pgque")})
