"""One process for stream.py, which pushes and consumes in one event loop: stream_python.py SYSTEM HANDLERS RATE SECONDS

With a RATE of 0 it keeps DEPTH jobs waiting. It prints what it has measured as JSON. A job counts when its handler returns.
"""
import asyncio
import json
import os
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any

import psycopg
from qlog_pg import AsyncRunner, push_batch_async

DEPTH, BATCH = 4000, 1000
WORK, WARM_UP, PUSH_EVERY = 0.001, 0.5, 0.01  # seconds
PADDING = "x" * 192
WHOLE_BATCH = 2 ** 31 - 1  # PgQue's ack finishes a batch, even if receive() has returned only a part of it.

Payload = dict[str, Any]
Connection = psycopg.AsyncConnection[Any]


async def connect() -> Connection:
    return await psycopg.AsyncConnection.connect(autocommit=True)


class Stream:
    """The producer and the job, which are the same for all systems."""

    def __init__(self, handlers: int, rate: int) -> None:
        self.handlers, self.rate = handlers, rate
        self.pushed = self.done = 0
        self.waits: list[float] = []

    def payload(self) -> Payload:
        self.pushed += 1
        return {"seq": self.pushed, "at": time.time(), "padding": PADDING}

    async def handle(self, payload: Payload) -> None:
        self.waits.append(time.time() - payload["at"])
        await asyncio.sleep(WORK)
        self.done += 1

    async def produce(self, push: Callable[[Connection, list[Payload]], Awaitable[object]]) -> None:
        db, began = await connect(), time.monotonic()
        while True:
            await asyncio.sleep(PUSH_EVERY)
            if self.rate:
                due = int(self.rate * (time.monotonic() - began)) - self.pushed
                await push(db, [self.payload() for _ in range(due)])
            else:
                while self.pushed - self.done <= DEPTH - BATCH:
                    await push(db, [self.payload() for _ in range(BATCH)])


async def no_queue(stream: Stream) -> None:
    async def loop() -> None:
        while True:
            await stream.handle(json.loads(json.dumps(stream.payload())))

    await asyncio.gather(*(loop() for _ in range(stream.handlers)))


async def qlog(stream: Stream) -> None:
    runner = AsyncRunner("", {"q0": lambda job: stream.handle(job.payload)}, concurrency=stream.handlers)
    await asyncio.gather(runner.run(), stream.produce(lambda db, payloads: push_batch_async(db, "q0", payloads)))


async def in_tasks(stream: Stream, texts: list[str]) -> None:
    """Run a batch with a task for each job, as a runner does."""
    slots = asyncio.Semaphore(stream.handlers)

    async def job(text: str) -> None:
        async with slots:
            await stream.handle(json.loads(text))

    await asyncio.gather(*map(job, texts))


async def in_loops(stream: Stream, texts: list[str]) -> None:
    """Run a batch at the least cost, with a loop for each handler."""
    async def loop(shared: Iterator[str]) -> None:
        for text in shared:
            await stream.handle(json.loads(text))

    await asyncio.gather(*map(loop, [iter(texts)] * stream.handlers))


async def pgque(run_batch: Callable[[Stream, list[str]], Awaitable[None]], tick_period: float, stream: Stream) -> None:
    """Tick, and consume after each tick's notification. The run is too short for PgQue's other upkeep to be due."""
    has_ticked = asyncio.Event()

    async def send(db: Connection, payloads: list[Payload]) -> None:
        await db.execute("SELECT FROM pgque.send_batch('q0', %b::text[])", [list(map(json.dumps, payloads))])

    async def tick() -> None:
        db = await connect()
        while True:
            await asyncio.gather(db.execute("SELECT pgque.ticker()"), asyncio.sleep(tick_period))

    async def listen() -> None:
        db = await connect()
        await db.execute("LISTEN pgque_q0")
        async for _ in db.notifies():
            has_ticked.set()

    async def consume() -> None:
        db = await connect()
        while True:
            has_ticked.clear()
            cursor = await db.execute("SELECT batch_id, payload FROM pgque.receive('q0', 'bench', %s)", [WHOLE_BATCH])
            rows = await cursor.fetchall()
            if rows:
                await run_batch(stream, [text for _, text in rows])
                await db.execute("SELECT pgque.ack(%s)", [rows[0][0]])
            elif not await is_behind(db):
                await has_ticked.wait()

    async def is_behind(db: Connection) -> bool:
        """An empty batch may lie before a full one, whose notification has come already."""
        cursor = await db.execute("SELECT FROM pgque.get_consumer_info('q0', 'bench') WHERE pending_events > 0")
        return cursor.rowcount > 0

    await asyncio.gather(tick(), listen(), consume(), stream.produce(send))


SYSTEMS: dict[str, Callable[[Stream], Awaitable[None]]] = {
    "qlog": qlog, "no queue": no_queue, "pgque": partial(pgque, in_tasks, 0.05), "pgque, loops": partial(pgque, in_loops, 0.05),
    "pgque, quick ticks": partial(pgque, in_tasks, 0.01)}


async def report(stream: Stream, seconds: float) -> None:
    while not stream.done:
        await asyncio.sleep(0.01)
    await asyncio.sleep(WARM_UP)
    stream.waits.clear()
    began, before = time.monotonic(), stream.done
    await asyncio.sleep(seconds)
    rate = (stream.done - before) / (time.monotonic() - began)
    milliseconds = [1000 * wait for wait in stream.waits]
    print(json.dumps({"rate": rate, "median": statistics.median(milliseconds), "p99": statistics.quantiles(milliseconds, n=100)[-1]}), flush=True)
    os._exit(0)  # The queue is dropped, so nothing needs an orderly end.


async def main(system: str, handlers: str, rate: str, seconds: str) -> None:
    stream = Stream(int(handlers), int(rate))
    await asyncio.gather(SYSTEMS[system](stream), report(stream, float(seconds)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
