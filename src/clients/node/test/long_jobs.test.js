// Handlers with `atomic: false`, and what ends a job from outside: the server, and a cancel.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Client } = require('pg');
const {
  qlog: { Reject, Runner, flowOpen, flowWait, jobStatus, push, pushBatch },
  db,
  sql,
  until,
  newQueue,
  stat,
} = require('./support/database');
const { ORMS } = require('./support/orms');
const { askAllSessions, needJobs, withPooler } = require('./support/pooler');
const {
  running,
  emptied,
  workOff,
  reasons,
  gate,
  runTests,
  write,
  written,
} = require('./support/running');

const ONE_ATTEMPT = { retry_limit: 0 };
const BOTH_REMEDIES = /atomic: false.*job\.step/;
const aborted = ({ signal }) => signal.aborted || once(signal, 'abort');
const ask = async (job, text) => Object.values((await job.db.query(text)).rows[0])[0];

async function withClient(action) {
  const client = new Client();
  await client.connect();
  return action(client).finally(() => client.end());
}

async function commitsAsItComes(queue, options) {
  const seen = [];
  await push(db, queue, 1);
  const handler = async (job) => {
    await write(job);
    seen.push(await written(queue));
    await assert.rejects(write(job, 0), { code: '23514' });
    await job.db.query('VACUUM written');
    await job.db.query('BEGIN; SELECT 1; COMMIT; SELECT 2');
    if (job.attempt === 1) throw new Error('after the work');
  };
  await workOff(queue, { atomic: false, handler }, options);
  assert.deepEqual([seen, await stat(queue, 'acked, nacked')], [[[1], [1, 1]], '1 1']);
}

const withOrms = Object.entries(ORMS).map(([name, open]) => [
  `without a transaction, with ${name}`,
  async (queue) => {
    let seen;
    await push(db, queue, 1);
    const handler = async (job) => {
      const { insert, transaction } = open(job.db, queue);
      await insert(1);
      await transaction((insertIn) => insertIn(2));
      await assert.rejects(transaction((insertIn) => insertIn(3).then(() => insertIn(0))));
      await Promise.all([4, 5].map((n) => transaction((insertIn) => insertIn(n))));
      seen = await written(queue);
    };
    assert.deepEqual(await workOff(queue, { atomic: false, handler }), []);
    assert.deepEqual([seen, await stat(queue, 'acked')], [[1, 2, 4, 5], '1']);
  },
]);

runTests({
  async 'one warning for each handler whose transaction stays idle'(queue) {
    const [busy, loose] = [await newQueue(), await newQueue()];
    const warned = gate();
    const warnings = [];
    const idle = (job) => job.db.query('SELECT').then(() => warned);
    const handlers = {
      [queue]: idle,
      [loose]: { atomic: false, handler: idle },
      [busy]: async (job) => {
        while (warnings.length === 0) await job.db.query('SELECT pg_sleep(0.2)');
      },
    };
    const log = (text, error) => {
      warnings.push(`${text} ${error.message}`);
      setTimeout(warned.open, 500);
    };
    for (const each of [queue, queue, busy, loose]) await push(db, each, 1);
    await running(handlers, { log }, () => emptied(queue, busy, loose));
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], new RegExp(`${queue}.* idle.*${BOTH_REMEDIES.source}`));
  },

  'without a transaction, rows commit as they come': (queue) => commitsAsItComes(queue, {}),

  'without a transaction, behind a pooler': (queue) =>
    withPooler({}, async (config) => {
      await commitsAsItComes(queue, { config });
      const other = await newQueue(ONE_ATTEMPT);
      await push(db, other, 1);
      const handler = (job) => job.db.query("SET work_mem = '77MB'");
      await workOff(other, { atomic: false, handler }, { config });
      assert.match((await reasons(other))[0], /use SET LOCAL/);
      assert.deepEqual(await askAllSessions(config, 'SHOW work_mem'), ['4MB']);
    }),

  ...Object.fromEntries(withOrms),

  async 'without a transaction, the next job gets a clean session with the guard'(queue) {
    const next = await newQueue();
    const state = `SELECT concat_ws(' ', current_setting('work_mem'), current_user,
      current_setting('qlog.require_ack'),
      (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()))`;
    const seen = [];
    const handler = async (job) => {
      await job.db.query("SET work_mem = '77MB'; SET ROLE tenant; SELECT pg_advisory_lock(614)");
      seen.push(await ask(job, state));
      await push(db, next, 1);
      if (job.attempt === 1) throw new Error('failed');
    };
    const handlers = {
      [next]: async (job) => void seen.push(await ask(job, state)),
      [queue]: { atomic: false, handler },
    };
    await push(db, queue, 1);
    await running(handlers, { concurrency: 1 }, () => until(() => seen.length === 4));
    const [changed, clean] = ['77MB tenant off 1', `4MB ${process.env.PGUSER} on 0`];
    assert.deepEqual(seen.sort(), [clean, clean, changed, changed]);
  },

  async 'without a transaction, work that is not whole fails the job'() {
    const cases = [
      [/left a transaction open/, (job) => job.db.query('BEGIN').then(() => write(job))],
      [/left a transaction open/, (job) => job.db.query('BEGIN; SELECT').then(() => write(job))],
      [/violates check/, (job) => void write(job, 0)],
      [
        /is aborted/,
        async (job) => {
          const client = await job.db.connect();
          await client.query('BEGIN');
          await write(job);
          await client.query('SELECT 1 / 0').catch(() => {});
          await client.query('COMMIT').catch(() => {});
        },
      ],
    ];
    for (const [reason, handler] of cases) {
      const queue = await newQueue(ONE_ATTEMPT);
      await push(db, queue, 1);
      await workOff(queue, { atomic: false, handler });
      assert.match((await reasons(queue))[0], reason);
      assert.deepEqual(await written(queue), []);
    }
  },

  async 'without a transaction, a job has an outcome and is a member'(queue) {
    await needJobs();
    const after = await newQueue();
    await withClient(async (client) => {
      await client.query('BEGIN');
      const flow = await flowOpen(client, after, {});
      const id = await push(client, queue, 7, { flow });
      await client.query('COMMIT');
      const handler = (job) => write(job).then(() => job.payload * 2);
      await running({ [queue]: { atomic: false, outcomes: true, handler } }, {}, async () => {
        assert.equal((await flowWait(client, flow)).state, 'finished');
      });
      assert.equal((await jobStatus(client, queue, id)).result, 14);
    });
  },

  async 'runJob keeps the rows of a handler without a transaction'(queue) {
    const handler = async (job) => {
      await write(job, 1);
      await assert.rejects(write(job, 0));
      await job.db.query('BEGIN');
      await write(job, 2);
      await job.db.query('ROLLBACK');
      await write(job, 3);
      throw new Error('late');
    };
    const runner = new Runner({}, { [queue]: { atomic: false, handler } });
    await withClient((client) => assert.rejects(runner.runJob(client, queue, 1), /late/));
    assert.deepEqual(await written(queue), [1, 3]);
  },

  async 'a COMMIT or a VACUUM in a job names the way out'() {
    for (const text of ['SELECT; COMMIT', 'VACUUM written']) {
      const queue = await newQueue(ONE_ATTEMPT);
      await push(db, queue, 1);
      const logged = await workOff(queue, (job) => write(job).then(() => job.db.query(text)));
      assert.match((await reasons(queue))[0], BOTH_REMEDIES);
      assert.match(logged[0], BOTH_REMEDIES);
    }
  },

  async 'a job whose transaction the server ends is signalled, and has the reason'() {
    const afterSignal = [
      () => {},
      (job) => job.db.query('SELECT'),
      () => Promise.reject(new Error('something else')),
    ];
    async function check(config) {
      const queue = await newQueue(ONE_ATTEMPT);
      const signals = [];
      await pushBatch(db, queue, [0, 1, 2]);
      const handler = async (job) => {
        await job.db.query('SET LOCAL idle_in_transaction_session_timeout = 50');
        await aborted(job);
        signals.push(job.signal.reason.code);
        await afterSignal[job.payload](job);
      };
      await workOff(queue, handler, { config });
      assert.deepEqual(signals, ['25P03', '25P03', '25P03']);
      const stored = await reasons(queue);
      assert.equal(stored.length, 3);
      for (const reason of stored) {
        assert.match(reason, /idle-in-transaction timeout/);
        assert.match(reason, BOTH_REMEDIES);
      }
    }
    await check({});
    await withPooler({}, check);
  },

  async 'so is a job whose connection ends in a statement'() {
    for (const atomic of [true, false]) {
      const queue = await newQueue(ONE_ATTEMPT);
      await push(db, queue, 1);
      const handler = async (job) => {
        await job.db.query('SELECT pg_terminate_backend(pg_backend_pid())').catch(() => {});
        await aborted(job);
      };
      await workOff(queue, { atomic, handler });
      assert.match((await reasons(queue))[0], /57P01.*administrator command/);
    }
  },

  async 'a cancel ends the running statement'() {
    async function check(atomic, config) {
      const queue = await newQueue();
      const text = `SELECT pg_sleep(1000), '${queue}'`;
      const count = 'SELECT count(*) FROM pg_stat_activity WHERE query LIKE $1 AND state = $2';
      const isRunning = async () => (await sql(count, `%${text}`, 'active'))[0][0] === '1';
      const id = await push(db, queue, 1);
      const ended = gate();
      const handler = (job) => job.db.query(text).catch(() => ended.open(job.signal.reason.name));
      await running({ [queue]: { atomic, handler } }, { config }, async () => {
        await until(isRunning);
        await sql('SELECT qlog.queue_delete($1, $2)', queue, [id]);
        assert.equal(await ended, 'CancelledError');
        await until(async () => !(await isRunning()));
      });
    }
    await Promise.all([check(true), check(false), withPooler({}, (config) => check(true, config))]);
  },

  async 'a cancel frees the row of a handler that ignores its signal'(queue) {
    const [locked, marked] = [gate(), gate()];
    let late;
    await write({ db, queue }, 1);
    const id = await push(db, queue, 1);
    const handler = async (job) => {
      await job.db.query('UPDATE written SET n = 2 WHERE queue = $1', [queue]);
      locked.open();
      await marked;
      late = await write(job).catch((error) => error.name);
    };
    await running({ [queue]: handler }, {}, async () => {
      await locked;
      await sql('SELECT qlog.queue_delete($1, $2)', queue, [id]);
      await withClient(async (client) => {
        await client.query(`SET lock_timeout = '${process.env.PG_TEST_TIMEOUT_DEFAULT} s'`);
        await client.query('UPDATE written SET n = n + 10 WHERE queue = $1', [queue]);
      }).finally(marked.open);
    });
    assert.deepEqual([await written(queue), late], [[11], 'CancelledError']);
  },

  async 'after a cancel, a handler can read for a while, and clean up'() {
    async function check(atomic, config, triesLeft = 3) {
      const queue = await newQueue();
      const id = await push(db, queue, 1);
      const [began, ended] = [gate(), gate()];
      const outcome = (query) => query.catch((error) => `${error.name}: ${error.message}`);
      let deletedAt, readAt;
      const handler = async (job) => {
        const seen = [];
        job.signal.addEventListener('abort', () => write(job));
        began.open();
        while (!job.signal.aborted) seen[0] = await outcome(ask(job, 'SELECT 6, pg_sleep(0.2)'));
        seen.push(await outcome(write(job)), await outcome(job.db.query('COMMIT')));
        seen.push(await outcome(ask(job, 'SELECT 7')));
        readAt = performance.now();
        seen.push(await outcome(job.db.query('SELECT pg_sleep(1000)')));
        ended.open([...seen, await outcome(job.db.query('SELECT'))]);
      };
      const logged = await running({ [queue]: { atomic, handler } }, { config }, async () => {
        await began;
        deletedAt = performance.now();
        await sql('SELECT qlog.queue_delete($1, $2)', queue, [id]);
        await ended;
      });
      const [interrupted, refusal, commit, read, ...late] = await ended;

      // On a busy machine, the five seconds for reads can be over before the handler has read.
      const wasLate = read !== 7 && readAt - deletedAt > 5000;
      if (wasLate && triesLeft > 0) return check(atomic, config, triesLeft - 1);
      assert.match(refusal, /^CancelledError: the job was cancelled/);
      assert.deepEqual([interrupted, commit, read, ...late], [6, refusal, 7, refusal, refusal]);
      assert.deepEqual(await written(queue), []);
      assert.match(logged.join(), /a listener for the abort of a job has failed: .* cancelled/);
    }
    await Promise.all([check(true), check(false), withPooler({}, (config) => check(true, config))]);
  },

  async 'a cancelled handler does not read without the settings that it has made'(queue) {
    const id = await push(db, queue, 1);
    const ended = gate();
    const handler = async (job) => {
      await job.db.query("SELECT set_config('app.tenant', '7', true)");
      await sql('SELECT qlog.queue_delete($1, $2)', queue, [id]);
      await aborted(job);
      ended.open(await job.db.query('SELECT').catch((error) => error.name));
    };
    await running({ [queue]: handler }, {}, () => ended);
    assert.equal(await ended, 'CancelledError');
  },

  async 'a payload that does not parse is retried with retryInvalid'(queue) {
    const parsed = [];
    const payload = (n) => {
      parsed.push(n);
      throw n === 1 ? new TypeError('a newer form') : new Reject('never');
    };
    await pushBatch(db, queue, [1, 2]);
    await workOff(queue, { retryInvalid: true, payload, handler: write });
    assert.deepEqual(parsed.sort(), [1, 1, 2]);
    assert.match((await reasons(queue)).sort().join(), /not valid\ncaused by TypeError: a newer/);
    for (const option of ['atomic', 'retryInvalid']) {
      const handlers = { queue: { handler: write, [option]: 'false' } };
      assert.throws(() => new Runner({}, handlers), /must be true or false/);
    }
  },
});
