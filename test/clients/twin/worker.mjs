// A worker for full/clients/329_worker_twin.pl: worker.mjs QUEUE JOURNAL HOST:PORT...
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Reject, Runner, Snooze } from 'qlog-pg';

const [queue, journal, ...servers] = process.argv.slice(2);
const snoozed = new Set();

// Each returns a function that inserts a row through the job's db.
const orms = {
  async knex() {
    const knex = (await import('knex')).default({ client: 'pg' });
    return async (db, id) => knex.transaction((trx) => trx('done').insert({ id }), { connection: await db.connect() });
  },
  async drizzle() {
    const [{ drizzle }, { sql }] = await Promise.all([import('drizzle-orm/node-postgres'), import('drizzle-orm')]);
    return (db, id) => drizzle(db).transaction((tx) => tx.execute(sql`INSERT INTO done (id) VALUES (${id})`));
  },
  async kysely() {
    const { Kysely, PostgresDialect } = await import('kysely');
    return (db, id) => new Kysely({ dialect: new PostgresDialect({ pool: db }) }).insertInto('done').values({ id }).execute();
  },
};
const insert = (await orms[process.env.QLOG_ORM]?.()) ?? ((db, id) => db.query('INSERT INTO done (id) VALUES ($1)', [id]));

async function work(job, owner) {
  const { id, kind, pause } = job.payload;

  if (kind === 'commit' && job.attempt === 1) await owner.db.query(`INSERT INTO done (id) VALUES (${id}); COMMIT`);
  if (kind !== 'plain') await insert(owner.db, id);
  if (pause > 0) await sleep(pause);
  if (kind === 'kill') process.kill(process.pid, 'SIGKILL');
  if (kind === 'fail' && job.attempt === 1) throw new Error('planned');
  if (kind === 'reject') throw new Reject('planned');
  if (kind === 'snooze' && !snoozed.has(id) && snoozed.add(id)) throw new Snooze('10 ms');
  appendFileSync(journal, `${id}\n`);
}

const single = (job) => work(job, job);

async function together(batch) {
  for (const job of batch.jobs) await work(job, batch);
}

const configs = servers.map((server) => server.split(':')).map(([host, port]) => ({ host, port: Number(port) }));
const handlers = { [queue]: single, [`${queue}_fragile`]: single, [`${queue}_batch`]: { batch: 8, handler: together }, shared: single };
const runner = new Runner(configs, handlers, { concurrency: 4 });
runner.stopOnSignals();
await runner.run();
