# A batch handler with typed payloads and a hook, for the table and the queues of ../clients/schema.sql.
# The rows of a batch commit together, with the acks of all its jobs.

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from qlog_pg import Batch, Handler, Runner


# The types of a dataclass's fields are not checked, and a nested dataclass arrives as a dict. A pydantic model checks them.
@dataclass
class Payment:
    id: int
    amount: int


def store(batch: Batch[Payment]) -> None:
    batch.db.cursor().executemany("INSERT INTO payment VALUES (%s, %s)", [(job.payload.id, job.payload.amount) for job in batch.jobs])


# The hook encloses the handler and its transaction. With an AsyncRunner, it may be asynchronous.
# It is not called for a payload that does not parse, so use on_death for alerts.
@contextmanager
def report(batch: Batch[Payment]) -> Iterator[None]:
    yield
    print(len(batch.jobs), "stored from", batch.queue)  # => 2 stored from payments
    runner.stop()  # only in this example


runner = Runner("", {"payments": Handler(store, batch=500, payload=Payment)}, around=report)
runner.run()
