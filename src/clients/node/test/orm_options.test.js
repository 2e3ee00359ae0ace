// An ORM's plugins, options and driver do not change what the package stores and returns.
'use strict';

const { Pool } = require('pg');
const { checkAllFunctions } = require('./support/all_functions');
const { asAdmin } = require('./support/pooler');
const { runTests } = require('./support/running');

let created;

async function check(orm, transaction, end) {
  await (created ??= asAdmin('CREATE EXTENSION IF NOT EXISTS qlog_jobs'));
  await checkAllFunctions(orm, transaction).finally(end);
}

function withKysely(plugin) {
  const kysely = require('kysely');
  const dialect = new kysely.PostgresDialect({ pool: new Pool() });
  const db = new kysely.Kysely({ dialect, plugins: [new kysely[plugin]()] });
  return check(
    db,
    (work) => db.transaction().execute(work),
    () => db.destroy(),
  );
}

function withDrizzle(driver, client, options) {
  const db = require(`drizzle-orm/${driver}`).drizzle(client, options);
  return check(
    db,
    (work) => db.transaction(work),
    () => client.end(),
  );
}

runTests({
  "Kysely's CamelCasePlugin": () => withKysely('CamelCasePlugin'),

  "Kysely's ParseJSONResultsPlugin": () => withKysely('ParseJSONResultsPlugin'),

  "Knex's postProcessResponse and wrapIdentifier"() {
    const shout = (row) =>
      Object.fromEntries(Object.entries(row).map(([name, value]) => [name.toUpperCase(), value]));
    const db = require('knex')({
      client: 'pg',
      connection: {},
      postProcessResponse: (result) => result.rows?.map(shout) ?? result,
      wrapIdentifier: (name, quote) => quote(name.toUpperCase()),
    });
    return check(
      db,
      (work) => db.transaction(work),
      () => db.destroy(),
    );
  },

  "Drizzle's casing": () => withDrizzle('node-postgres', new Pool(), { casing: 'camelCase' }),

  async 'Drizzle on Postgres.js'() {
    const { default: postgres } = await import(require.resolve('postgres'));
    return withDrizzle('postgres-js', postgres());
  },

  'the type parsers of pg'() {
    const TEXT = 25;
    const getTypeParser = (type) => (text) => (type === TEXT ? text : { parsed: text });
    const pool = new Pool({ types: { getTypeParser } });
    async function transaction(work) {
      const client = await pool.connect();
      await client.query('BEGIN');
      return work(client).finally(() => client.query('COMMIT').then(() => client.release()));
    }
    return check(pool, transaction, () => pool.end());
  },
});
