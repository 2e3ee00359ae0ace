// The Node.js runner of the soak test: node --expose-gc worker.mjs FILE. It keeps the size of its live heap in FILE.
import { renameSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Reject, Runner, Snooze } from 'qlog-pg';

// Returns the job's id, which has gone through the records of its steps and events.
async function runSteps(job) {
  const step = (name, id) => job.step(name, async () => (await job.db.query('SELECT step($1, $2)', [id, name])).rows[0].step);
  const id = await step('first', job.payload.id);
  if (job.payload.kind === 'waits') return step('second', await job.waitFor('go'));
  if (job.attempt === 1) throw new Error('planned');
  await job.sleep('nap', '200 ms');
  await job.waitFor('nothing', { timeout: '100 ms' });
  return step('second', id);
}

async function handler(job) {
  const { kind, until } = job.payload;
  const id = kind === 'steps' || kind === 'waits' ? await runSteps(job) : job.payload.id;
  if (kind === 'slow') {
    job.progress('half');
    await sleep(700, null, { signal: job.signal });
  }
  if (kind === 'snooze' && Date.now() / 1000 < until) throw new Snooze('200 ms');
  if (kind !== 'plain') await job.db.query("SELECT work($1, 'node')", [id]);
  if (kind === 'reject') throw new Reject('planned');
  if (kind === 'fail' && job.attempt === 1) throw new Error('planned');
  return id;
}

function reportHeap(path) {
  globalThis.gc();
  const { heapUsed, external } = process.memoryUsage();
  writeFileSync(`${path}.new`, String(heapUsed + external));
  renameSync(`${path}.new`, path);
}

const withOutcomes = { handler, outcomes: '4 s', timeout: '10 min' };
const handlers = {
  after: ({ db, flow_id }) => db.query('SELECT follow($1)', [flow_id]),
  ticks: ({ db, payload, headers }) => db.query('INSERT INTO ticked VALUES ($1, $2)', [payload, headers.tick]),
  batch: { batch: 5, handler: ({ db, jobs }) => db.query("SELECT work(id, 'node') FROM unnest($1::int[]) id", [jobs.map((job) => job.payload.id)]) },
  node: withOutcomes,
  shared: withOutcomes,
};
const schedules = ['node', 'both'].map((name) => ({ name, cron: '* * * * * *', queue: 'ticks', payload: name }));
reportHeap(process.argv[2]);
setInterval(reportHeap, 5000, process.argv[2]).unref();
const runner = new Runner({ application_name: 'node' }, handlers, { concurrency: 4, schedules });
runner.stopOnSignals();
await runner.run();
