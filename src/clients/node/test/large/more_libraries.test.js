// What the manual says to pass for the libraries that need no code in the package.
'use strict';

const assert = require('node:assert/strict');
const { qlog, stat } = require('../support/database');
const { runTests } = require('../support/running');
const { assertPushesJoin } = require('../support/transactions');

const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: database } = process.env;

async function withMikroOrm(action) {
  const { MikroORM } = await import(require.resolve('@mikro-orm/postgresql'));
  const discovery = { warnWhenNoEntities: false };
  const orm = await MikroORM.init({ host, port, user, dbName: database, entities: [], discovery });
  await action((work) => orm.em.fork().transactional(work)).finally(() => orm.close());
}

runTests({
  async 'pg-promise'() {
    const db = require('pg-promise')()({});
    await assertPushesJoin((work) => db.tx(work)).finally(() => db.$pool.end());
  },

  async slonik() {
    const { createPool, sql } = await import(require.resolve('slonik'));
    const code = require('node:module').stripTypeScriptTypes(process.env.QLOG_SLONIK_WRAPPER);
    const wrap = require('node:vm').runInThisContext(`(sql) => { ${code}; return forQlog; }`)(sql);
    const pool = await createPool(
      `postgres://${user}@${encodeURIComponent(host)}:${port}/${database}`,
    );
    await assertPushesJoin((work) => pool.transaction((tx) => work(wrap(tx)))).finally(() =>
      pool.end(),
    );
  },

  MikroORM: (queue) =>
    withMikroOrm(async (transaction) => {
      await assertPushesJoin((work) => transaction((em) => work(em.getTransactionContext())));
      await assert.rejects(
        transaction((em) => qlog.push(em, queue, 1)),
        TypeError,
      );
      assert.equal(await stat(queue, 'pushed'), '0');
    }),
});
