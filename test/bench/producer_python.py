"""The callers in Python for producers.py: producer_python.py threads|asyncio

The input and the output are those of producer_node.mjs. Plain pushes take turns on 16 connections.
"""
import asyncio
import itertools
import json
import queue
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
import qlog_pg

POOL_SIZE = 16
PAYLOADS = json.loads(input())


class Turn:
    """Hands out payloads until the time is over."""

    def __init__(self, line: str) -> None:
        self.side, callers, seconds = line.split(";")
        self.callers = range(int(callers))
        self._numbers = itertools.count()
        self._began = time.monotonic()
        self._end = self._began + float(seconds)

    def payloads(self) -> Iterator[Any]:
        while time.monotonic() < self._end:
            yield PAYLOADS[next(self._numbers) % len(PAYLOADS)]

    def print_rate(self) -> None:
        print(next(self._numbers) / (time.monotonic() - self._began), flush=True)


def in_threads() -> None:
    producer = qlog_pg.Producer()
    pool: queue.SimpleQueue[Any] = queue.SimpleQueue()
    for _ in range(POOL_SIZE):
        pool.put(psycopg.connect(autocommit=True))

    def caller(turn: Turn) -> None:
        for payload in turn.payloads():
            if turn.side == "Producer":
                producer.push("q", payload)
            else:
                db = pool.get()
                qlog_pg.push(db, "q", payload)
                pool.put(db)

    for turn in map(Turn, sys.stdin):
        with ThreadPoolExecutor(len(turn.callers)) as threads:
            list(threads.map(caller, [turn for _ in turn.callers]))
        turn.print_rate()


async def in_tasks() -> None:
    producer = qlog_pg.AsyncProducer()
    pool: asyncio.Queue[Any] = asyncio.Queue()
    for _ in range(POOL_SIZE):
        pool.put_nowait(await psycopg.AsyncConnection.connect(autocommit=True))

    async def caller(turn: Turn) -> None:
        for payload in turn.payloads():
            if turn.side == "Producer":
                await producer.push("q", payload)
            else:
                db = await pool.get()
                await qlog_pg.push_async(db, "q", payload)
                pool.put_nowait(db)

    for turn in map(Turn, sys.stdin):
        await asyncio.gather(*(caller(turn) for _ in turn.callers))
        turn.print_rate()


if sys.argv[1] == "threads":
    in_threads()
else:
    asyncio.run(in_tasks())
