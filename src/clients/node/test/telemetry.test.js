// Traces and metrics, with OpenTelemetry's SDK and its instrumentation of pg.
'use strict';

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { SpanKind, SpanStatusCode, context, propagation, trace } = require('@opentelemetry/api');
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks');
const core = require('@opentelemetry/core');
const { PgInstrumentation } = require('@opentelemetry/instrumentation-pg');
const { MeterProvider, MetricReader } = require('@opentelemetry/sdk-metrics');
const { TracerProvider } = require('@opentelemetry/sdk-trace');

const spans = [];
const collector = { onStart() {}, onEnd: (span) => spans.push(span) };
const propagators = [new core.W3CTraceContextPropagator(), new core.W3CBaggagePropagator()];
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new core.CompositePropagator({ propagators }));
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [collector] }));
new PgInstrumentation().enable(); // This must happen before pg is loaded.

const { instrument, uninstrument } = require('../telemetry');
const { PACKAGE, qlog, db, sql, until, newQueue } = require('./support/database');
const { needJobs } = require('./support/pooler');
const { running, emptied, workOff, gate, runTests, write } = require('./support/running');

const { Runner, Snooze, Unavailable, assertPushed, flowOpen, push, pushBatch } = qlog;
let reader;

function newMeterProvider() {
  reader = new (class extends MetricReader {
    async onForceFlush() {}
    async onShutdown() {}
  })();
  return new MeterProvider({ readers: [reader] });
}
instrument({ meterProvider: newMeterProvider() });

const ignore = () => {};
const named = (name) => spans.filter((span) => span.name === name);
const idOf = (span) => span.spanContext().spanId;
const parentOf = (span) => spans.find((each) => idOf(each) === span.parentSpanContext?.spanId);
const pathOf = (span) => (span ? [...pathOf(parentOf(span)), span.name] : []);
const inRequest = (action) =>
  trace.getTracer('test').startActiveSpan('request', (span) => action().finally(() => span.end()));

/** Returns the sums of a metric for a queue, by the value of an attribute. */
async function measured(name, queue, by = 'error.type') {
  const { resourceMetrics } = await reader.collect();
  const metric = resourceMetrics.scopeMetrics[0].metrics.find((m) => m.descriptor.name === name);
  const points = (metric?.dataPoints ?? []).filter(
    ({ attributes }) => attributes['messaging.destination.name'] === queue,
  );
  const sums = {};
  for (const { attributes, value } of points) {
    const key = attributes[by] ?? 'ok';
    sums[key] = (sums[key] ?? 0) + (value.count ?? value);
  }
  return sums;
}

runTests(
  {
    async 'one trace leads from a request to the steps and the follow-up'(queue) {
      await needJobs();
      const last = await newQueue();
      const id = await inRequest(async () => {
        await db.query('BEGIN');
        const flow = await flowOpen(db, last, 1);
        const member = await push(db, queue, 1, { flow, partition: 'p', headers: { own: 1 } });
        await db.query('COMMIT');
        return member;
      });
      const handler = async (job) => {
        assert.equal(job.headers.own, 1);
        await job.step('first', async () => void (await write(job)));
        await job.sleep('nap', '1 h');
        await job.step('second', ignore);
      };
      await new Runner({}, { [queue]: handler, [last]: ignore }).drain({ skipWaits: true });

      const toJob = ['request', `send ${queue}`, `process ${queue}`];
      const steps = named(`step ${queue}`);
      assert.deepEqual(steps.map(pathOf), Array(2).fill([...toJob, `step ${queue}`]));
      assert.deepEqual(
        steps.map(({ attributes }) => attributes['qlog.step.name']),
        ['first', 'second'],
      );
      assert.deepEqual(named(`process ${last}`).map(pathOf), [['request', `process ${last}`]]);
      assert.deepEqual(await measured('messaging.client.consumed.messages', queue), { ok: 1 });
      const inStep = spans.filter((span) => parentOf(span) === steps[0]);
      assert.match(inStep.map(({ name }) => name).join(), /^pg.query:INSERT \w+$/);

      const [[send], [job]] = [named(`send ${queue}`), named(`process ${queue}`)];
      const attributes = (operation) => ({
        'messaging.system': 'qlog',
        'messaging.operation.type': operation,
        'messaging.operation.name': operation,
        'messaging.destination.name': queue,
        'messaging.destination.partition.id': 'p',
        'messaging.message.id': id,
      });
      assert.deepEqual([send.kind, send.attributes], [SpanKind.PRODUCER, attributes('send')]);
      assert.deepEqual(
        [job.kind, job.attributes, job.status.code],
        [
          SpanKind.CONSUMER,
          { ...attributes('process'), 'qlog.attempt': 1, 'qlog.job.outcome': 'done' },
          SpanStatusCode.UNSET,
        ],
      );
    },

    async 'the runner makes no span of its own statements'(queue) {
      await needJobs();
      await push(db, queue, 1);
      const before = spans.length;
      const worked = gate();
      const handlers = {
        [queue]: { create: true, handler: (job) => write(job).then(worked.open) },
      };
      const schedules = [{ name: queue, cron: '0 0 1 1 *', queue, catchUp: '0 s' }];
      // In this time it connects, pops, commits, waits in vain, and asks about the upkeep.
      await running(handlers, { schedules }, () =>
        worked.then(() => new Promise((end) => setTimeout(end, 1200))),
      );
      assert.match(
        spans
          .slice(before)
          .map(({ name }) => name)
          .join(),
        /^pg.query:INSERT \w+,process [\w-]+$/,
      );
    },

    async 'a failed COMMIT is the error of the span, and a snooze is none'(queue) {
      await sql('CREATE TABLE IF NOT EXISTS deferred (n int UNIQUE INITIALLY DEFERRED)');
      await push(db, queue, 1);
      let calls = 0;
      await workOff(queue, async (job) => {
        if (++calls === 1) throw new Snooze('1 ms');
        if (calls === 2) throw new Unavailable('100 ms');
        if (calls === 3) await job.db.query('INSERT INTO deferred VALUES (1), (1)');
      });
      assert.deepEqual(
        named(`process ${queue}`).map(({ status, attributes }) => [
          status.code,
          attributes['error.type'],
        ]),
        [
          [SpanStatusCode.UNSET, undefined],
          [SpanStatusCode.UNSET, undefined],
          [SpanStatusCode.ERROR, '23505'],
          [SpanStatusCode.UNSET, undefined],
        ],
      );
      assert.deepEqual(await measured('qlog.job.failures', queue), { 23505: 1 });
      assert.deepEqual(await measured('messaging.process.duration', queue), { ok: 3, 23505: 1 });
    },

    async 'a batch links to its pushes, and counts each message once'(queue) {
      await pushBatch(db, queue, [1, 2], { headers: [{ own: 1 }, null] });
      const handler = ({ jobs }) => assert.equal(jobs.length, 1);
      await workOff(queue, { batch: 9, handler });
      const [[send], [whole]] = [named(`send ${queue}`), named(`process ${queue}`)];
      assert.equal(whole.parentSpanContext, undefined);
      assert.deepEqual(
        whole.links.map((link) => link.context.spanId),
        [idOf(send)],
      );
      for (const span of [send, whole])
        assert.equal(span.attributes['messaging.batch.message_count'], 2);
      for (const name of [
        'messaging.client.sent.messages',
        'messaging.client.consumed.messages',
        'qlog.job.wait.duration',
      ]) {
        assert.deepEqual(await measured(name, queue), { ok: 2 });
      }
    },

    async 'busy slots'(queue) {
      await pushBatch(db, queue, [1, 2, 3]);
      const mayEnd = gate();
      const busy = async () => (await measured('qlog.runner.slots.busy', queue)).ok;
      await running({ [queue]: () => mayEnd }, { concurrency: 2 }, async () => {
        await until(async () => (await busy()) === 2);
        mayEnd.open();
        await emptied(queue);
      });
      assert.equal(await busy(), 0);
    },

    async 'odd headers and errors harm no job'(queue) {
      const own = { traceparent: 7, baggage: 1, large: 2n ** 60n };
      await push(db, queue, 1, { headers: own });
      await assertPushed(db, queue, { headers: own });
      const hostile = {
        get code() {
          throw new Error('no code');
        },
      };
      await workOff(queue, ({ attempt }) => attempt === 1 && Promise.reject(hostile));
      assert.deepEqual(await measured('messaging.process.duration', queue), { ok: 1, _OTHER: 1 });
      await assert.rejects(pushBatch(db, queue, [1, 2], { headers: [{}] }), { code: /^2/ });
      assert.equal(named(`send ${queue}`).at(-1).status.code, SpanStatusCode.ERROR);
      assert.deepEqual(await measured('messaging.client.sent.messages', queue), {
        ok: 1,
        22023: 2,
      });
    },

    async 'a job that wakes has waited only once'(queue) {
      await needJobs();
      await push(db, queue, 1);
      await workOff(queue, (job) => job.sleep('nap', '300 ms'));
      assert.deepEqual(await measured('messaging.process.duration', queue), { ok: 2 });
      assert.deepEqual(await measured('qlog.job.wait.duration', queue), { ok: 1 });
      assert.deepEqual(await measured('qlog.job.failures', queue), {});
    },

    async 'a span processor that throws harms no job'(queue) {
      for (const event of ['onStart', 'onEnd']) {
        const broken = { onStart() {}, onEnd() {}, [event]: () => assert.fail('broken') };
        instrument({ tracerProvider: new TracerProvider({ spanProcessors: [broken] }) });
        await push(db, queue, 1);
        assert.deepEqual(await workOff(queue, (job) => job.step('one', ignore)), []);
      }
      instrument({ meterProvider: newMeterProvider() });
    },

    async 'a propagator that throws harms no job'(queue) {
      const use = (propagator) => {
        propagation.disable();
        propagation.setGlobalPropagator(propagator);
      };
      try {
        for (const method of ['inject', 'extract']) {
          const broken = () => assert.fail('broken');
          use(Object.assign(new core.W3CTraceContextPropagator(), { [method]: broken }));
          await push(db, queue, 1);
          assert.deepEqual(await workOff(queue, ignore), []);
        }
      } finally {
        use(new core.CompositePropagator({ propagators }));
      }
      assert.equal(named(`process ${queue}`).length, 2);
    },

    async 'a batch links to each push once'(queue) {
      instrument();
      await pushBatch(db, queue, Array(200).fill(1));
      await push(db, queue, 2);
      await workOff(queue, { batch: 1000, handler: ignore });
      const links = named(`process ${queue}`).flatMap((span) => span.links);
      const linked = links.map((link) => link.context.spanId);
      assert.deepEqual(linked, named(`send ${queue}`).map(idOf));
    },

    async 'a wait, a retry and a death differ'(queue) {
      await needJobs();
      instrument({ meterProvider: newMeterProvider() });
      await qlog.ensureQueue(db, queue, { retryLimit: 1, retryDelay: '1 ms' });
      const id = await push(db, queue, 1);
      async function handler(job) {
        for (const number of [1, 2]) await job.step(`part ${number}`, ignore);
        await job.waitFor('go');
        throw new Error('no stock');
      }
      const onDeath = () => trace.getTracer('test').startSpan(`alert ${queue}`).end();
      await running({ [queue]: handler }, { onDeath }, async () => {
        await until(() => named(`process ${queue}`).length > 0);
        await inRequest(() => qlog.jobSend(db, queue, id, 'go'));
        await until(() => named(`alert ${queue}`).length > 0);
      });

      // The job looks again at once if the event overtakes its suspension.
      const runs = named(`process ${queue}`);
      const [retry, death] = runs.slice(-2);
      const outcomes = runs.map((span) => span.attributes['qlog.job.outcome']);
      assert.match(outcomes.join(), /^(waiting,)+retry,dead$/);
      const linked = retry.links.map((link) => link.context.spanId);
      assert.deepEqual(linked, [idOf(named('request').at(-1))]);
      assert.deepEqual(runs[0].links, []);
      assert.equal(parentOf(named(`alert ${queue}`)[0]), death);
      const steps = named(`step ${queue}`).map((span) => span.attributes['qlog.step.name']);
      assert.deepEqual(steps, ['part 1', 'part 2']);
      const failures = await measured('qlog.job.failures', queue, 'qlog.job.outcome');
      assert.deepEqual(failures, { retry: 1, dead: 1 });
    },

    async 'a failed push is counted'(queue) {
      instrument({ meterProvider: newMeterProvider() });
      await assert.rejects(pushBatch(db, queue, [1, 2], { partitions: ['only one'] }));
      const counts = await measured('messaging.client.sent.messages', queue);
      assert.deepEqual([counts.ok, Object.values(counts)], [undefined, [2]]);
      assert.throws(() => instrument({ conventions: '1.5' }), /unknown options: conventions/);
    },

    async 'the tries of a step are retries'(queue) {
      instrument();
      await push(db, queue, 1);
      const fail = () => assert.fail('no stock');
      await workOff(queue, (job) => job.step('fails', fail, { retries: 1, backoff: '1 ms' }));
      const outcomes = named(`process ${queue}`).map((span) => span.attributes['qlog.job.outcome']);
      assert.deepEqual(outcomes, ['retry', 'dead']);
    },

    async 'each push of a Producer has the trace of its own caller'(queue) {
      const producer = new qlog.Producer();
      const ids = await Promise.all([1, 2].map((n) => inRequest(() => producer.push(queue, n))));
      await producer.close();
      const sends = named(`send ${queue}`);
      assert.deepEqual(sends.map(pathOf), Array(2).fill(['request', `send ${queue}`]));
      for (const [index, span] of sends.entries()) {
        const carriesSpan = ({ traceparent }) => traceparent.includes(idOf(span));
        await assertPushed(db, queue, { messageId: ids[index], headers: carriesSpan });
        assert.ok(!spans.some((each) => parentOf(each) === span));
      }
    },

    async 'each run can begin a trace'(queue) {
      instrument({ traceEachRun: true });
      await push(db, queue, 1);
      await workOff(queue, async (job) => {
        if (job.payload < 3) await push(job.db, queue, job.payload + 1);
      });
      const runs = named(`process ${queue}`);
      assert.deepEqual(runs.map(parentOf), [undefined, undefined, undefined]);
      const linked = runs.flatMap((span) => span.links.map((link) => link.context.spanId));
      assert.deepEqual(linked.sort(), named(`send ${queue}`).map(idOf).sort());
    },

    async 'without the option, nothing is loaded or added'(queue) {
      const program = `require('${PACKAGE}'); /opentelemetry/.test(Object.keys(require.cache))`;
      assert.equal(String(execFileSync(process.execPath, ['-p', program])), 'false\n');
      uninstrument();
      await inRequest(() => push(db, queue, 1));
      await assertPushed(db, queue, { headers: null });
      await workOff(queue, ignore);
      assert.deepEqual([...named(`send ${queue}`), ...named(`process ${queue}`)], []);
    },
  },
  1,
);
