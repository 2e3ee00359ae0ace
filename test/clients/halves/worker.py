"""A batch handler for the queue in the first argument. A bad job makes it fail, or end its process."""

import os
import sys

from qlog_pg import Batch, Handler, Runner

queue, way = sys.argv[1:]


def store(batch: "Batch[int]") -> None:
    numbers = [job.payload for job in batch.jobs]
    print(len(numbers), flush=True)
    if 0 in numbers and way == "exit":
        os._exit(3)
    if 0 in numbers:
        raise ValueError("a bad job")
    batch.db.execute("INSERT INTO done SELECT %s, unnest(%s::int[])", [queue, numbers])


Runner("", {queue: Handler(store, batch=1000)}, concurrency=1).drain()
