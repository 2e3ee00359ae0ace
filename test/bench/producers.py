"""Single pushes of many callers through a Producer, beside plain pushes, Redis, and a table that shares statements too."""
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import brokers
from measure import NODE_PROGRAM, POOL, RESULTS, SECS, doc, in_turns, psql

HERE = Path(__file__).parent
CALLERS = (1, 16, 64)
REDIS_SIDES = ("Redis", "Redis, autopipelining")
WARM_UP_SECONDS = 0.3
TURN_SECONDS = SECS / 2  # There are many sides, and none has a backlog to build up.


@contextmanager
def client(*command: str) -> Iterator[Callable[[str, int, float], float]]:
    """Yield a function that lets so many callers push for some seconds, and returns the messages a second."""
    environment = {**os.environ, "PGHOST": brokers.HOST, "PYTHONPATH": str(HERE / "python")}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        print("[" + ",".join(map(doc, range(POOL))) + "]", file=process.stdin)

        def rate(side: str, callers: int, seconds: float) -> float:
            assert process.stdout
            print(side, callers, seconds, sep=";", file=process.stdin, flush=True)
            figure = float(process.stdout.readline())
            psql("SELECT queue_purge('q'); TRUNCATE jobs")
            return figure

        yield rate


def case_producers() -> None:
    """single pushes of 1, 16 and 64 callers through a Producer, beside push, Redis and a table"""
    with ExitStack() as stack:
        stack.enter_context(brokers.qlog())
        redis_port = stack.enter_context(brokers.redis())
        psql("""SELECT queue_create('q');
                CREATE TABLE jobs (id bigserial PRIMARY KEY, visible_at timestamptz DEFAULT now(), payload jsonb);
                CREATE INDEX ON jobs (visible_at)""")
        commands = {"Node.js": [NODE_PROGRAM, str(HERE / "producer_node.mjs"), str(redis_port)],
                    "threads": [sys.executable, str(HERE / "producer_python.py"), "threads"],
                    "asyncio": [sys.executable, str(HERE / "producer_python.py"), "asyncio"]}
        for name, command in commands.items():
            with client(*command) as rate:
                for callers in CALLERS:
                    has_peers = name == "Node.js" and callers > 1
                    sides = ["Producer", "push", *(("table", *REDIS_SIDES) if has_peers else ())]
                    for side in sides:
                        rate(side, callers, WARM_UP_SECONDS)
                    comparison = f"producer: {name}, {callers}"
                    in_turns(comparison, {side: partial(rate, side, callers, TURN_SECONDS) for side in sides})
                    if has_peers:
                        rates = RESULTS[comparison]
                        rates["best Redis"] = list(map(max, *(rates[side] for side in REDIS_SIDES)))
