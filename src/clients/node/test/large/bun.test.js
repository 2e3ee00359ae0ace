// The package under Bun: with Bun's own driver, and with a runner and a Producer. QLOG_BUN names
// the program.
'use strict';

const { execFile } = require('node:child_process');
const { promisify } = require('node:util');
const { needJobs } = require('../support/pooler');
const { runTests } = require('../support/running');

/** Runs statements under Bun. They have `client`, which is a Bun.SQL, and the tests' helpers. */
async function underBun(statements) {
  const helper = (name) => `require(${JSON.stringify(`${__dirname}/../support/${name}`)})`;
  const program = `
    const { PGHOST, PGPORT, PGUSER: username, PGDATABASE: database } = process.env;
    const client = new Bun.SQL({ path: PGHOST + '/.s.PGSQL.' + PGPORT, username, database });
    const assert = require('node:assert/strict');
    const { checkAllFunctions } = ${helper('all_functions')};
    const { assertPushesJoin } = ${helper('transactions')};
    const { db, qlog, newQueue } = ${helper('database')};
    await db.connect();
    ${statements}
    await Promise.all([client.close(), db.end()]);`;
  await needJobs();
  await promisify(execFile)(process.env.QLOG_BUN ?? 'bun', ['--no-install', '--eval', program]);
}

runTests({
  "Drizzle on Bun's driver changes nothing": () =>
    underBun(`
      const orm = require('drizzle-orm/bun-sql').drizzle(client);
      await checkAllFunctions(orm, (work) => orm.transaction(work));`),

  'a transaction and a savepoint of Bun.SQL': () =>
    underBun(`
      await assertPushesJoin((work) => client.begin(work));
      await assertPushesJoin((work) => client.begin((tx) => tx.savepoint(work)));
      await checkAllFunctions(client, (work) => client.begin(work));`),

  'a runner gets what a Producer has pushed': () =>
    underBun(`
      const [queue, seen] = [await newQueue(), []];
      const producer = new qlog.Producer({}, { timeout: '10 min' });
      await Promise.all([1, 2, 3].map((n) => producer.push(queue, n, { partition: 'p' })));
      await producer.close();
      await new qlog.Runner({}, { [queue]: ({ payload }) => seen.push(payload) }).drain();
      assert.deepEqual(seen, [1, 2, 3]);`),

  'large integers stay exact, and a schedule knows its zone': () =>
    underBun(`
      const [queue, seen, payload] = [await newQueue(), [], { id: 2n ** 64n + 1n, float: 1e30 }];
      await qlog.push(db, queue, payload);
      await new qlog.Runner({}, { [queue]: (job) => seen.push(job.payload) }).drain();
      assert.deepEqual(seen, [payload]);
      const { findZone } = require(${JSON.stringify(require.resolve('../../lib/time/zones'))});
      assert.equal(findZone('Europe/Berlin')(Date.UTC(2030, 6) / 1000), 7200);`),
});
