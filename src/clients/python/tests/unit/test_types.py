"""Typed queues. mypy must refuse each line of PROGRAM that is marked, and no other."""

import datetime
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from qlog_pg import Queue

PROGRAM = """
from dataclasses import dataclass
from typing import TypedDict
from qlog_pg import AsyncBatch, AsyncJob, AsyncRunner, Batch, Job, Queue, Runner, pause_queue
from qlog_pg import flow_open, push_batch

@dataclass
class Order:
    id: int

class Mail(TypedDict):
    to: str

orders = Queue("orders", payload=Order, retry_limit=5)
mails = Queue[Mail]("mails")
Queue[Mail]("mails", payload=Order)  # refused

def bill(job: Job[Order]) -> None: ...
def bill_all(batch: Batch[Order]) -> None: ...
async def send(job: AsyncJob[Mail]) -> None: ...
async def send_all(batch: AsyncBatch[Mail]) -> None: ...

async def push(db: object) -> None:
    orders.push(db, Order(1), delay="1 h")
    mails.push(db, {"to": "ann"})
    await mails.push_batch_async(db, [{"to": "ann"}])
    orders.push(db, {"id": 1})  # refused
    mails.push(db, {"to": 1})  # refused
    mails.push(db, {})  # refused
    orders.push_batch(db, [Order(1), 2])  # refused
    await orders.push_async(db, 1)  # refused
    await mails.push_batch_async(db, [Order(1)])  # refused
    pause_queue(db, "orders", side="all")  # refused
    pause_queue(db, orders, partition="acme")
    pause_queue(db, orders, side="pop")
    flow_open(db, "orders", [])
    flow_open(db, mails, Mail(to="ann"))
    flow_open(db, orders, 1)  # refused
    push_batch(db, "orders", [1, "two"])
    push_batch(db, orders, [1])  # refused
    Runner("", []).run_job(db, orders, Order(1))
    Runner("", []).run_job(db, orders, {"id": 1})  # refused

daily = orders.schedule("daily", "0 6 * * *", Order(0), time_zone="UTC")
orders.schedule("daily", "0 6 * * *", None)  # refused

Runner("", [orders.handler(bill, timeout="1 min")], schedules=[daily])
Runner("", [orders.handler(bill_all, batch=10)])
AsyncRunner("", [mails.handler(send), mails.handler(send_all, batch=10)])
mails.handler(bill)  # refused
orders.handler(send)  # refused
orders.handler(bill_all)  # refused
orders.handler(bill, batch=10)  # refused
mails.handler(bill_all, batch=10)  # refused
"""


def test_a_pydantic_model_comes_back_as_it_was():
    pydantic = pytest.importorskip("pydantic")

    class Invoice(pydantic.BaseModel):
        due: datetime.date = pydantic.Field(alias="dueOn")

    invoices, invoice = Queue("invoices", payload=Invoice), Invoice(dueOn="2030-01-02")
    payload = json.loads(invoices.schedule("daily", "0 6 * * *", invoice).payload)
    assert (payload, invoices.handler(print).parse(payload)) == ({"dueOn": "2030-01-02"}, invoice)


def test_a_typed_queue(tmp_path):
    pytest.importorskip("mypy")
    (tmp_path / "program.py").write_text(PROGRAM)

    # Only the program is judged here, so the libraries of other modules need not be read.
    skipped = ",".join(f"{name}.*" for name in ("psycopg", "django", "sqlalchemy"))
    (tmp_path / "mypy.ini").write_text(
        f"[mypy]\nmypy_path = {Path(__file__).absolute().parents[2]}\nfollow_imports = silent\n"
        f"[mypy-{skipped}]\nfollow_imports = skip\nignore_missing_imports = True\n"
    )
    command = [sys.executable, "-m", "mypy", "--strict", "program.py"]
    printed = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stdout
    refused = {int(number) for number in re.findall(r"^program.py:(\d+): error", printed, re.M)}
    lines = enumerate(PROGRAM.split("\n"), 1)
    assert refused == {number for number, line in lines if line.endswith("# refused")}, printed
