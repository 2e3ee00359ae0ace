// The ORMs that take job.db as their pool. Each returns its ways to write into the table `written`.
'use strict';

const { drizzle } = require('drizzle-orm/node-postgres');
const { integer, pgTable, text } = require('drizzle-orm/pg-core');
const { Kysely, PostgresDialect } = require('kysely');

const table = pgTable('written', { queue: text(), n: integer() });
const knex = require('knex')({ client: 'pg' }); // It has no connections of its own.

const ORMS = {
  Knex: (pool, queue) => ({
    insert: (n) => knex('written').connection(pool).insert({ queue, n }),
    transaction: async (work) =>
      knex.transaction((trx) => work((n) => trx('written').insert({ queue, n }), trx), {
        connection: await pool.connect(),
      }),
  }),

  Drizzle(pool, queue) {
    const orm = drizzle(pool);
    const insertWith = (executor) => (n) => executor.insert(table).values({ queue, n });
    return {
      insert: insertWith(orm),
      transaction: (work) => orm.transaction((tx) => work(insertWith(tx), tx)),
    };
  },

  Kysely(pool, queue) {
    const orm = new Kysely({ dialect: new PostgresDialect({ pool }) });
    const insertWith = (executor) => (n) =>
      executor.insertInto('written').values({ queue, n }).execute();
    return {
      insert: insertWith(orm),
      transaction: (work) => orm.transaction().execute((tx) => work(insertWith(tx), tx)),
    };
  },
};

module.exports = { ORMS };
