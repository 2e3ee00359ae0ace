// One run for outcomes.py, with default options and 24 handlers: outcomes.mjs SYSTEM JOB COUNT. It prints the jobs a second.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Runner, flowOpen, pushBatch } from 'qlog-pg';

const [system, job, count] = process.argv.slice(2);
const concurrency = 24;
const pool = new pg.Pool().on('error', () => {}).on('connect', (client) => client.on('error', () => {}));
const { rows } = await pool.query('SELECT doc::json FROM pool LIMIT 1000');
const payloads = (size) => Array.from({ length: size }, (_, n) => rows[n % rows.length].doc);

let handled = 0;
let followed;
const followUp = () => new Promise((resolve) => { followed = resolve; });

async function handler({ db, payload }) {
  if (job === 'row') await db.query('INSERT INTO done VALUES ($1)', [payload.tenant]);
  return ++handled;
}

// A job counts once its ack has committed.
async function untilDone(total) {
  const left = system === 'graphile' ? 'SELECT FROM graphile_worker._private_jobs LIMIT 1' : 'SELECT FROM qlog_stat_queues WHERE depth > 0';
  while (handled < total || (await pool.query(left)).rowCount > 0) await sleep(5);
}

// Each system starts its worker, and returns a function that pushes so many jobs and waits for their end.
async function qlog() {
  new Runner({}, { q0: { handler, outcomes: system === 'expiring' ? '1 s' : system !== 'plain' }, after: () => followed() }, { concurrency }).run();
  const db = await pool.connect();
  return async (size) => {
    const ended = system === 'flow' ? followUp() : untilDone(handled + size);
    await db.query('BEGIN');
    await pushBatch(db, 'q0', payloads(size), { flow: system === 'flow' ? await flowOpen(db, 'after', {}) : undefined });
    await db.query('COMMIT');
    await ended;
  };
}

async function bullmq() {
  const { FlowProducer, Worker } = await import('bullmq');
  const redis = { connection: { path: process.env.REDIS_SOCKET } };
  const flows = new FlowProducer(redis);
  new Worker('q0', handler, { ...redis, concurrency, autorun: false }).run();
  new Worker('after', () => followed(), { ...redis, autorun: false }).run();
  return (size) => Promise.all([
    followUp(), flows.add({ name: 'after', queueName: 'after', children: payloads(size).map((data) => ({ name: 'q0', queueName: 'q0', data })) })]);
}

async function graphile() {
  const { Logger, run } = await import('graphile-worker');
  const worker = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };
  await run({ pgPool: pool, logger: new Logger(() => () => {}), concurrency, preset: { worker }, taskList: { q0: handler } });
}

const work = await ({ bullmq, graphile }[system] ?? qlog)();
const size = Number(count);

// A fifth warms up. With the job "backlog", outcomes.py has pushed the jobs.
if (job === 'backlog') while (handled < size / 5) await sleep(5);
else await work(size / 5);
const [began, before] = [performance.now(), handled];
await (job === 'backlog' ? untilDone(size) : work(size));
process.stdout.write(String(1000 * (handled - before) / (performance.now() - began)), () => process.exit());
