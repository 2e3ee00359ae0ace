"""A small shop.

An order and its job commit together. A worker bills it, sends a mail, counts clicks and writes a
daily report.

    python shop.py setup
    python shop.py order ann@example.org 25
    python shop.py work

It connects through the PG* environment variables, to a database with the extension qlog.
"""

from __future__ import annotations

import contextlib
import logging
import sys
import time
from dataclasses import dataclass
from typing import Any, Iterator

import psycopg
from qlog_pg import Batch, Handler, Job, Reject, Runner, Schedule, push, push_batch

log = logging.getLogger("shop")


@dataclass
class Order:
    id: int
    customer: str
    amount: int


def setup() -> None:
    with psycopg.connect() as db:
        db.execute("""
            CREATE TABLE orders (id serial PRIMARY KEY, customer text NOT NULL,
                                 amount int NOT NULL);
            CREATE TABLE invoices (order_id int REFERENCES orders, amount int NOT NULL);
            CREATE TABLE clicks (page text NOT NULL);
            CREATE TABLE reports (tick timestamptz NOT NULL, revenue bigint NOT NULL);
            SET search_path = public, qlog;
            SELECT queue_create(name, '{"dedup_window": "4 days"}')
            FROM unnest('{invoices, mail, clicks, reports}'::text[]) AS name""")


def order(customer: str, amount: int) -> None:
    with psycopg.connect() as db:
        [[number]] = db.execute(
            "INSERT INTO orders (customer, amount) VALUES (%s, %s) RETURNING id", [customer, amount]
        ).fetchall()
        push(
            db,
            "invoices",
            {"id": number, "customer": customer, "amount": amount},
            partition=customer,
        )  # in order for each customer
        push_batch(db, "clicks", ["/cart", "/checkout"])


def bill(job: Job[Order]) -> None:
    """The invoice and the next job commit with the ack, so they happen exactly once."""
    if job.payload.amount <= 0:
        raise Reject("nothing to bill")
    job.db.execute("INSERT INTO invoices VALUES (%s, %s)", [job.payload.id, job.payload.amount])
    push(job.db, "mail", {"to": job.payload.customer, "text": f"Your invoice {job.payload.id}"})


def send_mail(job: Job[dict[str, str]]) -> None:
    """This holds no connection. It can happen twice, so a real mail would carry job.message_id."""
    print(f"to {job.payload['to']}: {job.payload['text']}", flush=True)


def count_clicks(batch: Batch[str]) -> None:
    batch.db.execute(
        "INSERT INTO clicks SELECT unnest(%s::text[])", [[job.payload for job in batch.jobs]]
    )


def report(job: Job[None]) -> None:
    job.db.execute(
        "INSERT INTO reports SELECT %s, coalesce(sum(amount), 0) FROM invoices",
        [job.headers["tick"]],
    )


@contextlib.contextmanager
def timed(job: Job[Any] | Batch[Any]) -> Iterator[None]:
    start = time.monotonic()
    yield
    log.info("%s took %.3f s", job.queue, time.monotonic() - start)


def work() -> None:
    handlers = {
        "invoices": Handler(bill, payload=Order),
        "mail": Handler(send_mail, timeout="10 s"),
        "clicks": Handler(count_clicks, batch=500),
        "reports": Handler(report, timeout="1 h"),
    }
    daily = Schedule(
        "report", "0 6 * * *", time_zone="Europe/Berlin", queue="reports", catch_up="2 d"
    )
    runner = Runner("", handlers, timeout="1 min", schedules=[daily], around=timed)
    runner.stop_on_signals()
    runner.run()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    if sys.argv[1:] == ["setup"]:
        setup()
    elif sys.argv[1:] == ["work"]:
        work()
    elif sys.argv[1:2] == ["order"] and len(sys.argv) == 4:
        order(sys.argv[2], int(sys.argv[3]))
    else:
        sys.exit(__doc__)
