"""Traces of tasks, and the hook for their deaths."""

import importlib.util
import unittest

from django.tasks import task

from .models import Note
from .support import WorkerTestCase, drain
from .test_steps import in_steps, in_steps_async


@task
def doomed():
    raise KeyError("no")


def note_death(job, error):
    Note.objects.create(text=f"death of {job.message_id}: {job.payload['task']} {error!r}")


class Watching(WorkerTestCase):
    def test_the_hook_for_deaths_may_be_a_path_and_use_the_orm(self):
        result = doomed.enqueue()
        drain(result, retry_limit=1, on_death="shop.test_watching.note_death")
        notes = Note.objects.filter(text__startswith="death").values_list("text", flat=True)
        self.assertEqual(list(notes), [f"death of {result.id}: shop.test_watching.doomed KeyError('no')"])

    @unittest.skipUnless(importlib.util.find_spec("opentelemetry"), "needs OpenTelemetry's SDK")
    def test_one_trace_leads_from_the_request_to_the_steps(self):
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
        from qlog_pg import telemetry

        def path(span):
            return span.name if span.parent is None else f"{path(by_id[span.parent.span_id])} > {span.name}"

        exporter, provider = InMemorySpanExporter(), TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        telemetry.instrument(provider)
        self.addCleanup(telemetry.uninstrument)
        for enqueue in lambda: in_steps.enqueue("traced"), in_steps_async.enqueue:
            exporter.clear()
            with provider.get_tracer("test").start_as_current_span("request"):
                result = enqueue()
            drain(result)
            by_id = {span.context.span_id: span for span in exporter.get_finished_spans()}
            process = "request > send default > process default"
            self.assertEqual(
                set(map(path, by_id.values())), {"request", "request > send default", process, f"{process} > step default"}
            )
