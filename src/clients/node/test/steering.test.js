// Steering queues and jobs, declared and defined queues, the hook onDeath, and the fields of logs.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { drizzle } = require('drizzle-orm/node-postgres');
const { Kysely, PostgresDialect } = require('kysely');
const { Client, Pool } = require('pg');
const { qlog, db, sql, until, newQueue, stat } = require('./support/database');
const { asAdmin, needJobs } = require('./support/pooler');
const { running, emptied, workOff, gate, range, runTests } = require('./support/running');

const { Reject, Runner, Snooze, defineQueue, ensureQueue, push, pushBatch, queueCounts } = qlog;
const { deadLetters, jobCancel, jobReschedule, pauseQueue, redrive, resumeQueue } = qlog;

// The tests run side by side, so a transaction needs a connection of its own.
async function openFlowAndCommit(queue) {
  const client = new Client();
  await client.connect();
  try {
    await client.query('BEGIN');
    await qlog.flowOpen(client, queue, 3);
    await client.query('COMMIT');
  } finally {
    await client.end();
  }
}

const ignore = () => {};
const fail = () => Promise.reject(new Error('broken'));
const reject = () => Promise.reject(new Reject('no'));
const column = async (name, queue) =>
  (await sql(`SELECT ${name} FROM qlog.qlog_queues WHERE queue = $1`, queue))[0]?.[0];

/** Takes a queue through all the functions. */
async function steer(client, queue) {
  assert.equal(
    await ensureQueue(client, queue, { retryLimit: 0, lease: '1 h', delay: null }),
    true,
  );
  assert.equal(await ensureQueue(client, queue, { retryLimit: null, ordered: false }), false);
  assert.deepEqual(await column('options', queue), {
    lease: '3600 s',
    ordered: false,
    retry_limit: 12,
  });

  await assert.rejects(pauseQueue(client, queue), /needs a side/);
  await pauseQueue(client, queue, { side: 'both' });
  await resumeQueue(client, queue, { side: 'push' });
  assert.equal(await column('paused', queue), 'pop');
  await resumeQueue(client, queue);

  const keyed = await push(client, queue, 0, { partition: 7 });
  const state = async () =>
    (await sql('SELECT state FROM qlog.qlog_messages WHERE queue = $1', queue))[0][0];
  for (const group of [undefined, '']) {
    await pauseQueue(client, queue, { partition: 7, group });
    assert.equal(await state(), 'paused');
    await resumeQueue(client, queue, { partition: 7, group });
    assert.equal(await state(), 'ready');
  }
  await assert.rejects(pauseQueue(client, queue, { partition: 7, side: 'pop' }), /takes no side/);
  await assert.rejects(resumeQueue(client, queue, { partition: undefined }), /must be a key/);
  await jobCancel(client, queue, keyed);

  const ids = await pushBatch(client, queue, [1, 2, 3, 2n ** 60n, 5]);
  assert.equal(await jobCancel(client, queue, ids[0]), true);
  assert.equal(await jobCancel(client, queue, ids[0]), false);
  assert.equal(await jobReschedule(client, queue, ids[0], { delay: '1 h' }), false);
  assert.equal(await jobReschedule(client, queue, ids[1], { delay: '1 h' }), true);
  const at = new Date(Date.now() + 7200e3);
  assert.equal(await jobReschedule(client, queue, ids[2], { at }), true);
  assert.deepEqual(
    await sql(
      'SELECT visible_at FROM qlog.qlog_messages WHERE queue = $1 AND message_id = $2',
      queue,
      ids[2],
    ),
    [[at]],
  );
  await sql(
    `SELECT qlog.queue_reject(lease_id, ARRAY[message_id], reason => 'no')
     FROM qlog.queue_pop($1, 9)`,
    queue,
  );

  const [letter, ...others] = await deadLetters(client, queue, { limit: 1 });
  assert.deepEqual(
    [letter.queue, letter.message_id, letter.payload, letter.reason, others],
    [queue, ids[3], 2n ** 60n, 'no', []],
  );
  assert(letter.died_at instanceof Date);
  assert.equal(await redrive(client, queue, { ids: [] }), 0);
  assert.equal(await redrive(client, queue, { ids: [ids[4]] }), 1);
  const { oldestReadyAge, ...counts } = await queueCounts(client, queue);
  assert.deepEqual(counts, { ready: 1, blocked: 0, leased: 0, delayed: 2, dead: 1 });
  assert.equal(typeof oldestReadyAge, 'number');
  assert.equal(await redrive(client, queue), 1);
  await sql('SELECT qlog.queue_drop($1)', queue);
}

/** Returns what the hook has got for one message of a queue without retries. */
async function deathsOf(handler, payload = 1) {
  const queue = await newQueue({ retry_limit: 0 });
  const id = await push(db, queue, payload);
  const deaths = [];
  await workOff(queue, handler, {
    async onDeath(job, error) {
      assert.deepEqual(
        [job.queue, job.messageId, job.payload, job.db],
        [queue, id, payload, undefined],
      );
      deaths.push(`${await stat(queue, 'dead')} ${error.code ?? error.message}`);
    },
  });
  return deaths.join();
}

runTests({
  async 'a name stays text in each library'() {
    const pool = new Pool();
    const knex = require('knex')({ client: 'pg', connection: {} });
    const kysely = new Kysely({ dialect: new PostgresDialect({ pool }) });
    try {
      for (const client of [pool, knex, drizzle(pool), kysely]) {
        await Promise.all(['42', 'true', 'null', '{a}'].map((queue) => steer(client, queue)));
      }
    } finally {
      await Promise.all([pool.end(), knex.destroy()]);
    }
  },

  async 'the name of a step stays text'(queue) {
    await needJobs();
    const names = ['42', 'true', 'null', '{a}'];
    const id = await push(db, queue, 1);
    await workOff(queue, async (job) => {
      for (const name of names) await job.step(name, ignore);
      await reject();
    });
    assert.deepEqual(
      (await qlog.jobSteps(db, queue, id)).map(({ name }) => name),
      names,
    );
  },

  async 'a restored job is steered by its old id'(queue) {
    await needJobs();
    const [id, oldId] = [await push(db, queue, 1), randomUUID()];
    await qlog.jobSend(db, queue, id, 'go');
    await workOff(queue, reject);
    // qlog_finish_move() does this after a restore.
    await asAdmin(`UPDATE _qlog_jobs.steps SET first_id = '${oldId}' WHERE message_id = '${id}'`);
    assert.equal(await redrive(db, queue, { ids: [oldId] }), 1);
    assert.equal(await jobReschedule(db, queue, oldId, { delay: '1 h' }), true);
    assert.equal(await stat(queue, 'delayed'), '1');
    assert.equal(await jobCancel(db, queue, oldId), true);
    assert.equal(await stat(queue, 'delayed'), '0');
  },

  async 'steering commits with the transaction'(queue) {
    const pool = new Pool();
    const client = await pool.connect();
    const id = await push(db, queue, 1);
    await client.query('BEGIN');
    await jobCancel(client, queue, id);
    await ensureQueue(client, `${queue} new`);
    await client.query('ROLLBACK');
    client.release();
    await pool.end();
    assert.equal((await queueCounts(db, queue)).ready, 1);
    await assert.rejects(queueCounts(db, `${queue} new`), { code: '42704' });
  },

  async 'a redrive goes only to the group that failed'(queue) {
    await sql("SELECT qlog.queue_subscribe($1, g) FROM unnest('{a,b}'::text[]) AS g", queue);
    await push(db, queue, Buffer.from([0, 92]));
    await new Runner({}, { [queue]: ignore }, { group: 'a' }).drain();
    await new Runner({}, { [queue]: reject }, { group: 'b', log: ignore }).drain();
    assert.deepEqual(await deadLetters(db, queue, { group: 'a' }), []);
    const [letter] = await deadLetters(db, queue, { group: 'b' });
    assert.deepEqual(letter.payload_bytes, Buffer.from([0, 92]));
    assert.equal(await redrive(db, queue, { group: 'b' }), 1);
    assert.deepEqual(
      await sql(
        "SELECT consumer_group FROM qlog.qlog_messages WHERE queue = $1 AND consumer_group <> ''",
        queue,
      ),
      [['b']],
    );
  },

  async 'a dead letter has its bytes in any bytea_output, and no false time'(queue) {
    const bytes = Buffer.from([0, 92, 97, 255]);
    await push(db, queue, bytes);
    await workOff(queue, reject);
    const pool = new Pool();
    const client = await pool.connect();
    try {
      await client.query('BEGIN; SET LOCAL bytea_output = escape');
      assert.deepEqual((await deadLetters(client, queue))[0].payload_bytes, bytes);

      // A damaged letter has no time.
      const query = client.query.bind(client);
      client.query = async (...args) => {
        const result = await query(...args);
        const text = JSON.stringify(result.rows).replace(/(died_at\\*":)\\*"[^"]*"/, '$1null');
        return { rows: JSON.parse(text) };
      };
      assert.equal((await deadLetters(client, queue))[0].died_at, null);
    } finally {
      client.release(true);
      await pool.end();
    }
  },

  async 'bad arguments'(queue) {
    const id = await push(db, queue, 1);
    await assert.rejects(ensureQueue(db, queue, { ordered: true, retryLimt: 1 }), /retry_limt/);
    assert.equal((await column('options', queue)).ordered, undefined);
    await assert.rejects(ensureQueue(db, queue, { lease: 30000 }), /needs a unit/);
    await assert.rejects(ensureQueue(db, queue, { partitionRatePeriod: 30000 }), /needs a unit/);
    await assert.rejects(ensureQueue(db, queue, { retryLimit: Infinity }), /cannot be Infinity/);
    await assert.rejects(ensureQueue(db, undefined), /must be a string/);
    await assert.rejects(pauseQueue(db, queue, { side: 'left' }), { code: '22023' });
    await assert.rejects(redrive(db, queue, { ids: null }), /must be an array/);
    await assert.rejects(redrive(db, queue, { ids: undefined }), /omit it/);
    await assert.rejects(redrive(db, queue, { id }), /unknown options: id/);
    const byName = /takes its options by name, in one object as argument/;
    await assert.rejects(redrive(db, queue, []), byName);
    await assert.rejects(redrive(db, queue, undefined, { group: 'billing' }), byName);
    await assert.rejects(deadLetters(db, queue, 10), byName);
    await assert.rejects(jobCancel(db, queue, id, {}, 'billing'), byName);
    await assert.rejects(push(db, queue, 1, new Date()), byName);
    await assert.rejects(defineQueue(queue).push(db, 1, 5000), byName);
    await assert.rejects(jobReschedule(db, queue, id, {}), /either/);
    await assert.rejects(jobReschedule(db, queue, id, { at: new Date(), delay: '1 s' }), /either/);
    assert.throws(() => new Runner({}, { q: { handler: ignore, create: 'yes' } }), /an object/);
    assert.throws(() => new Runner({}, { q: ignore }, { onDeath: 1 }), /onDeath must be/);
    const { Iterator } = globalThis;
    delete globalThis.Iterator;
    assert.throws(() => new Runner({}, { q: ignore }), /needs Node.js 26/);
    globalThis.Iterator = Iterator;
    const twice = defineQueue('q').handler(ignore);
    assert.throws(() => new Runner({}, [twice, twice]), /two handlers/);
    const wrong = { [`${queue} new`]: { handler: ignore, create: { retryLimt: 1 } } };
    await assert.rejects(new Runner({}, wrong).run(), /retry_limt/);
  },

  async 'only a change of an option needs the privilege manage'(queue) {
    const options = { lease: '2 min', maxBytes: '1 MB', ordered: 'yes' };
    await ensureQueue(db, queue, { ...options, retentionBytes: 1 });
    await sql("SELECT qlog.queue_grant($1, 'tenant', 'pop')", queue);
    const pool = new Pool();
    const client = await pool.connect();
    try {
      await client.query('BEGIN; SET LOCAL ROLE tenant');
      assert.equal(await ensureQueue(client, queue, { ...options, retention: 'off' }), false);
      await assert.rejects(ensureQueue(client, queue, { lease: '3 min' }), { code: '42501' });
    } finally {
      client.release(true);
      await pool.end();
    }
    await ensureQueue(db, queue, { retentionBytes: 'off' });
    assert.equal((await column('options', queue)).retention_bytes, undefined);
  },

  async 'many create the same queue at once'(queue) {
    const pool = new Pool();
    const options = { numbered: true, retryLimit: 7 };
    const created = await Promise.all(range(6).map(() => ensureQueue(pool, `${queue} a`, options)));
    await pool.end();
    assert.equal(created.filter(Boolean).length, 1);

    const handlers = Object.fromEntries(
      [queue, `${queue} b`, `${queue} c`].map((name) => [
        name,
        { handler: ignore, create: options },
      ]),
    );
    await Promise.all(range(3).map(() => new Runner({}, handlers).drain()));
    assert.equal((await column('options', `${queue} c`)).retry_limit, 7);
    assert.equal((await column('options', queue)).retry_limit, 1);
  },

  async 'a defined queue is created before its first tick'(queue) {
    const numbers = defineQueue(`${queue} new`, { payload: Number, options: { retryLimit: 7 } });
    const batches = defineQueue(`${queue} batches`);
    const seen = new Set();
    const handlers = [
      numbers.handler(({ payload }) => seen.add(payload)),
      batches.batchHandler(({ jobs }) => seen.add(jobs.length), { batch: 9 }),
    ];
    const schedules = [numbers.schedule({ name: queue, cron: '* * * * * *', payload: '10' })];
    await running(handlers, { schedules }, async () => {
      await until(() => seen.has(10));
      await numbers.push(db, '20');
      await batches.pushBatch(db, [1, 2, 3]);
      await until(() => seen.has(20) && seen.has(3));
    });
    assert.equal((await column('options', numbers.name)).retry_limit, 7);
  },

  async 'assertPushed compares what a push would store'(queue) {
    class Mail {
      at = new Date(0);
      copy = undefined;
    }
    const mails = defineQueue(queue);
    await mails.push(db, new Mail(), { partition: 7 });
    for (const each of [queue, mails]) {
      await qlog.assertPushed(db, each, { payload: new Mail(), partition: 7, count: 1 });
      await qlog.assertPushed(db, each, { payload: {}, count: 0 });
    }
  },

  async 'each function takes a defined queue'(queue) {
    await needJobs();
    const numbers = defineQueue(queue, { options: { retryLimit: 9, lease: '1 h' } });
    const id = await push(db, numbers, 1);
    assert.equal(await ensureQueue(db, numbers, { lease: '5 s' }), false);
    const { retry_limit, lease } = await column('options', queue);
    assert.deepEqual([retry_limit, lease], [9, '5 s']);
    await pushBatch(db, numbers, [2]);
    await assert.rejects(qlog.flowOpen(db, numbers, 3), /needs a transaction/);
    await assert.rejects(qlog.flowOpen(db, numbers, 3, { deadline: '1 h' }), /needs a transaction/);
    await openFlowAndCommit(numbers);
    assert.equal((await sql('SELECT FROM qlog.job_flows WHERE queue = $1', queue)).length, 1);
    await pauseQueue(db, numbers, { side: 'both' });
    await resumeQueue(db, numbers);
    assert.equal(await qlog.jobSend(db, numbers, id, 'go'), 'sent');
    assert.equal((await qlog.jobSteps(db, numbers, id)).length, 1);
    assert.equal(await jobReschedule(db, numbers, id, { delay: '1 h' }), true);
    assert.equal((await qlog.jobStatus(db, numbers, id)).state, 'delayed');
    assert.equal((await queueCounts(db, numbers)).delayed, 1);
    assert.equal(await qlog.jobRestart(db, numbers, id), false);
    assert.deepEqual([await deadLetters(db, numbers), await redrive(db, numbers)], [[], 0]);
    assert.equal(await jobCancel(db, numbers, id), true);

    const seen = [];
    const handler = numbers.handler(({ payload }) => seen.push(payload), { create: false });
    const runner = new Runner({}, [handler]);
    await runner.drain();
    const pool = new Pool();
    await runner.runJob(pool, numbers, 4).finally(() => pool.end());
    assert.deepEqual(seen.sort(), [2, 3, 4]);
  },

  async 'no other object is a queue, unless it stands for a text'(queue) {
    await needJobs();
    for (const wrong of [{ name: queue }, [queue], ignore, Promise.resolve(queue)]) {
      await assert.rejects(qlog.flowOpen(db, wrong, 1), /come from defineQueue/);
      await assert.rejects(push(db, wrong, 1), /come from defineQueue/);
      await assert.rejects(qlog.assertPushed(db, wrong, { count: 0 }), /come from defineQueue/);
    }
    for (const name of [Buffer.from(queue), { toPostgres: () => queue }, Object(queue)]) {
      await push(db, name, 1);
    }
    await qlog.assertPushed(db, queue, { count: 3 });
    const messageId = await push(db, 4711, 1);
    await qlog.assertPushed(db, '4711', { messageId });
  },

  async 'each kind of push creates a defined queue with its options'(name) {
    await needJobs();
    const producer = new qlog.Producer({});
    const uses = [
      (queue) => queue.push(db, 1),
      (queue) => push(db, queue, Buffer.from('1'), { dedupId: 'a', onDuplicate: 'replace' }),
      (queue) => queue.pushBatch(db, [1, 2]),
      (queue) => producer.push(queue, 1),
      (queue) => Promise.all([name, queue, name, queue].map((each) => producer.push(each, 1))),
      openFlowAndCommit,
      async (queue) => {
        const client = new Client();
        await client.connect();
        await client.query('BEGIN');
        await queue.push(client, 1, { flow: await qlog.flowOpen(client, name, 0) });
        await client.query('ROLLBACK');
        await queue.push(client, 2).finally(() => client.end());
      },
      (queue) => {
        const schedules = [queue.schedule({ name: 's', cron: '* * * * * *', payload: 1 })];
        const messages = () => sql('SELECT FROM qlog.qlog_messages WHERE queue = $1', queue.name);
        return running({}, { schedules }, () => until(async () => (await messages()).length));
      },
    ];
    try {
      for (const [n, use] of uses.entries()) {
        for (const rateLimit of [1, 2]) {
          await use(defineQueue(`${name} ${n}`, { options: { rateLimit, delay: null } }));
          assert.equal((await column('options', `${name} ${n}`)).rate_limit, 1);
        }
      }
    } finally {
      await producer.close();
    }
  },

  async 'a runner warns until the declared options are set'(queue) {
    const limits = { maxBytes: '10 MB', retention: 'none', dedupWindow: 'off' };
    const options = { lease: '2 min', ordered: true, dedupUntil: 'window', ...limits };
    const numbers = defineQueue(`${queue} new`, { options });
    await push(db, numbers.name, 1);
    const logged = [];
    const log = (text, error) => logged.push(/ensureQueue.*declared (.*)/.exec(text + error)?.[1]);
    const runner = new Runner({}, [numbers.handler(ignore)], { log });
    await runner.drain();
    await ensureQueue(db, numbers.name, { ...options, lease: '3 min' });
    await runner.drain();
    await ensureQueue(db, numbers.name, options);
    await runner.drain();
    assert.deepEqual(logged, ['dedup_until, dedup_window, lease, max_bytes, ordered', 'lease']);
  },

  async 'a follow-up in runJob has no flow'() {
    await needJobs();
    const runner = new Runner({}, { sums: (job) => qlog.flowMembers(job.db, job.flowId) });
    const pool = new Pool();
    const ended = runner.runJob(pool, 'sums', 1).finally(() => pool.end());
    await assert.rejects(ended, /flow is missing.*drain/);
  },

  async 'the hook sees each kind of death'() {
    await needJobs();
    await sql('CREATE TABLE IF NOT EXISTS deferred (n int UNIQUE INITIALLY DEFERRED)');
    const badCommit = (job) => job.db.query('INSERT INTO deferred VALUES (1), (1)');
    const hang = ({ signal }) => sleep(60e3, null, { signal });
    assert.equal(await deathsOf(fail), '1 broken');
    assert.equal(await deathsOf(reject), '1 no');
    assert.equal(await deathsOf({ handler: fail, batch: 5 }), '1 broken');
    assert.equal(await deathsOf(badCommit), '1 23505');
    assert.match(await deathsOf({ handler: ignore, payload: fail }), /^1 the payload is not valid/);
    assert.match(await deathsOf({ handler: () => ignore, outcomes: true }), /^1 .*result/);
    assert.match(await deathsOf({ handler: hang, timeout: '20 ms' }), /^1 .*time limit/);
    assert.match(await deathsOf((job) => job.step('big', () => 'x'.repeat(2 << 20))), /^1 .*big/);
    assert.match(await deathsOf(() => Promise.reject(new Snooze('soon'))), /^1 22007/);
  },

  async 'a slow hook takes no slot, and the stop waits for it'(queue) {
    await pushBatch(db, queue, [1, 2]);
    const mayEnd = gate();
    const attempts = [];
    const onDeath = async ({ attempt }) => {
      await mayEnd;
      await sleep(100);
      attempts.push(attempt);
      throw new Error('of the hook');
    };
    const logged = await running({ [queue]: fail }, { concurrency: 1, onDeath }, async () => {
      await emptied(queue);
      mayEnd.open();
    });
    assert.deepEqual(attempts, [2, 2]);
    assert.equal(logged.filter((text) => /onDeath has failed.*of the hook/.test(text)).length, 2);
  },

  async 'a hook that hangs does not outlast the stop'(queue) {
    await push(db, queue, 1);
    const called = gate();
    const onDeath = () => new Promise(() => called.open(true));
    await running({ [queue]: reject }, { onDeath, shutdownTimeout: '10 ms' }, () => called);
    assert.equal(await stat(queue, 'dead'), '1');
  },

  async 'records have fields, however the logger declares its parameters'(queue) {
    const message_id = await push(db, queue, 1);
    const records = [];
    await workOff(queue, fail, {
      log: (_text, _error, level, fields) => records.push([level, fields]),
    });
    assert.deepEqual(records, [
      [undefined, { queue, message_id, attempt: 1 }],
      [undefined, { queue, message_id, attempt: 2 }],
      ['error', { queue, message_id, attempt: 2 }],
    ]);

    await push(db, queue, 2);
    const lengths = [];
    await workOff(queue, reject, { log: (...entry) => lengths.push(entry.length) });
    assert.deepEqual(lengths, [4, 4]);
  },
});
