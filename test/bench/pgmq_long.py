"""The calls of pgmq whose work grows with the queue, in our extension and in the original."""
import sys
from functools import partial

from measure import LARGEST, RESULTS, configure, in_turns
from systems import INTERFACE, PGMQ, PGMQ_SQL, System, install_pgmq

LAST = '{"type": "last"}'

# Each has its result, in which %d stands for the length of the queue.
CALLS = {"read, no match": ("SELECT count(*) FROM pgmq.read('q0', 30, 1, '{\"tenant\": 1000}')", "0"),
         "read, match at the end": (f"SELECT msg_id FROM pgmq.read('q0', 30, 1, '{LAST}')", "%d"),
         "metrics": ("SELECT queue_length FROM pgmq.metrics('q0')", "%d"),
         "purge_queue": ("SELECT pgmq.purge_queue('q0')", "%d")}
MEMORY = "SELECT substring(pg_read_file('/proc/self/status') FROM 'RssAnon:\\s*(\\d+)')::int / 1024.0;"
CPU_MS = "SELECT split_part(pg_read_file('/proc/self/schedstat'), ' ', 1)::bigint / 1e6 FROM pg_sleep(0.001);"  # a sleep updates the count


def rate(system: System, name: str, length: int) -> float:
    """Return the messages that a new session's call gets through in a second of CPU time. It is rolled back, so that the queue stays as it is."""
    call, result = CALLS[name]
    before, returned, after, memory = system.sql(f"BEGIN; {CPU_MS} {call}; {CPU_MS} {MEMORY} ROLLBACK;").splitlines()
    if returned != result.replace("%d", str(length)):
        sys.exit(f"{name} has returned {returned}.")
    milliseconds = float(after) - float(before)
    print(f"  {system.db}: {milliseconds:.1f} ms, and {float(memory):.1f} MB of private memory afterwards", flush=True)
    return length / milliseconds * 1000


def case_pgmq_long() -> None:
    """a conditional read, metrics and purge_queue of pgmq, with LARGEST messages, in one process"""
    install_pgmq()
    configure(max_parallel_workers_per_gather="0")
    systems = {"interface": INTERFACE, **({"pgmq": PGMQ} if PGMQ_SQL.exists() else {})}
    for system in systems.values():
        system.create(1)
        system.fill(LARGEST, 0)
        system.sql(f"SELECT pgmq.send('q0', '{LAST}')")
    length = RESULTS["long queue"] = INTERFACE.backlog()
    for name in CALLS:
        in_turns(name, {side: partial(rate, system, name, length) for side, system in systems.items()})
