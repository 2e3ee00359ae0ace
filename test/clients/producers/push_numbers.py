"""The same as push_numbers.js, in Python: push_numbers.py threads|asyncio QUEUE"""
import asyncio
import itertools
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from uuid import UUID

from qlog_pg import AsyncProducer, OutcomeUnknown, Producer

CALLERS = 16
KIND, QUEUE = sys.argv[1:]
numbers = itertools.count()
has_input_ended = threading.Event()


async def caller(push: Callable[..., Awaitable[UUID]]) -> None:
    while not has_input_ended.is_set():
        n = next(numbers)
        try:
            ending = str(await push(QUEUE, n, ttl="1 h" if n % 7 else "-1 h"))
        except Exception as error:
            ending = "unknown" if isinstance(error, OutcomeUnknown) else "failed"
            await asyncio.sleep(0.02)
        os.write(1, f"{n} {ending}\n".encode())


async def main() -> None:
    async with AsyncProducer() as for_tasks:
        with Producer() as for_threads:
            async def push_blocking(queue: str, n: int, ttl: str) -> UUID:
                return for_threads.push(queue, n, ttl=ttl)

            threads = [threading.Thread(target=asyncio.run, args=[caller(push_blocking)])
                       for _ in range(CALLERS if KIND == "threads" else 0)]
            tasks = [asyncio.create_task(caller(for_tasks.push)) for _ in range(CALLERS - len(threads))]
            for thread in threads:
                thread.start()
            await asyncio.to_thread(sys.stdin.read)
            has_input_ended.set()
            await asyncio.gather(*tasks)
            for thread in threads:
                thread.join()


asyncio.run(main())
