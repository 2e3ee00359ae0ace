"""What an ack adds to a transaction that inserts a row."""
import subprocess
from functools import partial
from pathlib import Path

from measure import NODE_PROGRAM, SECS, in_turns, psql
from systems import QLOG

SIDES = {"a lease for each connection": "own", "one shared lease": "shared", "no ack": "bare", "SELECT 1 for the ack": "select"}


def rate(side: str) -> float:
    psql("TRUNCATE done")
    with QLOG.fresh(30000 * (SECS + 1)):
        return float(subprocess.check_output([NODE_PROGRAM, str(Path(__file__).with_suffix(".mjs")), side, str(SECS)]))


def case_worker_acks() -> None:
    """transactions that insert a row: with an ack under leases of their own or a shared one, and without"""
    psql("CREATE TABLE done (n int)")
    in_turns("acks", {label: partial(rate, side) for label, side in SIDES.items()})
