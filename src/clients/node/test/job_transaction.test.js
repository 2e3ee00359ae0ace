// The mark of a job's transaction, and two jobs that share a write.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('pg');
const { pushBatch } = require('..');
const { db, sql, until, newQueue, stat } = require('./support/database');
const { ORMS } = require('./support/orms');
const { asAdmin, askAllSessions, withPooler } = require('./support/pooler');
const support = require('./support/running');

const { running, emptied, workOff, reasons, gate, range, runTests, write, written } = support;

const ONE_ATTEMPT = { retry_limit: 0 };
const STATE = `SELECT concat_ws(' ', current_user, current_setting('work_mem'),
  nullif(current_setting('app.tenant', true), ''))`;
const CLEAN = `${process.env.PGUSER} 4MB`;
const ask = async (job, text) => Object.values((await job.db.query(text)).rows[0])[0];

const FUNCTIONS = `
  CREATE OR REPLACE FUNCTION public.sets_unseen() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    EXECUTE 'SET app.tenant = 7'; EXECUTE 'SET work_mem = 999'; EXECUTE 'SET ROLE tenant'; END $$;
  CREATE OR REPLACE FUNCTION public.deallocates() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    EXECUTE 'DEALLOCATE ALL'; END $$;
  CREATE OR REPLACE FUNCTION public.run_late() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    EXECUTE NEW.statement; RETURN NULL; END $$;
  DROP TABLE IF EXISTS at_commit;
  CREATE TABLE at_commit (statement text);
  CREATE CONSTRAINT TRIGGER late AFTER INSERT ON at_commit INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION public.run_late()`;
let created;
const needFunctions = () => (created ??= db.query(FUNCTIONS));

/** Six jobs set things in a function, and each must find a clean session. Returns the log. */
async function leaksNothing(config, atomic = true) {
  await needFunctions();
  const queue = await newQueue(ONE_ATTEMPT);
  const seen = new Set();
  await pushBatch(db, queue, range(6));
  const handler = async (job) => {
    seen.add(await ask(job, STATE));
    await job.db.query('SELECT sets_unseen()');
    assert.equal(await ask(job, STATE), 'tenant 999kB 7');
    await write(job);
  };
  const logged = await workOff(queue, { atomic, handler }, { config, poolSize: 1 });
  assert.deepEqual([[...seen], await written(queue)], [[CLEAN], range(6)]);
  assert.deepEqual(await askAllSessions(config, STATE), [CLEAN]);
  return logged;
}

/** Runs three jobs with one INSERT, and returns the statements that the server has logged. */
async function statementsOf(config) {
  const queue = await newQueue();
  const pids = new Set();
  const start = readFileSync(process.env.QLOG_SERVER_LOG).length;
  await pushBatch(db, queue, range(3));
  await workOff(queue, (job) => write(job), { config, poolSize: 1 });
  const log = readFileSync(process.env.QLOG_SERVER_LOG).subarray(start).toString();
  const lines = [...log.matchAll(/\[(\d+)\].* LOG: {2}(?:statement|execute [^:]*): (.*)/g)];
  const words = [];
  for (const [, pid, line] of lines) {
    const text = line.replace(/^\/\*.*?\*\//, '');
    if (text === 'BEGIN') pids.add(pid);
    if (pids.has(pid)) words.push(text.split(' ')[0]);
    if (text === 'COMMIT') pids.delete(pid);
  }
  return words;
}

/** Works off jobs without a transaction, and returns the names under which their acks have run. */
async function namesOfAcks(config) {
  const queue = await newQueue();
  const start = readFileSync(process.env.QLOG_SERVER_LOG).length;
  await pushBatch(db, queue, range(3));
  await asAdmin(`ALTER ROLE ${process.env.PGUSER} SET log_statement = 'all'`);
  await workOff(queue, () => {}, { config });
  await asAdmin(`ALTER ROLE ${process.env.PGUSER} RESET log_statement`);
  assert.equal(await stat(queue, 'acked'), '3');
  const log = readFileSync(process.env.QLOG_SERVER_LOG).subarray(start).toString();
  const acks = log.matchAll(/execute ([^:]*): .*\s+SELECT a\.id, \S*queue_ack/g);
  return [...new Set(Array.from(acks, ([, name]) => name))];
}

const WRITERS = {
  pg: (pool, queue) => ({ insert: (n) => write({ db: pool, queue }, n) }),
  'pg without parameters': (pool, queue) => ({
    insert: (n) => pool.query(`INSERT INTO written VALUES ('${queue}', ${n})`),
  }),
  ...ORMS,
};

/**
 * Job 2 waits for the only connection while job 1 does something, and so shares its last write.
 * Returns how often the handler of job 2 was called, the rows, and the reasons of dead letters.
 */
async function shareWrite(open, doFirst, { second = {}, during = async () => {} } = {}) {
  await needFunctions();
  const [queue, other] = [await newQueue(ONE_ATTEMPT), await newQueue(ONE_ATTEMPT)];
  const [holds, waits] = [gate(), gate()];
  const aborted = gate();
  let calls = 0;
  await pushBatch(db, queue, [1]);
  await pushBatch(db, other, [2]);
  const first = async (job) => {
    await open(job.db, queue).insert(1);
    holds.open();
    await waits;
    await doFirst(job);
  };
  const handler = async (job) => {
    calls++;
    job.signal.addEventListener('abort', aborted.open);
    await holds;
    const inserted = Promise.resolve(open(job.db, queue).insert(2));
    setImmediate(waits.open);
    await inserted;
  };
  await running({ [queue]: first, [other]: { handler, ...second } }, { poolSize: 1 }, async () => {
    await during(other, aborted);
    await emptied(queue, other);
  });
  return { calls, rows: await written(queue), dead: [await reasons(queue), await reasons(other)] };
}

const atCommit = (statement) => (job) =>
  job.db.query('INSERT INTO at_commit VALUES ($1)', [statement]);
const deleteOwn = (job) => sql('SELECT qlog.queue_delete($1, $2)', job.queue, [job.message_id]);

const sharing = Object.entries(WRITERS).map(([name, open]) => [
  `two jobs that share a write each learn their own fate, with ${name}`,
  async () => {
    const failed = await shareWrite(open, atCommit('SELECT 1 / 0'));
    assert.deepEqual([failed.calls, failed.rows, failed.dead[1]], [1, [2], []]);
    assert.match(failed.dead[0][0], /division by zero/);

    for (const atomic of [true, false]) {
      const unacked = await shareWrite(open, deleteOwn, { second: { atomic } });
      assert.deepEqual(unacked, { calls: 1, rows: [2], dead: [[], []] });
    }

    // The second call shows that job 2 was on that connection, and it has lost no attempt.
    const lost = await shareWrite(open, atCommit('SELECT pg_terminate_backend(pg_backend_pid())'));
    assert.deepEqual([lost.calls, lost.rows, lost.dead[1]], [2, [2], []]);
    assert.match(lost.dead[0][0], /57P01/);
  },
]);

/** Runs an action while a COMMIT can wait for an advisory lock, until the action calls unlock(). */
async function withLock(key, action) {
  const client = new Client();
  const waiting = `SELECT FROM pg_locks WHERE objid = ${key} AND NOT granted`;
  await client.connect();
  await client.query(`SELECT pg_advisory_lock(${key})`);
  return action({
    blocks: atCommit(`SELECT pg_advisory_xact_lock(${key})`),
    isBlocked: () => until(async () => (await sql(waiting)).length === 1),
    unlock: () => client.query('SELECT pg_advisory_unlock_all()'),
  }).finally(() => client.end());
}

runTests(
  {
    async 'a job with one INSERT sends five statements'() {
      if (!process.env.QLOG_SERVER_LOG) return 'skipped';
      const five = ['BEGIN', 'SET', 'INSERT', 'SELECT', 'COMMIT'];
      await asAdmin(`ALTER ROLE ${process.env.PGUSER} SET log_statement = 'all'`);
      assert.deepEqual(await statementsOf({}), [...five, ...five, ...five]);
      assert.deepEqual(await withPooler({}, statementsOf), [...five, ...five, ...five]);
      await asAdmin(`ALTER ROLE ${process.env.PGUSER} RESET log_statement`);
    },

    async 'what a function sets reaches neither the next job nor another client'() {
      assert.deepEqual(await leaksNothing({}), []);
      assert.deepEqual(await leaksNothing({}, false), []);
      assert.deepEqual(await withPooler({}, leaksNothing), []);
    },

    async 'without a transaction, a session is reset only after what may have changed it'() {
      await needFunctions();
      const setsMemory = "set_config('work_mem', '999', false)";
      const changing = [
        'SET ROLE tenant',
        'SELECT sets_unseen()',
        `SELECT FROM ${setsMemory}`,
        { name: 'prepared', text: `SELECT ${setsMemory}` },
        { name: 'prepared', text: `SELECT ${setsMemory}` },
        "UPDATE pg_settings SET setting = '999' WHERE name = 'work_mem'",
        "INSERT INTO at_commit VALUES ('SET work_mem = 999')",
        `INSERT INTO at_commit VALUES ($$SELECT ${setsMemory}$$)`,
        'SELECT pg_advisory_lock(832)',
        'SELECT pg_try_advisory_lock_shared(8, 32)',
      ];
      const harmless = ['SELECT 1', "INSERT INTO written VALUES ('', 1)", 'BEGIN; SELECT; COMMIT'];
      const queue = await newQueue({ ...ONE_ATTEMPT, ordered: true });
      await pushBatch(db, queue, [...harmless, ...changing, ...harmless, 'SELECT 1']);
      const locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'";
      const resets = `SELECT generic_plans + custom_plans FROM pg_prepared_statements
        WHERE name = 'qlog_pg_unlock'`;
      const seen = [];
      const handler = async (job) => {
        const state = `SELECT concat_ws(' ', (${STATE}), (${locks}), (${resets}))`;
        seen.push(await ask(job, state));
        await job.db.query(job.payload);
      };
      assert.deepEqual(await workOff(queue, { atomic: false, handler }, { poolSize: 1 }), []);

      // The first job of a connection has a reset in any case, which starts the watch.
      const counts = ['', 1, 1, 1, ...range(changing.length, 2), 11, 11, 11];
      assert.deepEqual(
        seen,
        counts.map((count) => `${CLEAN} 0 ${count}`.trim()),
      );
    },

    async 'separate acks are prepared, but not behind a pooler'() {
      const names = await namesOfAcks({});
      assert(names.length > 0 && names.every((name) => name.startsWith('qlog_pg_')), `${names}`);
      assert.deepEqual(await withPooler({}, namesOfAcks), ['<unnamed>']);
    },

    async 'a function may drop all prepared statements'() {
      await needFunctions();
      for (const atomic of [true, false]) {
        const queue = await newQueue(ONE_ATTEMPT);
        const seen = new Set();
        await pushBatch(db, queue, range(4));
        const handler = async (job) => {
          seen.add(await ask(job, STATE));
          await job.db.query('SELECT deallocates(), sets_unseen()');
        };
        await workOff(queue, { atomic, handler }, { poolSize: 1 });
        assert.deepEqual([[...seen], await stat(queue, 'acked, dead')], [[CLEAN], '4 0']);
      }
    },

    async 'behind a pooler, a handler without a transaction sets only for its own'() {
      await withPooler({}, async (config) => {
        const queue = await newQueue(ONE_ATTEMPT);
        const refused = [
          ['SELECT 1; RESET work_mem'],
          ['DO $$ BEGIN SET work_mem = 999; END $$'],
          ["SELECT set_config('work_mem', lower('999'), false)"],
          ['SELECT set_config($1, $2, $3)', ['work_mem', '999', false]],
        ];
        const allowed = [
          ["SELECT '; SET a = 1'; UPDATE written SET n = 1 WHERE false"],
          ['SELECT set_config($1, $2, true)', ['work_mem', '999']],
          ['SELECT set_config($1, $2, $3)', ['work_mem', '999', true]],
          ['SELECT set_config($1, lower($2), true)', ['work_mem', '999']],
        ];
        await pushBatch(db, queue, [...refused, ...allowed]);
        const handler = (job) => job.db.query(...job.payload);
        await workOff(queue, { atomic: false, handler }, { config });
        assert.equal(await stat(queue, 'acked, dead'), '4 4');
        assert.deepEqual(await askAllSessions(config, STATE), [CLEAN]);
      });
    },

    ...Object.fromEntries(sharing),

    async 'a query that pg refuses leaves no BEGIN behind, and overtakes no COMMIT'() {
      await needFunctions();
      const [queue, loose] = [await newQueue(ONE_ATTEMPT), await newQueue(ONE_ATTEMPT)];
      await pushBatch(db, queue, range(8));
      const handlers = {
        [queue]: (job) =>
          job.payload % 2
            ? atCommit('SELECT pg_sleep(0.05)')(job)
            : assert.rejects(job.db.query('SELECT $1', 'no array'), /must be an array/),
        [loose]: { atomic: false, handler: (job) => write(job) },
      };
      const logged = await running(handlers, { poolSize: 1 }, async () => {
        await emptied(queue);
        await pushBatch(db, loose, [1]);
        await emptied(loose);
      });
      assert.deepEqual([logged, await stat(queue, 'acked'), await written(loose)], [[], '8', [1]]);
    },

    'a cancel of the later job leaves the COMMIT ahead alone': () =>
      withLock(830, async ({ blocks, isBlocked, unlock }) => {
        const during = async (other, aborted) => {
          await isBlocked();
          await sql('DELETE FROM qlog.qlog_messages WHERE queue = $1', other);
          await aborted;
          await unlock();
        };
        const fates = await shareWrite(WRITERS.pg, blocks, { during });
        assert.deepEqual(fates, { calls: 1, rows: [1], dead: [[], []] });
      }),

    async 'the wait behind a COMMIT does not count against a time limit'() {
      let fates;
      // On a busy machine, the job can use up a short limit outside that wait.
      for (const seconds of [2, 10, 40]) {
        fates = await withLock(831, ({ blocks, isBlocked, unlock }) => {
          const during = () =>
            isBlocked()
              .then(() => sleep(1250 * seconds))
              .then(unlock);
          return shareWrite(WRITERS.pg, blocks, { during, second: { timeout: `${seconds} s` } });
        });
        if (!/time limit/.test(fates.dead[1])) break;
      }
      assert.deepEqual(fates, { calls: 1, rows: [1, 2], dead: [[], []] });
    },
  },
  1,
);
