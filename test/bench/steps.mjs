// One run for steps.py, with default options and 24 handlers: steps.mjs JOB COUNT. It prints the steps or jobs a second.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Runner } from 'qlog-pg';

const [job, count] = process.argv.slice(2);
const concurrency = 24;
let done = 0;

const insert = async (db) => { await db.query('INSERT INTO done VALUES ($1)', [done]); };

async function inSteps(job, steps, work) {
  for (let n = 0; n < steps; n++, done++) await job.step(`s${n}`, () => work(job.db));
}

const handlers = {
  nothing: () => { done++; },
  row: async ({ db }) => { await insert(db); done++; },
  'empty steps': (job) => inSteps(job, 10, () => 1),
  'steps with a row': (job) => inSteps(job, 10, insert),
  backfill: (job) => inSteps(job, Number(count), insert),
  sleeper: (job) => job.sleep('nap', '1 day'),
};

async function dbos() {
  const { DBOS } = await import('@dbos-inc/dbos-sdk');
  const { PGHOST, PGPORT = 5432, PGUSER } = process.env;
  const workflow = DBOS.registerWorkflow(async () => {
    for (let n = 0; n < 10; n++, done++) await DBOS.runStep(async () => 1, { name: `s${n}` });
  }, { name: 'ten' });
  const systemDatabaseUrl = `postgres://${PGUSER}@localhost:${PGPORT}/dbos?host=${PGHOST}`;
  DBOS.setConfig({ name: 'bench', logLevel: 'error', runAdminServer: false, systemDatabaseUrl });
  await DBOS.launch();
  const loop = async () => { for (;;) await workflow(); };
  Array.from({ length: concurrency }, loop);
}

// Here the count is seconds. DBOS needs two of them to warm up.
async function steadyRate() {
  while (done === 0) await sleep(5);
  await sleep(2000);
  const [began, before] = [performance.now(), done];
  await sleep(1000 * Number(count));
  return 1000 * (done - before) / (performance.now() - began);
}

// Here it is the steps of each job that steps.py has pushed. The first job warms up.
async function backfillRate() {
  while (done < Number(count)) await sleep(1);
  const [began, before] = [performance.now(), done];
  while (done < 2 * Number(count)) await sleep(1);
  return 1000 * (done - before) / (performance.now() - began);
}

async function untilAsleep() {
  const pool = new pg.Pool();
  const asleep = "SELECT FROM qlog_stat_queues WHERE queue = 'q0' AND delayed = $1";
  while ((await pool.query(asleep, [count])).rowCount === 0) await sleep(200);
  return 0;
}

if (job === 'dbos') await dbos();
else new Runner({}, { q0: handlers[job] }, { concurrency: job === 'backfill' ? 1 : concurrency }).run();
const rate = await ({ backfill: backfillRate, sleeper: untilAsleep }[job] ?? steadyRate)();
process.stdout.write(String(rate), () => process.exit());
