"""The tests of the shop. They need a database as it does, on which no worker is running."""

from __future__ import annotations

import contextlib
import io
import unittest
from typing import Any
from unittest import mock

import psycopg
import shop
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from qlog_pg import dead_letters, job_cancel, queue_counts, telemetry

spans = InMemorySpanExporter()
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))
trace.set_tracer_provider(provider)
telemetry.instrument()


class Exports(unittest.TestCase):
    def setUp(self) -> None:
        self.db = psycopg.connect(autocommit=True)
        self.addCleanup(self.db.close)
        shop.set_up(self.db)
        shop.make_runner().drain()  # This creates the queues.
        spans.clear()
        with self.db.transaction():
            self.export = shop.start_export(self.db)

    def result(self) -> tuple[str, list[int]]:
        """Work all jobs off, and return the export's state and the ids of its orders."""
        shop.make_runner().drain()
        state, text = shop.show_export(self.db, self.export)
        return state, [int(line.split(",")[0]) for line in text.splitlines()]

    def test_an_export_has_all_orders_and_is_one_trace(self) -> None:
        self.assertEqual(self.result(), ("ready", list(range(1, 501))))
        finished = spans.get_finished_spans()
        self.assertEqual(len({span.context.trace_id for span in finished}), 1)
        self.assertLessEqual(
            {"start export", "process export years", "step export years", "process export endings"},
            {span.name for span in finished},
        )

    def test_a_retry_goes_on_where_the_job_has_failed(self) -> None:
        as_csv, first_ids = shop.as_csv, []

        def fail_once(rows: list[Any]) -> str:
            first_ids.append(rows[0][0])
            if rows[0][0] == 101 and first_ids.count(101) == 1:
                raise OSError("the disk is full")
            return as_csv(rows)

        with mock.patch("shop.as_csv", fail_once), self.assertLogs("qlog"):
            self.assertEqual(self.result(), ("ready", list(range(1, 501))))
        self.assertEqual(sorted(first_ids), [1, 101, 101, 201, 251, 351, 451])

    def test_a_dead_job_fails_the_export(self) -> None:
        with mock.patch("shop.as_csv", side_effect=OSError), self.assertLogs("qlog"):
            with contextlib.redirect_stderr(io.StringIO()) as alerts:
                self.assertEqual(self.result(), ("failed", []))
        self.assertIn(f"export {self.export} has failed: OSError()", alerts.getvalue())
        for letter in dead_letters(self.db, shop.years.name):
            self.assertEqual(letter.attempts, 3)
            job_cancel(self.db, shop.years.name, str(letter.message_id))

    def test_a_cancel(self) -> None:
        with self.db.transaction():
            self.assertTrue(shop.cancel_export(self.db, self.export))
        self.assertEqual(queue_counts(self.db, shop.years.name).ready, 0)
        self.assertEqual(self.result(), ("cancelled", []))
        self.assertFalse(shop.cancel_export(self.db, self.export))
