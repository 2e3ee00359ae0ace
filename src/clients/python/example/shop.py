"""A shop that exports its orders as CSV, in the background.

An export is a flow. It has a job for each year, which goes through the orders in steps, and a
follow-up, which joins the pages. One trace covers all of that.

    python shop.py setup        creates the tables, with some orders
    qlog-worker shop:worker     creates the queues, and works until Ctrl-C
    python shop.py export       prints the number of a new export
    python shop.py show 1       prints its state, and the CSV once it is ready
    python shop.py cancel 1
    python -m unittest          runs test_shop.py

It needs the packages qlog-pg[otel] and opentelemetry-sdk. It connects through the PG* environment
variables, to a database with the extensions qlog and qlog_jobs. Spans go to traces.jsonl.
"""

from __future__ import annotations

import csv
import io
import itertools
import sys
from functools import partial
from typing import Any, TypedDict

import psycopg
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter
from qlog_pg import Job, Queue, Runner, flow_cancel, flow_open, flow_status, telemetry

Db = psycopg.Connection[Any]

PAGE = 100  # orders in one step

tracer = trace.get_tracer("shop")


class Export(TypedDict):
    export: int


class Year(TypedDict):
    export: int
    year: int


years = Queue[Year]("export years", retry_limit=2)
endings = Queue[Export]("export endings")


# What a web server would call, each time in the transaction of a request


def start_export(db: Db) -> int:
    """The row and its jobs commit together."""
    with tracer.start_as_current_span("start export"):
        [[export]] = db.execute("INSERT INTO exports DEFAULT VALUES RETURNING id")
        flow = flow_open(db, endings.name, Export(export=export), on_failure="stop")
        found = db.execute("SELECT DISTINCT year FROM orders")
        years.push_batch(db, [Year(export=export, year=year) for [year] in found], flow=flow)
        db.execute("UPDATE exports SET flow = %s WHERE id = %s", [flow, export])
        return int(export)


def cancel_export(db: Db, export: int) -> bool:
    """Delete its jobs, also the running ones. Return False if it is too late."""
    [[flow]] = db.execute("SELECT flow FROM exports WHERE id = %s", [export])
    if not flow_cancel(db, flow):
        return False
    db.execute("UPDATE exports SET state = 'cancelled' WHERE id = %s", [export])
    db.execute("DELETE FROM pages WHERE export = %s", [export])
    return True


def show_export(db: Db, export: int) -> tuple[str, str]:
    """Return its state and its CSV."""
    [[state, text]] = db.execute("SELECT state, csv FROM exports WHERE id = %s", [export])
    return state, text


# The worker


def export_year(job: Job[Year]) -> None:
    """After a failure or a restart, the steps that are done only return their results."""
    last_id = 0
    for number in itertools.count(1):
        last_id = job.step(f"page {number}", partial(export_page, job, last_id))
        if last_id is None:
            break
        job.progress({"pages": number})


def export_page(job: Job[Year], after_id: int) -> int | None:
    """Store the next page, and return the id of its last order, or None at the end."""
    export, year = job.payload["export"], job.payload["year"]
    orders = job.db.execute(
        "SELECT id, year, customer, amount FROM orders "
        "WHERE year = %s AND id > %s ORDER BY id LIMIT %s",
        [year, after_id, PAGE],
    ).fetchall()
    if not orders:
        return None
    page = [export, year, after_id, as_csv(orders)]
    job.db.execute("INSERT INTO pages VALUES (%s, %s, %s, %s)", page)
    return int(orders[-1][0])


def as_csv(rows: list[Any]) -> str:
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows(rows)
    return text.getvalue()


def end_export(job: Job[Export]) -> None:
    """The follow-up. It comes when all years are done, or when one has died."""
    assert job.flow_id is not None
    export = job.payload["export"]
    if flow_status(job.db, job.flow_id).stopped_by is not None:
        job.db.execute("UPDATE exports SET state = 'failed' WHERE id = %s", [export])
    else:
        job.db.execute(
            """UPDATE exports SET state = 'ready', csv = (
                   SELECT coalesce(string_agg(csv, '' ORDER BY year, after_id), '')
                   FROM pages WHERE export = exports.id)
               WHERE id = %s""",
            [export],
        )
    job.db.execute("DELETE FROM pages WHERE export = %s", [export])


def alert(job: Job[Any], error: BaseException) -> None:
    """A real shop would tell its error tracker."""
    print(f"export {job.payload['export']} has failed: {error!r}", file=sys.stderr)


def make_runner() -> Runner:
    handlers = [endings.handler(end_export), years.handler(export_year, reset_attempts=True)]
    return Runner("", handlers, timeout="1 min", on_death=alert)


def worker() -> Runner:
    start_tracing()
    return make_runner()


# The set-up


def start_tracing() -> None:
    """The provider writes its last spans when the process exits."""
    exporter = ConsoleSpanExporter(
        out=open("traces.jsonl", "a"), formatter=lambda span: span.to_json(indent=None) + "\n"
    )
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(exporter))
    trace.set_tracer_provider(provider)
    telemetry.instrument()


def set_up(db: Db) -> None:
    db.execute("""
        CREATE TABLE IF NOT EXISTS orders AS
            SELECT id, 2024 + id / 251 AS year, 'customer ' || id % 7 AS customer, id AS amount
            FROM generate_series(1, 500) AS id;
        CREATE TABLE IF NOT EXISTS exports (
            id serial PRIMARY KEY, flow uuid,
            state text NOT NULL DEFAULT 'running', csv text NOT NULL DEFAULT '');
        CREATE TABLE IF NOT EXISTS pages (
            export int, year int, after_id int, csv text NOT NULL,
            PRIMARY KEY (export, year, after_id))""")


def main(arguments: list[str]) -> None:
    start_tracing()
    command = arguments[0] if arguments else ""
    with psycopg.connect() as db:
        if command == "setup":
            set_up(db)
        elif command == "export":
            print(start_export(db))
        elif command == "show" and len(arguments) == 2:
            print(*show_export(db, int(arguments[1])), sep="\n", end="")
        elif command == "cancel" and len(arguments) == 2:
            print("cancelled" if cancel_export(db, int(arguments[1])) else "too late")
        else:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
