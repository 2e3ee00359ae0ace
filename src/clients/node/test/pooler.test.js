// Behind a pooler, a runner changes no setting or role that it did not set.
'use strict';

const assert = require('node:assert/strict');
const { pushBatch } = require('..');
const { db, sql, newQueue, stat } = require('./support/database');
const { asAdmin, askAllSessions, withPooler } = require('./support/pooler');
const { reasons, runTests, workOff, write, written } = require('./support/running');

const connectQuery =
  "SET search_path = store, public; SET ROLE tenant; SET app.region = 'north'; SET work_mem = 777";
const SESSION = `SELECT current_user, current_setting('search_path') AS path,
  current_setting('work_mem') AS memory, current_setting('app.region') AS region,
  coalesce(current_setting('app.tenant', true), '') AS tenant,
  current_setting('default_transaction_isolation') AS level,
  current_setting('qlog.require_ack') AS guard`;
const AS_CONNECTED = 'tenant store, public 777kB north  read committed';

/** A queue from which the role of the pooler's sessions may pop. */
async function tenantsQueue() {
  const queue = await newQueue({ retry_limit: 0 });
  await sql("SELECT qlog.queue_grant($1, 'tenant', 'pop')", queue);
  return queue;
}

/**
 * Runs a job for each list of queries, in order, and then an empty one. Checks that each job and
 * all other clients find the session as the pooler has made it. Returns the queue.
 */
function leavesNoTrace(jobs) {
  return withPooler({ connectQuery }, async (config) => {
    const queue = await tenantsQueue();
    const payloads = jobs.flatMap((queries) => [queries, []]);
    const seen = new Set();
    await pushBatch(db, queue, payloads, { partitions: payloads.map(() => 'p') });
    const handler = async (job) => {
      for (const query of job.payload) await job.db.query(query);
      if (job.payload.length > 0) return write(job, 1);
      return seen.add(Object.values((await job.db.query(SESSION)).rows[0]).join(' '));
    };
    await workOff(queue, handler, { config, concurrency: 1 });
    assert.deepEqual([...seen], [`${AS_CONNECTED} on`]);
    assert.deepEqual(await askAllSessions(config, SESSION), [`${AS_CONNECTED} off`]);
    return queue;
  });
}

/** Like leavesNoTrace(), and each job must succeed. */
async function succeeds(...jobs) {
  const queue = await leavesNoTrace(jobs);
  assert.deepEqual([await reasons(queue), (await written(queue)).length], [[], jobs.length]);
}

runTests({
  'changes for the transaction need no undoing': () =>
    succeeds(
      ["SET LOCAL lock_timeout = '5 s'"],
      ["SELECT set_config('app.tenant', '7', true)"],
      ['SET TRANSACTION READ WRITE', 'SET CONSTRAINTS ALL DEFERRED'],
      ['SET LOCAL ROLE NONE'],
    ),

  'changes for the session are put back': () =>
    succeeds(
      ['SET search_path = public', 'SET search_path = other'],
      ['SELECT 1', "SET app.tenant = 7; SET app.region = 'south'", 'RESET work_mem'],
      [{ text: 'SELECT set_config($1, $2, $3)', values: ['app.region', 'east', false] }],
      ["DO $$ BEGIN PERFORM set_config('app.tenant', '8', false); END $$"],
      ['RESET ROLE'],
      ['SET SESSION AUTHORIZATION DEFAULT'],
      ['SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE'],
      ['BEGIN', 'SET work_mem = 888', 'ROLLBACK', 'SET LOCAL work_mem = 999', 'SET work_mem = 99'],
    ),

  'a session whose changes are not known is discarded': () =>
    succeeds(
      ['RESET ALL'],
      ['SET LOCAL work_mem = 888', 'SET work_mem = 999'],
      ["SELECT set_config('app.' || 'tenant', '7', false)"],
      ["SET app.tenant = 7 -- or set_config('no_such_setting', '', false)"],
      ['SET qlog.require_ack = on'],
    ),

  async 'what a function has set for the transaction is not taken for the old value'() {
    await sql(`CREATE OR REPLACE FUNCTION public.visit() RETURNS void LANGUAGE plpgsql
      AS 'BEGIN SET LOCAL ROLE NONE; SET LOCAL app.region = south; END'`);
    await succeeds(['SELECT visit()', 'RESET ROLE'], ['SELECT visit()', 'RESET app.region']);
  },

  'a SET in a DO block does not stay': () =>
    succeeds(
      ['DO $$ BEGIN SET app.region = south; END $$'],
      ["DO $$ BEGIN EXECUTE 'SET work_mem = 888'; END $$"],
    ),

  'the isolation level can follow a SET': () =>
    succeeds([
      'SET app.tenant = 7',
      'SET app.person = 8; SET work_mem = 888',
      'BEGIN ISOLATION LEVEL SERIALIZABLE',
      "SELECT 1 / (current_setting('transaction_isolation') = 'serializable')::int",
      'COMMIT',
    ]),

  async 'a role that a function has set does not stay'() {
    await sql(
      'CREATE OR REPLACE FUNCTION public.sign_out() RETURNS void ' +
        "LANGUAGE sql AS 'SET ROLE NONE'",
    );
    await succeeds(['SELECT sign_out()'], ['SELECT sign_out()']);
  },

  async 'a job that fails leaves nothing either'() {
    const queue = await leavesNoTrace([
      ['SET work_mem = 888', 'SELECT 1/0'],
      ['SET no_such_setting = 1'],
      ['SET work_mem = 888; COMMIT'],
    ]);
    const [first, second, third] = (await reasons(queue)).sort();
    assert.match(`${first} ${second} ${third}`, /division by zero.*no_such_setting.*must not end/s);
  },

  'the settings that the pooler keeps for a client stay': () =>
    withPooler({}, async (pooler) => {
      const [[version]] = await sql('SHOW server_version_num');
      const shown = `SELECT concat_ws(' ', current_setting('application_name'),
        current_setting('TimeZone'), current_setting('search_path')) AS settings`;

      // Only a newer PgBouncer takes options, and only from 18 on does PostgreSQL report the path.
      const options = '-c TimeZone=Asia/Tokyo' + (version >= 180000 ? ' -c search_path=t7' : '');
      const config = { ...pooler, application_name: 'shop', options };
      await askAllSessions(config, shown).catch(() => delete config.options);
      const expected = await askAllSessions(config, shown);
      const queue = await newQueue();
      const seen = new Set();
      const queries = [
        'SET LOCAL work_mem = 99',
        'SET work_mem = 99',
        'SET TIME ZONE 0',
        'RESET application_name',
        '',
      ];
      await pushBatch(db, queue, queries, { partitions: queries.map(() => 'p') });
      const handler = async (job) => {
        seen.add((await job.db.query(shown)).rows[0].settings);
        await job.db.query(job.payload);
      };
      await workOff(queue, handler, { config });
      assert.match(expected[0], config.options ? /^shop Asia.Tokyo/ : /^shop /);
      assert.deepEqual([...seen], expected);
    }),

  'the ack runs in the role that the pooler has set': () =>
    withPooler({ connectQuery: 'SET ROLE tenant', user: 'login' }, async (config) => {
      await asAdmin('DROP ROLE IF EXISTS login; CREATE ROLE login LOGIN NOINHERIT IN ROLE tenant');
      const queue = await tenantsQueue();
      const handler = (job) => job.db.query(job.payload).then(() => write(job, 1));
      await pushBatch(db, queue, ['SELECT 1', 'SET LOCAL work_mem = 888']);
      await workOff(queue, handler, { config });
      assert.deepEqual([await written(queue), await stat(queue, 'acked')], [[1, 1], '2']);
    }),
});
