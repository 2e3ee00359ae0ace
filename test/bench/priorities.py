"""Priorities in Node.js, beside graphile-worker and pg-boss. workers.py has the workers and their backlogs."""
import json
import statistics
import subprocess

from measure import LARGEST, RESULTS, SECS, psql
from workers import NODE, command, compare


def urgent_wait(system: str) -> float:
    """Return the median of the milliseconds from an urgent push to its handler, while 24 handlers work off jobs of 20 ms."""
    with NODE[system](system, LARGEST):
        times: list[float] = json.loads(subprocess.check_output(command(system, "urgent", 5 * SECS)))
    return statistics.median(times)


def case_worker_priorities() -> None:
    """the draining of three mixed priorities, and the wait of an urgent job behind LARGEST others, beside graphile-worker and pg-boss"""
    psql("CREATE TABLE done (n int)")
    compare("priorities: nothing", "nothing", 24, {"qlog": 110000, "graphile": 2500, "graphile, batching": 22000}, priorities=3)
    compare("priorities: row", "row", 24, {"qlog": 6000, "graphile": 2000, "graphile, batching": 6000, "pg-boss": 1000}, priorities=3)
    waits = RESULTS["priorities: urgent"] = {}
    print(f"an urgent job behind {LARGEST:,}")
    for system in ("qlog", "graphile", "graphile, batching", "pg-boss"):
        waits[system] = urgent_wait(system)
        print(f"  {system:28} {waits[system]:10,.1f} ms  {waits[system] / waits['qlog']:.2f}", flush=True)
