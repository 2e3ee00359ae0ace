// The Node.js worker of 963_step_failures_twin.pl: failures_twin.cjs ROUTE
'use strict';

const assert = require('node:assert/strict');
const { sql: drizzleSql } = require('drizzle-orm');
const { drizzle } = require('drizzle-orm/node-postgres');
const knex = require('knex')({ client: 'pg' });
const { Kysely, PostgresDialect, sql: kyselySql } = require('kysely');
const { Runner, StepFailed } = require('qlog-pg');

// Each ORM runs a statement in a transaction of its own.
const LIBRARIES = {
  pg: (db, text) => db.query(text),
  knex: async (db, text) => knex.transaction((trx) => trx.raw(text), { connection: await db.connect() }),
  drizzle: (db, text) => drizzle(db).transaction((tx) => tx.execute(drizzleSql.raw(text))),
  kysely: (db, text) =>
    new Kysely({ dialect: new PostgresDialect({ pool: db }) }).transaction().execute((tx) => kyselySql.raw(text).execute(tx)),
};
const wereCut = new Set();

const execute = (job, text) => LIBRARIES[job.queue.split('_')[1]](job.db, text);

async function add(job, amount) {
  const { rows } = await execute(job, `UPDATE account SET balance = balance + ${amount} WHERE id = ${job.payload.id} RETURNING balance`);
  return rows[0].balance;
}

async function fail(job, place, kind) {
  const { id } = job.payload;
  if (wereCut.has(`${id} ${place}`)) return 'passed';
  await add(job, -30);
  // A COMMIT that is a query of its own would only end a savepoint.
  if (kind === 'commit') await job.db.query('SELECT; COMMIT');
  if (kind === 'commit' || kind === 'error') throw new Error('planned');
  if (kind === 'cut') {
    wereCut.add(`${id} ${place}`);
    await execute(job, 'SELECT pg_terminate_backend(pg_backend_pid())');
  } else if (kind === 'lock') {
    await execute(job, `SELECT pg_advisory_lock_shared(4711, ${id})`);
    await execute(job, 'SELECT 1 / 0');
  } else {
    await execute(job, `INSERT INTO refused VALUES ('${kind}')`);
  }
  return null;
}

async function meet(job, place, kind) {
  if (kind === 'again') {
    assert.equal(await job.waitFor('decision', { timeout: '1 ms' }), null);
    return job.waitFor('decision', { waitName: 'after the reminder' });
  }
  try {
    return await job.step(`fail ${place}`, () => fail(job, place, kind), { retries: 1, backoff: '1 ms' });
  } catch (failure) {
    if (!(failure instanceof StepFailed)) throw failure;
    return `failed ${failure.tries}`;
  }
}

async function handler(job) {
  const seen = [];
  for (const [place, kind] of job.payload.plan.entries()) {
    const result = await meet(job, place, kind);
    const balance = await job.step(`add ${place}`, () => add(job, 5));
    seen.push(`${kind} ${result} ${balance}`);
  }
  return seen;
}

const handlers = Object.keys(LIBRARIES).map((name) => [`${process.argv[2]}_${name}`, { handler, outcomes: true, resetAttempts: true }]);
new Runner({}, Object.fromEntries(handlers), {
  concurrency: 2,
  onDeath: (job) => console.log(`on_death: ${job.queue} ${job.payload} ${job.attempt}`),
  log: (text, error) => console.log(text, String(error)),
}).run();
