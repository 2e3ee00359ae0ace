// One worker for workers.py, with default options, until SIGTERM: worker_node.mjs SYSTEM JOB HANDLERS
// In the place of a job, "install" and "fill COUNT [PRIORITIES]" prepare a peer. "latency COUNT" and "urgent COUNT" print milliseconds as a JSON array.
// "fair types COUNT" and "ordered types COUNT" are for job_types.py.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';

const [system, job, number, priorities] = process.argv.slice(2);
const INSERT = 'INSERT INTO done VALUES ($1)';
const pool = new pg.Pool().on('error', () => {}).on('connect', (client) => client.on('error', () => {}));
const redis = { connection: { path: process.env.REDIS_SOCKET } };

// These peers insert through a pool, in a transaction of its own, so their rows are not written exactly once.
const peerJobs = { nothing: () => {}, row: (payload) => pool.query(INSERT, [payload.tenant]), wait: () => sleep(20) };
const ourJobs = {
  ...peerJobs,
  row: ({ db, payload }) => db.query(INSERT, [payload.tenant]),
  loose: { atomic: false, handler: ({ db, payload }) => db.query(INSERT, [payload.tenant]) },
  rows: { batch: 100, handler: ({ db, jobs }) => db.query('INSERT INTO done SELECT unnest($1::int[])', [jobs.map(({ payload }) => payload.tenant)]) },
};

function manyTypes(count) {
  const numbers = Array.from({ length: count }, (_, n) => n).reverse();
  return Object.fromEntries(numbers.map((n) => [`q${n}`, { handler: ourJobs.nothing, concurrency: n % 10 === 5 ? 4 : undefined }]));
}

async function qlog(handler, concurrency) {
  const { Runner } = await import('qlog-pg');
  const [order, , types] = job.split(' ');
  const runner = new Runner({}, types ? manyTypes(Number(types)) : { q0: handler }, { concurrency, fair: order === 'fair' });
  runner.stopOnSignals();
  await runner.run();
}

async function graphile(handler, concurrency) {
  const { Logger, run, runMigrations } = await import('graphile-worker');
  const common = { pgPool: pool, logger: new Logger(() => () => {}) };
  const worker = system.endsWith('batching') ? { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 } : {};
  if (job === 'install') return runMigrations(common);
  return (await run({ ...common, concurrency, noHandleSignals: true, preset: { worker }, taskList: { q0: handler } })).promise;
}

async function bullmq(handler, concurrency) {
  const { Queue, Worker } = await import('bullmq');
  if (job !== 'fill') return new Worker('q0', ({ data }) => handler(data), { ...redis, concurrency, autorun: false }).run();
  const { rows } = await pool.query('SELECT doc::json FROM pool LIMIT 1000');
  const queue = new Queue('q0', redis);
  for (let n = 0; n < Number(number); n += rows.length) await queue.addBulk(rows.map(({ doc }) => ({ name: 'q0', data: doc, opts: { removeOnComplete: true } })));
}

async function startBoss() {
  const { PgBoss } = await import('pg-boss');
  return new PgBoss({ host: process.env.PGHOST, max: 12 }).on('error', () => {}).start();
}

// Its row commits with the job, as ours does. It fetches single jobs only twice a second, so it gets batches of two.
async function boss(handler, concurrency) {
  const queues = await startBoss();
  if (job === 'urgent') {
    return queues.work('q0', { batchSize: 2, localConcurrency: concurrency / 2, burstWhenBatchFull: true }, (jobs) => Promise.all(jobs.map(({ data }) => handler(data))));
  }
  if (job !== 'fill') {
    const insert = (jobs, db) => db.executeSql('INSERT INTO done SELECT unnest($1::int[])', [jobs.map(({ data }) => data.tenant)]);
    await queues.work('q0', { transactional: true, batchSize: 2, localConcurrency: 10, burstWhenBatchFull: true }, insert);
    return new Promise(() => {});
  }
  const { rows } = await pool.query('SELECT doc::json AS data, n % $1 AS priority FROM pool LIMIT 1000', [Number(priorities) || 1]);
  await queues.createQueue('q0');
  for (let n = 0; n < Number(number); n += rows.length) await queues.insert('q0', rows);
}

const serve = { qlog, graphile, bullmq, 'pg-boss': boss }[system.split(',')[0]];

async function latency() {
  const push = system === 'qlog' ? "SELECT queue_push('q0', '{}')" : "SELECT graphile_worker.add_job('q0')";
  const db = await pool.connect();
  const times = [];
  let started;

  serve(() => started(performance.now()), 24);
  await sleep(1000);
  for (let n = -50; n < Number(number); n++) { // The first 50 warm up.
    const handled = new Promise((resolve) => { started = resolve; });
    await db.query(`BEGIN; ${push}`);
    const began = performance.now();
    await db.query('COMMIT');
    const time = await handled - began;
    if (n >= 0) times.push(time);
    await sleep(8);
  }
  await new Promise((resolve) => process.stdout.write(JSON.stringify(times), resolve));
}

// The handlers are busy with a backlog. In graphile-worker, the smaller priority goes first.
async function urgent() {
  const producer = system === 'pg-boss' ? await startBoss() : await new pg.Client().connect();
  const sql = system === 'qlog' ? "SELECT queue_push('q0', $1, priority => 5)" : "SELECT graphile_worker.add_job('q0', $1, priority => -5)";
  const push = (payload) => (system === 'pg-boss' ? producer.send('q0', payload, { priority: 5 }) : producer.query(sql, [payload]));
  const times = [];
  let started;

  serve((given) => ((system === 'qlog' ? given.payload : given).urgent ? started(performance.now()) : sleep(20)), 24);
  await sleep(1000);
  for (let n = -2; n < Number(number); n++) { // The first two warm up.
    const handled = new Promise((resolve) => { started = resolve; });
    const began = performance.now();
    await push({ urgent: true });
    const time = await handled - began;
    if (n >= 0) times.push(time);
    await sleep(50 + 7 * n);
  }
  await new Promise((resolve) => process.stdout.write(JSON.stringify(times), resolve));
}

await ({ latency, urgent }[job]?.() ?? serve((system === 'qlog' ? ourJobs : peerJobs)[job], Number(number)));
process.exit();
