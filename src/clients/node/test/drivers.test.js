// Pushes in the transactions of Postgres.js and Sequelize. QLOG_VERSIONS=oldest takes their oldest
// versions.
'use strict';

const assert = require('node:assert/strict');
const { Pool } = require('pg');
const { Sequelize } = require('sequelize');
const { checkAllFunctions } = require('./support/all_functions');
const { assertObjectsRefused } = require('./support/awkward');
const { qlog, db, newQueue, stat } = require('./support/database');
const { needJobs } = require('./support/pooler');
const { runTests } = require('./support/running');
const { assertPushesJoin, assertSchemaIsKept } = require('./support/transactions');

const isPooled = process.env.PGDATABASE === 'pooled';
const VERSIONS =
  process.env.QLOG_VERSIONS === 'oldest' ? ['postgres-oldest'] : ['postgres-3', 'postgres'];

/** Runs an action with the main object of each version of Postgres.js. */
async function withPostgresJs(toOptions, action) {
  for (const name of VERSIONS) {
    const { default: postgres } = await import(require.resolve(name));
    const sql = postgres({ prepare: !isPooled, ...toOptions(postgres) });
    await action(sql).finally(() => sql.end());
  }
}

async function withSequelize(action) {
  const { PGHOST: host, PGPORT: port, PGUSER: username, PGDATABASE: database } = process.env;
  const sequelize = new Sequelize({
    dialect: 'postgres',
    host,
    port,
    username,
    database,
    logging: false,
  });
  await action(sequelize).finally(() => sequelize.close());
}

runTests({
  'a transaction of Postgres.js': () =>
    withPostgresJs(
      () => ({}),
      (sql) => assertPushesJoin((work) => sql.begin(work)),
    ),

  async 'each main object of Postgres.js looks the schema up once'() {
    const keys = new Set();
    for (let count = 0; count < 2; count++) {
      await withPostgresJs(
        () => ({}),
        async (sql) => keys.add(await assertSchemaIsKept((work) => sql.begin(work))),
      );
    }
    assert.equal(keys.size, 2 * VERSIONS.length);
  },

  'a savepoint of Postgres.js, which renames columns and prepares nothing': () =>
    withPostgresJs(
      ({ camel, toCamel }) => ({ transform: camel ?? { column: toCamel }, prepare: false }),
      (sql) => assertPushesJoin((work) => sql.begin((tx) => tx.savepoint(work))),
    ),

  "the application's own wrapper of Postgres.js": () =>
    withPostgresJs(
      () => ({}),
      (sql) =>
        assertPushesJoin((work) =>
          sql.begin((tx) => work({ query: (text, values) => tx.unsafe(text, values) })),
        ),
    ),

  async 'all functions through Postgres.js'() {
    await needJobs();
    await withPostgresJs(
      () => ({}),
      (sql) => checkAllFunctions(sql, (work) => sql.begin(work)),
    );
  },

  'a transaction of Sequelize': () =>
    withSequelize((sequelize) => assertPushesJoin((work) => sequelize.transaction(work))),

  'Sequelize itself, and a transaction that has ended, are refused': (queue) =>
    withSequelize(async (sequelize) => {
      await assert.rejects(qlog.push(sequelize, queue, 1), /of Sequelize, not its main object/);
      const ended = await sequelize.transaction();
      await ended.commit();
      await assert.rejects(qlog.push(ended, queue, 1), /commit has been called/);
      assert.equal(await stat(queue, 'pushed'), '0');
      assert.throws(() => new qlog.Producer(sequelize), /not a pool or a client/);
    }),

  async 'pg takes no object as a key either, but its own form of a delay'(queue) {
    const pool = new Pool();
    const wrapper = { query: (text, values) => pool.query(text, values) };
    await assertObjectsRefused(queue, (work) => work(db));
    await assertObjectsRefused(await newQueue(), (work) => work(wrapper));
    await qlog.push(wrapper, queue, 1, { delay: { toPostgres: () => '1 h' } });
    assert.equal(await stat(queue, 'delayed'), '1');
    await pool.end();
  },
});
