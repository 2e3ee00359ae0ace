// A runner whose jobs do what their payloads say: see README.md.
'use strict';

const { AsyncLocalStorage } = require('node:async_hooks');
const { once } = require('node:events');
const { existsSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('pg');

const { Reject, Retry, Runner, Snooze, Unavailable } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);
const variable = new AsyncLocalStorage();
const running = {};
const runs = {};

const report = (event, fields) => console.log(JSON.stringify({ event, ...fields }));
const reportDeath = (job, error) => report('death', { n: job.payload.n, text: error.message });
const camelCase = (options) =>
  Object.fromEntries(
    Object.entries(options).map(([name, value]) => [
      name.replace(/_(.)/g, (_, next) => next.toUpperCase()),
      value,
    ]),
  );

const steps = {
  insert: (job) => job.db.query('INSERT INTO done VALUES ($1)', [job.payload.n]),
  sql: (job, text) => job.db.query(text),
  try: (job, text) => job.db.query(text).catch(() => {}),
  sleep: (_, seconds) => sleep(1000 * seconds),
  block: (_, seconds) =>
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000 * seconds),
  async gate(_, path) {
    while (!existsSync(path)) await sleep(20);
  },
  fail(_, code) {
    throw Object.assign(new Error('it failed'), { code });
  },
  reject() {
    throw new Reject('it is rejected');
  },
  async retry(job, delay, [step, ...values] = []) {
    try {
      await steps[step]?.(job, ...values);
    } catch (cause) {
      throw new Retry(delay, { cause });
    }
    if (!step) throw new Retry(delay);
  },
  prepared: (job, text, value) => job.db.query({ name: 'prepared', text, values: [value] }),
  async saved(job, [step, ...values]) {
    await job.db.query('BEGIN');
    await steps[step](job, ...values).catch((error) =>
      job.db.query('ROLLBACK').then(() => Promise.reject(error)),
    );
    await job.db.query('COMMIT');
  },
  ignored: (job, [step, ...values]) => steps[step](job, ...values).catch(() => {}),
  pause(_, path) {
    if (!existsSync(path)) throw new Snooze('infinity');
  },
  service({ payload: { n } }, path, { retry_after: retryAfter, ...options }) {
    if (existsSync(path)) return;
    report('refused', { n });
    throw new Unavailable(retryAfter, camelCase(options));
  },
  tried: (job, name, [step, ...values]) =>
    job.step(name, async () => void (await steps[step](job, ...values)), { retries: 1 }),
  kill: () => process.kill(process.pid, 'SIGKILL'),
  async cancelled({ signal, payload: { n } }) {
    if (!signal.aborted) await once(signal, 'abort');
    report('cancelled', { n });
  },
  async ack({ lease_id: lease, message_id: id }) {
    const other = new Client();
    await other.connect();
    await other.query('SELECT queue_ack($1, $2)', [lease, [id]]).finally(() => other.end());
  },
  async connect({ payload: { n } }, server) {
    const other = new Client(server).on('error', () => {});
    await other.connect();
    await other.query(`INSERT INTO done VALUES (${n})`).finally(() => other.end());
  },
  async linger({ signal, payload: { n } }, seconds) {
    await sleep(1000 * seconds);
    report(signal.aborted ? 'cancelled' : 'lingered', { n });
  },
  context({ payload: { n } }) {
    report('context', { n, value: variable.getStore() ?? null });
    variable.enterWith(n);
  },
  step: (job, text) => job.step('step', () => job.db.query(text).then(() => {}), { retries: 0 }),
  first(job, count, [step, ...values]) {
    runs[job.payload.n] = (runs[job.payload.n] ?? 0) + 1;
    return runs[job.payload.n] <= count && steps[step](job, ...values);
  },
  before: (job, attempt, [step, ...values]) => job.attempt < attempt && steps[step](job, ...values),
};

async function handler(work) {
  const { queue, jobs = [work] } = work;
  running[queue] = (running[queue] ?? 0) + 1;
  try {
    report('call', {
      queue,
      n: jobs[0].payload.n,
      attempt: jobs[0].attempt,
      last: jobs[0].is_last_attempt,
      size: jobs.length,
      running: running[queue],
    });
    for (const job of jobs)
      for (const [step, ...values] of job.payload.steps) await steps[step](job, ...values);
  } finally {
    running[queue]--;
  }
}

const { options, queues, drain, drain_timeout: timeout } = JSON.parse(process.argv[2]);
const runner = new Runner(
  {},
  new Map(Object.entries(queues).map(([queue, own]) => [queue, { handler, ...camelCase(own) }])),
  {
    ...camelCase(options),
    onDeath: options.on_death && reportDeath,
    log: (text, error, level = 'warning') =>
      report('log', { level, text: `${text} ${error?.message}` }),
  },
);
let health;
setInterval(() => {
  const value = runner.isHealthy('3 s');
  if (value !== health) report('health', { value: (health = value) });
}, 100);
runner.stopOnSignals();
(drain ? runner.drain({ skipWaits: drain !== 'due', timeout }) : runner.run()).then(
  () => process.exit(),
  (error) => {
    report('raised', { text: String(error) });
    throw error;
  },
);
