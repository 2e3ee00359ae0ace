"""Seeded batches of awkward payloads, on both sides of the size from which they travel joined."""

import json
import random
from typing import Any

from qlog_pg import Handler, Runner

PIECES = ["\x1e", "\0", "\\", '"', "'", "%s", "%(a)s", ":b", "?", "$1", "{", "}", ",", "\n", "é😀"]
SHAPES = [(3, 20), (1, 9000), (30, 2000)]  # the number of random payloads, and their greatest size


def dumps(value: Any) -> str:
    """Return JSON with raw line breaks, spaces at both ends, and more than ASCII."""
    return f" {json.dumps(value, ensure_ascii=False, indent=1)}\t"


def batches() -> list[list[Any]]:
    chance = random.Random(1)
    made: list[list[Any]] = [[b""] * 3, [b"\\x00" * 3000], ["NULL" * 3000]]
    for count, greatest in SHAPES:
        sizes = [greatest, *(chance.randrange(greatest) for _ in range(count - 1))]
        texts = ["".join(chance.choices(PIECES, k=size)) for size in sizes]
        made.append([None, "", *texts, {"NULL": [None]}, 0])
        views = [bytearray(b"\x1e"), memoryview(b"12345678").cast("I"), memoryview(b"abcd")[::2]]
        made.append([b"", *map(chance.randbytes, sizes), b"", *views, b""])
    return made


def is_binary(payload: Any) -> bool:
    return isinstance(payload, (bytes, bytearray, memoryview))


def payloads() -> list[Any]:
    """Return the payloads of all batches, as a handler must get them."""
    return [bytes(each) if is_binary(each) else each for batch in batches() for each in batch]


def drained(queue: str) -> list[Any]:
    """Return the payloads that a runner gets. Its pops mix JSON and bytes."""
    jobs: list[Any] = []
    count = len(payloads())

    # drain() would not work through a router.
    def handle(batch: Any) -> None:
        jobs.extend(batch.jobs)
        if len(jobs) >= count:
            runner.stop()

    runner = Runner("", {queue: Handler(handle, batch=25, atomic=False)}, concurrency=1)
    runner.run()
    return [job.payload if job.payload_bytes is None else job.payload_bytes for job in jobs]
