"""Traces and metrics, with OpenTelemetry's SDK."""

import asyncio
import contextlib
import json
import subprocess
import sys
from unittest import mock

import flavors
import psycopg
import pytest
from qlog_pg import (
    AsyncProducer,
    Handler,
    Producer,
    Reject,
    Snooze,
    Unavailable,
    flow_open,
    job_send,
    push,
    push_async,
    push_batch,
    push_batch_async,
)
from support import _db, install_jobs, sql, until

pytest.importorskip("opentelemetry.sdk")

from opentelemetry import baggage, context, trace  # noqa: E402
from opentelemetry.sdk.metrics import MeterProvider, export  # noqa: E402
from opentelemetry.sdk.trace import TracerProvider  # noqa: E402
from opentelemetry.sdk.trace.export import SimpleSpanProcessor  # noqa: E402
from opentelemetry.sdk.trace.export import in_memory_span_exporter  # noqa: E402
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator  # noqa: E402
from qlog_pg import telemetry  # noqa: E402

install_jobs()


@contextlib.contextmanager
def spans_of_statements(provider):
    """Use psycopg's instrumentation. Where it is not installed, give each execute() a span."""
    try:
        from opentelemetry.instrumentation.psycopg import PsycopgInstrumentor
    except ImportError:
        pass
    else:
        # uninstrument() leaves connect() bound to psycopg's own classes, which breaks subclasses.
        connects = {
            kind: vars(kind)["connect"] for kind in (psycopg.Connection, psycopg.AsyncConnection)
        }
        PsycopgInstrumentor().instrument(tracer_provider=provider)
        try:
            yield
        finally:
            PsycopgInstrumentor().uninstrument()
            for kind, connect in connects.items():
                kind.connect = connect
        return

    tracer = provider.get_tracer("driver")
    execute, execute_async = psycopg.Cursor.execute, psycopg.AsyncCursor.execute

    def traced(cursor, query, *arguments, **options):
        if cursor.connection is _db:  # It is older than the instrumentation.
            return execute(cursor, query, *arguments, **options)
        with tracer.start_as_current_span(str(query).split()[0]):
            return execute(cursor, query, *arguments, **options)

    async def traced_async(cursor, query, *arguments, **options):
        with tracer.start_as_current_span(str(query).split()[0]):
            return await execute_async(cursor, query, *arguments, **options)

    with mock.patch.object(psycopg.Cursor, "execute", traced):
        with mock.patch.object(psycopg.AsyncCursor, "execute", traced_async):
            yield


class Watched(flavors.RunnerTest):
    def setUp(self):
        super().setUp()
        self.exporter = in_memory_span_exporter.InMemorySpanExporter()
        self.provider = TracerProvider()
        self.provider.add_span_processor(SimpleSpanProcessor(self.exporter))
        self.request = self.provider.get_tracer("test").start_as_current_span
        self.reader = export.InMemoryMetricReader()
        telemetry.instrument(self.provider, MeterProvider(metric_readers=[self.reader]))
        self.addCleanup(telemetry.uninstrument)

    def spans(self, prefix=""):
        return [each for each in self.exporter.get_finished_spans() if each.name.startswith(prefix)]

    def paths(self):
        """Return the names from the root to each span, without the queue's."""
        by_id = {span.context.span_id: span for span in self.spans()}

        def path(span):
            name = span.name.replace(f" {self.queue}", "")
            return name if span.parent is None else f"{path(by_id[span.parent.span_id])} > {name}"

        return sorted(map(path, by_id.values()))

    def points(self, name, by="error.type"):
        """Return this queue's points of a metric, by the value of an attribute."""
        [scope] = self.reader.get_metrics_data().resource_metrics[0].scope_metrics
        return {
            point.attributes.get(by): point
            for metric in scope.metrics
            if metric.name == name
            for point in metric.data.data_points
            if point.attributes["messaging.destination.name"] == self.queue
        }


class Each:
    def test_one_trace_leads_from_the_request_to_the_follow_up(self):
        async def handle(job):
            if job.payload == "member":
                await self.do(job.step("42", self.adapt(lambda: write(job))))
                await self.do(job.sleep("nap", "50 ms"))
                await self.do(job.step("null", int))
            else:
                await write(job)

        async def write(job):
            await self.execute(job, flavors.INSERT, 1)

        with self.request("request"), _db.transaction():
            flow = flow_open(_db, self.queue, "follow-up", headers={"mine": 1})
            member = push(_db, self.queue, "member", flow=flow, partition=7)
        with spans_of_statements(self.provider), self.request("run"):
            with self.running(self.runner(handle)):
                until(lambda: self.done() == [1, 1])
        assert self.paths() == [
            "request",
            "request > process",
            "request > process > INSERT",
            "request > send",
            "request > send > process",
            "request > send > process",
            "request > send > process > step",
            "request > send > process > step",
            "request > send > process > step > INSERT",
            "run",
        ]
        assert [span.attributes["qlog.step.name"] for span in self.spans("step")] == ["42", "null"]
        assert all(span.status.is_ok for span in self.spans())
        send, process = self.spans("send")[0], self.spans("process")[0]
        assert (send.kind, process.kind) == (trace.SpanKind.PRODUCER, trace.SpanKind.CONSUMER)
        common = {
            "messaging.system": "qlog",
            "messaging.destination.name": self.queue,
            "messaging.destination.partition.id": "7",
            "messaging.message.id": str(member),
        }
        of_job = {"qlog.attempt": 1, "qlog.job.outcome": "waiting"}
        for span, operation, more in (send, "send", {}), (process, "process", of_job):
            names = {f"messaging.operation.{key}": operation for key in ("type", "name")}
            assert dict(span.attributes) == {**common, **names, **more}
        assert self.points("qlog.job.wait.duration")[None].count == 2  # not after the sleep

    def test_an_idle_runner_makes_no_spans(self):
        async def handle(job):
            pass

        with spans_of_statements(self.provider), self.running(self.runner(handle)):
            until(lambda: self.stat("waiting") == (1,))
            sql("SELECT pg_sleep(1.2)")  # It asks about the upkeep each second.
        assert self.paths() == []

    def test_failures_are_errors_and_a_snooze_is_none(self):
        snoozed = []

        async def handle(job):
            if job.payload == "commit":
                await self.execute(job, "CREATE TEMP TABLE t (n int UNIQUE INITIALLY DEFERRED)")
                await self.execute(job, "INSERT INTO t VALUES (1), (1)")
            if job.payload == "step":
                await self.do(job.step("fails", lambda: 1 / 0))
            if job.payload == "hang":
                await self.block()
            if job.payload == "reject":
                raise Reject("no")
            if job.payload == "snooze" and not snoozed:
                snoozed.append(job)
                raise Snooze("1 ms")

        self.new_queue(retry_limit=0)
        push_batch(_db, self.queue, ["commit", "step", "hang", "reject", "snooze"])
        self.work_off(self.runner(handle, timeout="1 s"))
        kinds = "psycopg.errors.UniqueViolation ZeroDivisionError TimeoutError qlog_pg.Reject"
        failed = [span for span in self.spans("process") if not span.status.is_ok]
        assert sorted(span.attributes["error.type"] for span in failed) == sorted(kinds.split())
        assert self.spans("step")[0].attributes["error.type"] == "ZeroDivisionError"

        once = dict.fromkeys(kinds.split(), 1)
        durations = self.points("messaging.process.duration")
        assert {kind: point.count for kind, point in durations.items() if kind} == once
        by_outcome = self.points("messaging.process.duration", by="qlog.job.outcome")
        assert (by_outcome["released"].count, by_outcome["done"].count) == (1, 1)
        assert durations["TimeoutError"].sum >= 1
        assert {kind: each.value for kind, each in self.points("qlog.job.failures").items()} == once
        assert self.points("messaging.client.sent.messages")[None].value == 5
        assert self.points("messaging.client.consumed.messages")[None].value == 6
        assert self.points("qlog.runner.slots.busy")[None].value == 0

    def test_a_refusal_is_no_failure(self):
        errors = [Unavailable("100 ms")]

        async def handle(job):
            if errors:
                raise errors.pop()

        push_batch(_db, self.queue, [1])
        self.work_off(self.runner(handle))
        ended = [(span.status.is_ok, span.attributes) for span in self.spans("process")]
        assert [is_ok and "error.type" not in attributes for is_ok, attributes in ended] == [
            True
        ] * 2
        assert not self.points("qlog.job.failures")

    def test_busy_slots_and_the_wait(self):
        started = []

        async def handle(job):
            started.append(job)
            await self.block()

        push_batch(_db, self.queue, [1, 2, 3])
        sql("SELECT pg_sleep(0.2)")
        with self.running(self.runner(handle, concurrency=2)) as end:
            until(lambda: len(started) == 2)
            assert self.points("qlog.runner.slots.busy")[None].value == 2
            self.go.set()
            self.until_empty(end)
        wait = self.points("qlog.job.wait.duration")[None]
        assert wait.count == 3 and wait.min > 0.19

    def test_a_batch_links_to_its_pushes(self):
        async def handle(batch):
            pass

        sql("SELECT qlog.queue_subscribe(%s, 'audit')", self.queue)
        push_batch(_db, self.queue, [1, 2])
        push(_db, self.queue, 3)
        handlers = {self.queue: Handler(self.adapt(handle), batch=10)}
        with self.running(self.kind("", handlers, group="audit")):
            until(lambda: self.spans("process"))
        [process] = self.spans("process")
        assert process.parent is None
        assert [link.context.span_id for link in process.links] == [
            span.context.span_id for span in self.spans("send")
        ]
        assert process.attributes["messaging.batch.message_count"] == 3
        assert process.attributes["messaging.consumer.group.name"] == "audit"

    def test_a_failed_batch_counts_each_message_once(self):
        async def handle(batch):
            assert len(batch.jobs) == 1

        push_batch(_db, self.queue, range(4))
        self.work_off(self.runner(handle, batch=10))
        assert len(self.spans("process")) == 7
        assert self.points("messaging.client.consumed.messages")[None].value == 4
        assert self.points("qlog.job.wait.duration")[None].count == 4

    def test_bad_headers_and_a_failing_processor_harm_no_job(self):
        async def handle(job):
            await self.execute(job, flavors.INSERT, 1)

        bad = [[1], "x", {"traceparent": 1}, {"traceparent": "x", "tracestate": None}]
        push_batch(_db, self.queue, range(4), headers=bad)
        self.work_off(self.runner(handle))
        assert (self.paths(), self.logged()) == (["process"] * 4 + ["send"], "")

        async def with_step(job):
            await self.do(job.step("one", int))

        # A processor fails for the push, the job and its step.
        for kind, method, failures in (
            (SimpleSpanProcessor, "on_start", 3),
            (SimpleSpanProcessor, "on_end", 3),
            (TraceContextTextMapPropagator, "inject", 1),
            (TraceContextTextMapPropagator, "extract", 1),
        ):
            self.log.flush()
            with mock.patch.object(kind, method, side_effect=OSError):
                push(_db, self.queue, 1)
                self.work_off(self.runner(with_step))
            assert self.logged().split("\n") == ["telemetry has failed"] * failures
            assert trace.get_current_span() is trace.INVALID_SPAN
        assert self.stat("acked, nacked") == (8, 0)
        assert self.points("messaging.client.consumed.messages")[None].value == 8


class Conventions:
    """The outcomes of jobs, the names of steps, the links, and the option trace_each_run."""

    def instrument(self, **options):
        self.reader = export.InMemoryMetricReader()
        telemetry.instrument(self.provider, MeterProvider(metric_readers=[self.reader]), **options)

    def outcomes(self):
        return [span.attributes["qlog.job.outcome"] for span in self.spans("process")]

    def test_a_wait_a_retry_and_a_death_differ(self):
        async def handle(job):
            for number in 1, 2:
                await self.do(job.step(f"part {number}", lambda: None))
            await self.do(job.wait_for("go"))
            raise ValueError("no stock")

        async def on_death(job, error):
            with self.request("alert"):
                pass

        self.instrument()
        self.new_queue(retry_limit=1, retry_delay="1 ms")
        job_id = push(_db, self.queue, 1)
        with self.running(self.runner(handle, on_death=self.adapt(on_death))):
            until(lambda: self.spans("process"))
            with self.request("approval") as approval:
                job_send(_db, self.queue, job_id, "go")
            until(lambda: self.spans("alert"))

        # The job looks again at once if the event overtakes its suspension.
        *waits, retry, death = self.spans("process")
        assert self.outcomes() == ["waiting"] * len(waits) + ["retry", "dead"]
        assert [link.context.span_id for link in retry.links] == [approval.context.span_id]
        assert not waits[0].links
        assert self.spans("alert")[0].parent.span_id == death.context.span_id
        steps = [(span.name, span.attributes["qlog.step.name"]) for span in self.spans("step")]
        assert steps == [(f"step {self.queue}", "part 1"), (f"step {self.queue}", "part 2")]
        durations = self.points("messaging.process.duration", by="qlog.job.outcome")
        assert (durations["retry"].count, durations["dead"].count) == (1, 1)

    def test_the_tries_of_a_step_are_retries(self):
        async def handle(job):
            await self.do(job.step("fails", lambda: 1 / 0, retries=1, backoff="1 ms"))

        self.instrument()
        self.push(1)
        self.work_off(self.runner(handle))
        assert self.outcomes() == ["retry", "dead"]

    def test_each_run_can_begin_a_trace(self):
        async def handle(job):
            if job.payload < 3:
                push(_db, self.queue, job.payload + 1)

        self.instrument(trace_each_run=True)
        push(_db, self.queue, 1)
        with self.running(self.runner(handle, concurrency=1)):
            until(lambda: len(self.spans("process")) == 3)
        runs, pushes = self.spans("process"), self.spans("send")
        assert self.outcomes() == ["done"] * 3
        assert [span.parent for span in runs] == [None] * 3
        linked = {link.context.span_id for span in runs for link in span.links}
        assert linked == {span.context.span_id for span in pushes}

    def test_a_failed_push_is_counted(self):
        self.instrument()
        with pytest.raises(psycopg.Error):
            push_batch(_db, self.queue, [1, 2], headers=[{}])
        [(kind, point)] = self.points("messaging.client.sent.messages").items()
        assert kind.startswith("psycopg.errors.") and point.value == 2
        with pytest.raises(TypeError, match="conventions"):
            self.instrument(conventions="1.5")


class TestThreads(Each, Conventions, flavors.Threads, Watched):
    pass


class TestTasks(Each, Conventions, flavors.Tasks, Watched):
    pass


class TestPushes(Watched):
    def headers(self):
        statement = "SELECT headers::text FROM qlog.queue_pop(%s, batch => 99)"
        return [text for (text,) in sql(statement, self.queue)]

    def test_the_headers_of_the_application_are_kept(self):
        given = [None, "{}", '{"n": 1.10} ', "[1]", '{"traceparent": "mine"}']
        push_batch(_db, self.queue, ["1"] * 5, headers=given, dumps=str)
        span = self.spans()[0].context
        parent = (
            f'"traceparent": "00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"'
        )
        assert self.headers() == [*[f"{{{parent}}}"] * 2, f'{{"n": 1.10, {parent}}}', *given[3:]]

    def test_a_baggage_of_the_application_does_not_cut_the_trace(self):
        self.addCleanup(context.detach, context.attach(baggage.set_baggage("user", "7")))
        push_batch(_db, self.queue, [1, 2], headers=[{"baggage": "mine"}, {"n": 1}])
        assert list(map(json.loads, self.headers())) == [
            {"baggage": "mine", "traceparent": mock.ANY},
            {"n": 1, "baggage": "user=7", "traceparent": mock.ANY},
        ]

    def test_each_push_of_a_producer_has_the_trace_of_its_own_caller(self):
        async def request(producer, n):
            with self.request("request"):
                await producer.push(self.queue, n)

        async def main():
            async with AsyncProducer() as producer:
                await asyncio.gather(request(producer, 1), request(producer, 2))

        asyncio.run(main())
        with Producer() as producer, self.request("request"):
            producer.push(self.queue, 3)
        assert self.paths() == ["request"] * 3 + ["request > send"] * 3
        parents = [json.loads(text)["traceparent"].split("-")[2] for text in self.headers()]
        assert parents == [f"{span.context.span_id:016x}" for span in self.spans("send")]

    def test_asynchronous_and_binary_pushes(self):
        async def main():
            async with await psycopg.AsyncConnection.connect() as db:
                with self.request("request"):
                    await push_async(db, self.queue, b"1")
                    await push_batch_async(db, self.queue, [b"1", b"2"])

        asyncio.run(main())
        assert self.paths() == ["request", "request > send", "request > send"]
        assert [list(json.loads(text)) for text in self.headers()] == [["traceparent"]] * 3

    def test_a_failed_push(self):
        with pytest.raises(psycopg.Error):
            push_batch(_db, self.queue, [1, 2], headers=[{}])
        assert self.spans()[0].attributes["error.type"].startswith("psycopg.errors.")

    def test_it_is_off_unless_asked_for(self):
        telemetry.uninstrument()
        with self.request("request"):
            push(_db, self.queue, 1)
        assert (self.paths(), self.headers()) == (["request"], [None])
        program = "import sys; from qlog_pg import *; sys.exit('opentelemetry' in sys.modules)"
        subprocess.run([sys.executable, "-c", program], check=True)
