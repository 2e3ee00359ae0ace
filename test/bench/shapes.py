"""The shapes of work that users bring, with the systems taking turns. A side is a function that measures once, in messages a second."""
import shutil
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path

from measure import POOL, SECS, WORK, array, configure, in_turns, install, load, old_snapshot, psql, run, script, warm_rate
from systems import DRAW, INTERFACE, PGMQ, PGMQ_SQL, PGQUE, PGQUE_SQL, QLOG, TABLE, TAIL, Qlog, System, has_redis, install_pgmq, install_pgque, redis_rate

Side = Callable[[], float]
UNREPLICATED = '{"replication": "none"}'
SMALLEST_COMMIT = "SELECT pg_logical_emit_message(true, '', '');"
SECOND, SECOND_DB = str(Path(WORK, "second")), "port=5433"

# In a round, a client pushes ten messages, pops ten and acknowledges them, in three transactions.
ROUND, ROUND_BACKLOG = 10, 10000
ROUND_DRAW = f"\\set n random(0, {POOL - 100})\n"
ROUND_ROWS = "(SELECT * FROM pool WHERE n >= :n ORDER BY n LIMIT %d) drawn"


def round_of(system: System, size: int = ROUND) -> str:
    return ROUND_DRAW + system.push_batch(f"ARRAY(SELECT doc FROM {ROUND_ROWS % size})") + system.pop(size)


def check_backlog(system: System, expected: int) -> None:
    if system.backlog() != expected:
        sys.exit(f"The backlog is {system.backlog()} instead of {expected}, so not every pop was full.")


def compare(name: str, sides: dict[str, Side]) -> None:
    """Take turns among the sides that are to be had."""
    missing = {"pgmq": not PGMQ_SQL.exists(), "pgque": not PGQUE_SQL.exists(), "redis": not has_redis()}
    in_turns(name, {side: measure for side, measure in sides.items() if not missing.get(side.split(",")[0])})


def bare(text: str, clients: int) -> Side:
    return lambda: warm_rate([script("bare", text)], clients)


def single(system: System, text: str, clients: int, queues: int = 1, backlog: int = 0) -> Side:
    """A script that pushes one message. If there is a backlog, it also pops one."""
    def measure() -> float:
        with system.fresh(backlog, queues):
            rate = warm_rate([script("single", DRAW + text)], clients, system.db, "-D", "tail=" + TAIL)
            if backlog:
                check_backlog(system, backlog)
            return rate
    return measure


def pushes(system: System, clients: int) -> Side:
    return single(system, system.push(), clients)


def batches(system: System) -> float:
    """The batch is a literal in a statement that is not prepared, so each system must read it anew."""
    paths = [script(f"batch{i}", system.push_batch(array(100, 100 * i))) for i in range(8)]
    with system.fresh():
        return 100 * warm_rate(paths, 4, system.db, "-M", "extended")


def pops(system: System, n: int, clients: int, backlog: int, keys: int = 0) -> Side:
    """An empty pop is quick and would flatter. So a run that nears the end of its backlog stops, and goes on after a new fill."""
    def measure() -> float:
        counted: list[float] = []
        while len(counted) < SECS:
            with system.fresh(backlog, keys=keys):
                with load([script("pop", system.pop(n))], clients, system.db) as seconds:
                    rates = [n * next(seconds), n * next(seconds)]
                    while len(counted + rates[1:]) < SECS and sum(rates) + 1.25 * max(rates) < backlog:
                        rates.append(n * next(seconds))
                counted += rates[1:]
                if not 0 < system.backlog() <= backlog - 0.9 * sum(rates):
                    sys.exit(f"The backlog of {backlog} ran out, or not every pop was full.")
        return statistics.mean(counted)
    return measure


def rounds(system: System, texts: list[str], clients: int, backlog: int = ROUND_BACKLOG, keys: int = 0, snapshot: bool = False) -> Side:
    def measure() -> float:
        with system.fresh(backlog, keys=keys), old_snapshot(system.db) if snapshot else nullcontext():
            rate = ROUND * warm_rate([script(f"round{i}", text) for i, text in enumerate(texts)], clients, system.db)
            check_backlog(system, backlog)
            return rate
    return measure


@contextmanager
def second_server(*options: str) -> Iterator[None]:
    run("pg_ctl", "-D", SECOND, "-o", " ".join(["-p 5433", *options]), "-l", SECOND + ".log", "start")
    try:
        yield
    finally:
        run("pg_ctl", "-D", SECOND, "-m", "immediate", "stop")


def case_push() -> None:
    """single pushes by 1, 16 and 64 clients, beside the peers, Redis and SELECT 1"""
    install_pgmq()
    install_pgque()
    extras = {1: {"smallest commit": bare(SMALLEST_COMMIT, 1)},
              16: {"unreplicated": pushes(Qlog(options=UNREPLICATED), 16), "new key": single(QLOG, QLOG.push(more=", 'k' || :n"), 16)}}
    for clients in (1, 16, 64):
        compare(f"push {clients}", {"qlog": pushes(QLOG, clients), "table": pushes(TABLE, clients), **extras.get(clients, {}),
                                    "pgmq": pushes(PGMQ, clients), "interface": pushes(INTERFACE, clients), "pgque": pushes(PGQUE, clients),
                                    "redis": partial(redis_rate, clients), "SELECT 1": bare("SELECT 1;", clients)})


def case_variants() -> None:
    """pushes with a dedup id, with a delay and in batches, and push, pop and ack in a cycle"""
    install_pgmq()
    install_pgque()
    systems = {"qlog": QLOG, "table": TABLE, "pgmq": PGMQ}
    compare("dedup", {"qlog": single(QLOG, QLOG.push(more=", dedup_id => 'd' || :n"), 16), "table": single(TABLE, TABLE.push_unique(), 16)})
    compare("delay", {name: single(system, system.push_delayed(), 16) for name, system in systems.items()})
    compare("batch", {**{name: partial(batches, system) for name, system in systems.items()}, "pgque": partial(batches, PGQUE),
                      "redis": partial(redis_rate, 4, 100)})
    compare("cycle", {name: single(system, system.push() + system.pop(1), 16, backlog=1000) for name, system in systems.items()})


def case_pop() -> None:
    """pop and ack of 1 and of 100 messages, also over 200,000 keys"""
    install_pgmq()
    install_pgque()
    compare("pop 1", {name: pops(system, 1, 16, 150000) for name, system in {"qlog": QLOG, "table": TABLE, "pgmq": PGMQ, "interface": INTERFACE}.items()})
    compare("pop 100", {"qlog": pops(QLOG, 100, 4, 2000000), "table": pops(TABLE, 100, 4, 300000), "keys": pops(QLOG, 100, 4, 1000000, 200000),
                        "pgmq": pops(PGMQ, 100, 4, 300000), "interface": pops(INTERFACE, 100, 4, 1200000), "pgque": pops(PGQUE, 100, 4, 1000000)})


def case_layouts() -> None:
    """pushes to 64 queues: replicated, not replicated with separate logs, and not replicated with shared logs"""
    run("initdb", "-D", SECOND, "-A", "trust", "-U", "postgres", "-N")
    shutil.copy(Path(WORK, "data", "postgresql.conf"), SECOND)
    with second_server("-c qlog.shards=4"):
        install(db=SECOND_DB)
        run("sync", "-f", SECOND)
        systems = {"qlog": QLOG, "table": TABLE, "separate": Qlog(options=UNREPLICATED), "shared": Qlog(SECOND_DB, UNREPLICATED)}
        compare("64 queues", {name: single(system, "\\set q random(0, 63)\n" + system.push("'q' || :q"), 16, 64) for name, system in systems.items()})


def case_standby() -> None:
    """pushes with a synchronous standby on the same machine"""
    run("pg_basebackup", "-D", SECOND, "-R", "-c", "fast", "--create-slot", "--slot", "standby")
    with second_server():
        configure(synchronous_standby_names="*")
        while psql("SELECT sync_state FROM pg_stat_replication") != "sync":
            time.sleep(0.1)
        for clients in (1, 16):
            compare(f"standby {clients}", {"qlog": pushes(QLOG, clients), "table": pushes(TABLE, clients)})


def case_pgmq() -> None:
    """the extension pgmq: grouped reads at two backlogs, and an old snapshot (push and pop have its other figures)"""
    install_pgmq()
    send = ROUND_DRAW + INTERFACE.push_grouped(ROUND_ROWS % ROUND, 1000)
    texts = [send + INTERFACE.pop(ROUND, function) for function in ("read_grouped", "read_grouped_rr", "read_grouped_head")]
    compare("grouped", {"large": rounds(INTERFACE, texts, 1, 200000, 1000), "small": rounds(INTERFACE, texts, 1, keys=1000)})
    compare("snapshot", {name + held: rounds(system, [round_of(system)], 4, snapshot=bool(held))
                         for name, system in (("interface", INTERFACE), ("pgmq", PGMQ)) for held in (", old snapshot", "")})
