// Several services share a queue: what is done to one consumer group leaves the others alone.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { drizzle } = require('drizzle-orm/node-postgres');
const { Kysely, PostgresDialect } = require('kysely');
const { Client, Pool } = require('pg');
const { qlog, db, sql, until } = require('./support/database');
const { asAdmin, needJobs } = require('./support/pooler');
const { gate, runTests } = require('./support/running');

const { Runner, defineQueue, ensureQueue, push, pushBatch, queueCounts } = qlog;
const { deadLetters, jobCancel, jobReschedule, pauseQueue, resumeQueue } = qlog;

const BILLING = { group: 'billing' };
const SEARCH = { group: 'search' };
const TENANT = { options: '-c role=tenant' };

const ignore = () => {};
const newName = () => `q${randomUUID()}`;
const ofQueue = async (column, queue) =>
  (await sql(`SELECT ${column} FROM qlog.qlog_queues WHERE queue = $1`, queue))[0][0];
const groups = async (queue) =>
  (await sql('SELECT consumer_group FROM qlog.qlog_stat_consumer_groups WHERE queue = $1', queue))
    .flat()
    .sort();
const take = async (queue, group) =>
  (
    await sql('SELECT payload FROM qlog.queue_pop($1, 99, $2, auto_ack => true)', queue, group)
  ).flat();
const takeBoth = async (queue) => [await take(queue, 'billing'), await take(queue, 'search')];
const kill = (queue, group) =>
  sql(
    'SELECT qlog.queue_reject(lease_id, ARRAY[message_id]) FROM qlog.queue_pop($1, 9, $2)',
    queue,
    group,
  );

/** Returns a queue with a history, and only the groups billing and search. */
async function sharedQueue() {
  const options = { consumedRetention: '1 day', retryDelay: '0 s' };
  const queue = defineQueue(newName(), { options });
  await ensureQueue(db, queue, BILLING);
  await ensureQueue(db, queue, { ...SEARCH, startAt: 'new' });
  return queue.name;
}

async function withClient(config, action) {
  const client = new Client(config);
  await client.connect();
  return action(client).finally(() => client.end());
}

/** Drains a queue, and returns the payloads and what was logged. */
async function serve(queue, group, { create = false, config = {}, timeout } = {}) {
  const [seen, logged] = [[], []];
  const handlers = { [queue]: { handler: ({ payload }) => seen.push(payload), create } };
  const log = (text) => logged.push(text);
  await new Runner(config, handlers, { group, concurrency: 1, log }).drain({ timeout });
  return { seen, logged };
}

/** Takes a group through all the functions. */
async function steer(client, group) {
  const queue = newName();
  assert.equal(await ensureQueue(client, queue, { group, retryLimit: 3 }), true);
  await assert.rejects(ensureQueue(client, queue, { group: 'other' }), /startAt: 'oldest'/);
  assert.equal(await ensureQueue(client, queue, { group: 'other', startAt: 'oldest' }), false);
  await ensureQueue(client, queue, { group, retryLimit: null, concurrencyLimit: 5 });
  assert.deepEqual(await ofQueue('group_options', queue), { [group]: { concurrency_limit: 5 } });

  const [first, second] = await pushBatch(db, queue, [1, 2, 3]);
  assert.equal(await jobCancel(client, queue, first, { group }), true);
  assert.equal(await jobCancel(client, queue, first, { group }), false);
  assert.equal(await jobReschedule(client, queue, second, { group, delay: '1 h' }), true);
  assert.equal(await jobReschedule(client, queue, first, { group, delay: '1 h' }), false);
  await pauseQueue(client, queue, { group, side: 'pop' });
  assert.deepEqual([await take(queue, group), await take(queue, 'other')], [[], [1, 2, 3]]);
  await resumeQueue(client, queue, { group });
  assert.deepEqual((await serve(queue, group)).seen, [3]);
  const counts = { ready: 0, blocked: 0, leased: 0, delayed: 1, dead: 0, oldestReadyAge: null };
  assert.deepEqual(await queueCounts(client, queue, { group }), counts);
  assert.deepEqual(await deadLetters(client, queue, { group }), []);
}

const tests = {
  async 'each function takes a group in each library'() {
    const pool = new Pool();
    const knex = require('knex')({ client: 'pg', connection: {} });
    const kysely = new Kysely({ dialect: new PostgresDialect({ pool }) });
    try {
      for (const client of [pool, knex, drizzle(pool), kysely]) {
        await Promise.all(['42', 'null', "it's $1 qlog. {}"].map((group) => steer(client, group)));
      }
    } finally {
      await Promise.all([pool.end(), knex.destroy()]);
    }
  },

  async 'a cancelled dead letter stays in the backlog and history of others'() {
    const queue = await sharedQueue();
    const finished = await push(db, queue, 1);
    assert.deepEqual(await take(queue, 'search'), [1]);
    const waiting = await push(db, queue, 2);
    await kill(queue, 'billing');
    for (const id of [finished, waiting]) assert(await jobCancel(db, queue, id, BILLING));
    assert.deepEqual(await deadLetters(db, queue, BILLING), []);
    assert.deepEqual(await take(queue, 'search'), [2]);
    await sql("SELECT qlog.queue_seek($1, 'search', to_position => 0)", queue);
    assert.deepEqual(await take(queue, 'search'), [1, 2]);
  },

  async 'a rescheduled dead letter comes back only to its group'() {
    const queue = await sharedQueue();
    const id = await push(db, queue, 1);
    await take(queue, 'search');
    await kill(queue, 'billing');
    assert(await jobReschedule(db, queue, id, { ...BILLING, at: new Date() }));
    await until(async () => (await take(queue, 'billing')).length > 0);
    assert.deepEqual(await take(queue, 'search'), []);
  },

  async 'without a group all are meant'() {
    const queue = await sharedQueue();
    const [first, second] = await pushBatch(db, queue, [1, 2]);
    await assert.rejects(jobCancel(db, queue, first, 'billing'), /takes its options by name/);
    await assert.rejects(jobCancel(db, queue, first, ''), /write { group: '' }/);
    await assert.rejects(jobCancel(db, queue, first, { gruop: 'billing' }), /unknown options/);
    await assert.rejects(jobCancel(db, queue, first, { group: ['billing'] }), /must be a string/);
    assert.equal((await queueCounts(db, queue)).ready, 4);
    assert(await jobCancel(db, queue, first));
    assert(await jobReschedule(db, queue, second, { delay: '1 h' }));
    assert.deepEqual(await takeBoth(queue), [[], []]);
  },

  async 'a delayed push is not changed for one of several groups'() {
    const queue = await sharedQueue();
    const id = await push(db, queue, 1, { delay: '1 h' });
    const refused = { code: '0A000' };
    await assert.rejects(jobCancel(db, queue, id, BILLING), refused);
    await assert.rejects(jobReschedule(db, queue, id, { ...BILLING, delay: '1 s' }), refused);
    assert.equal((await queueCounts(db, queue, SEARCH)).delayed, 1);
  },

  async 'a restored job is steered by its old id'() {
    await needJobs();
    const queue = await sharedQueue();
    const [id, oldId] = [await push(db, queue, 1), randomUUID()];
    await qlog.jobSend(db, queue, id, 'go', true, BILLING);
    // qlog_finish_move() does this after a restore.
    await asAdmin(`UPDATE _qlog_jobs.steps SET first_id = '${oldId}' WHERE message_id = '${id}'`);
    assert(await jobReschedule(db, queue, oldId, { ...BILLING, delay: '1 h' }));
    assert.equal((await queueCounts(db, queue, BILLING)).delayed, 1);
    assert(await jobCancel(db, queue, oldId, BILLING));
    assert.equal((await queueCounts(db, queue, BILLING)).delayed, 0);
    assert.deepEqual(await take(queue, 'search'), [1]);
  },

  async 'each group has its own counts'() {
    const queue = await sharedQueue();
    await push(db, queue, 'dies');
    await kill(queue, 'billing');
    await pushBatch(db, queue, ['runs', 'is blocked'], { partitions: ['a', 'a'] });
    await sql("SELECT qlog.queue_pop($1, 1, 'billing', lease => '1 h')", queue);
    await jobReschedule(db, queue, await push(db, queue, 'put off'), { ...BILLING, delay: '1 h' });
    await push(db, queue, 'is delayed', { delay: '1 h' });
    const counts = async (group) => Object.values(await queueCounts(db, queue, group));
    assert.deepEqual((await counts(BILLING)).slice(0, 5), [0, 1, 1, 2, 1]);
    assert.deepEqual((await counts(SEARCH)).slice(0, 5), [4, 0, 0, 1, 0]);
    assert((await queueCounts(db, queue, SEARCH)).oldestReadyAge > 0);
  },

  async 'the pause of a group ends only with its own resume'() {
    const queue = await sharedQueue();
    await push(db, queue, 1);
    await pauseQueue(db, queue, BILLING);
    await resumeQueue(db, queue);
    await resumeQueue(db, queue, SEARCH);
    assert.deepEqual(await takeBoth(queue), [[], [1]]);
    await assert.rejects(pauseQueue(db, queue, { ...SEARCH, side: 'push' }), { code: '22023' });
    await resumeQueue(db, queue, { ...BILLING, side: 'pop' });
    assert.deepEqual(await take(queue, 'billing'), [1]);
  },

  async 'an unknown group is an error'() {
    const queue = await sharedQueue();
    const id = await push(db, queue, 1);
    const unknown = { code: '42704', message: /has no .*group.*one of \["billing","search"\]/ };
    for (const group of ['Billing', '']) {
      await assert.rejects(jobCancel(db, queue, id, { group }), unknown);
      await assert.rejects(jobReschedule(db, queue, id, { group, delay: '1 h' }), unknown);
      await assert.rejects(queueCounts(db, queue, { group }), unknown);
      await assert.rejects(deadLetters(db, queue, group ? { group } : {}), unknown);
      await assert.rejects(pauseQueue(db, queue, { group }), { code: '42704' });
      await assert.rejects(resumeQueue(db, queue, { group }), { code: '42704' });
    }
    assert.deepEqual(await takeBoth(queue), [[1], [1]]);
  },

  async 'a missing queue has no dead letters, and no job to cancel'() {
    const queue = newName();
    assert.deepEqual(
      [await deadLetters(db, queue), await deadLetters(db, queue, BILLING)],
      [[], []],
    );
    await assert.rejects(jobCancel(db, queue, randomUUID(), BILLING), /does not exist/);
    await withClient({}, async (client) => {
      await client.query('BEGIN');
      await push(client, queue, 1);
      assert.deepEqual(await deadLetters(client, queue), []);
    });
  },

  async 'a role that may only push is not told that the job is over'() {
    const queue = await sharedQueue();
    const id = await push(db, queue, 1);
    await sql("SELECT qlog.queue_grant($1, 'tenant', 'push')", queue);
    const cancel = withClient(TENANT, (client) => jobCancel(client, queue, id, BILLING));
    await assert.rejects(cancel, { code: '42501' });
  },

  async 'a group is the only one of a new queue'() {
    const orders = defineQueue(newName(), { options: { lease: '1 h', retryLimit: 9 } });
    for (const isNew of [true, false]) {
      assert.equal(await ensureQueue(db, orders, { ...BILLING, retryLimit: 3 }), isNew);
    }
    assert.deepEqual(await groups(orders.name), ['billing']);
    assert.deepEqual(await ofQueue('group_options', orders.name), { billing: { retry_limit: 3 } });

    // Another service has another idea of the queue, which must not reach the first.
    const other = defineQueue(orders.name, { options: { lease: '1 s' } });
    await ensureQueue(db, other, { ...SEARCH, startAt: 'new' });
    assert.deepEqual(await ofQueue('options', orders.name), { lease: '3600 s', retry_limit: 9 });

    const plain = newName();
    assert(await ensureQueue(db, plain, { group: '' }));
    assert.deepEqual(await groups(plain), ['']);
  },

  async 'a further group needs a start'() {
    const queue = await sharedQueue();
    await push(db, queue, 1);
    await assert.rejects(ensureQueue(db, queue, { group: 'oldest', retryLimit: 1 }), {
      code: '42704',
      message: /startAt: 'oldest'.*startAt: 'new'/,
    });
    assert.deepEqual(await groups(queue), ['billing', 'search']);
    const starts = { oldest: 'oldest', new: 'new', time: new Date(Date.now() - 3600e3) };
    for (const [group, startAt] of Object.entries(starts)) {
      await ensureQueue(db, queue, { group, startAt });
    }
    await ensureQueue(db, queue, { group: 'new', startAt: 'oldest' }); // This moves nothing.
    const taken = await Promise.all(Object.keys(starts).map((group) => take(queue, group)));
    assert.deepEqual(taken, [[1], [], [1]]);
  },

  async 'a migration sees its own groups'() {
    const [queue, fresh] = [await sharedQueue(), newName()];
    await withClient({}, async (client) => {
      await client.query('BEGIN');
      for (const each of [queue, fresh]) {
        await ensureQueue(client, each, { group: 'audit', startAt: 'oldest', retryLimit: 1 });
        await ensureQueue(client, each, { group: 'audit', retryLimit: null, rateLimit: 5 });
      }
      await client.query("SELECT queue_unsubscribe($1, 'search')", [queue]);
      await ensureQueue(client, queue, { ...SEARCH, startAt: 'oldest' });
      await client.query('COMMIT');
    });
    assert.deepEqual(await groups(queue), ['audit', 'billing', 'search']);
    for (const each of [queue, fresh]) {
      assert.deepEqual(await ofQueue('group_options', each), { audit: { rate_limit: 5 } });
    }
  },

  async 'a bad declaration changes nothing'() {
    const [queue, fresh] = [await sharedQueue(), newName()];
    for (const each of [queue, fresh]) {
      const declare = (more) => ensureQueue(db, each, { group: 'audit', startAt: 'new', ...more });
      await assert.rejects(declare({ retryDelay: '1 h' }), /cannot have retryDelay.*without group/);
      await assert.rejects(declare({ lease: null }), /cannot have lease/);
      await assert.rejects(declare({ rateLimit: 1, retryLimit: 'x' }), { code: /^22/ });
      await assert.rejects(declare({ startAt: 'first' }), { code: /^22/ });
      await assert.rejects(declare({ startAt: 0 }), /or a Date/);
      await assert.rejects(declare({ group: undefined }), /needs a group/);
    }
    assert.deepEqual([await groups(queue), await groups(fresh)], [['billing', 'search'], []]);
    assert.deepEqual(await ofQueue('group_options', queue), {});
  },

  async 'only a change needs the privilege manage'() {
    const queue = await sharedQueue();
    const declared = { ...BILLING, retryLimit: 3, rateLimit: 5, ratePeriod: '2 min' };
    await ensureQueue(db, queue, declared);
    await sql("SELECT qlog.queue_grant($1, 'tenant', 'pop')", queue);
    await withClient(TENANT, async (client) => {
      const declare = (options) => ensureQueue(client, queue, options);
      await declare(declared);
      await declare({ ...declared, startAt: 'oldest' });
      await declare({ ...SEARCH, retryLimit: null });
      await assert.rejects(declare({ ...BILLING, retryLimit: 4 }), { code: '42501' });
      await assert.rejects(declare({ group: 'audit', startAt: 'new' }), { code: '42501' });
      await assert.rejects(declare({ group: 'audit' }), /has no consumer group/);
    });
  },

  async 'services declare their groups at the same moment'() {
    const [queue, names, pool] = [newName(), ['audit', 'billing', 'search'], new Pool()];
    const declare = (group) =>
      ensureQueue(pool, queue, { group, startAt: 'oldest', retryLimit: group.length });
    const created = await Promise.all([...names, ...names].map(declare)).finally(() => pool.end());
    assert.equal(created.filter(Boolean).length, 1);
    assert.deepEqual(await groups(queue), names);
    const limits = names.map((name) => [name, { retry_limit: name.length }]);
    assert.deepEqual(await ofQueue('group_options', queue), Object.fromEntries(limits));
  },

  async 'create subscribes a missing group from the oldest message'() {
    const [queue, create] = [newName(), true];
    assert.deepEqual(await serve(queue, 'billing', { create }), { seen: [], logged: [] });
    await pushBatch(db, queue, [1, 2]);
    assert.deepEqual(await serve(queue, 'billing', { create }), { seen: [1, 2], logged: [] });
    const { seen, logged } = await serve(queue, 'search', { create });
    assert.deepEqual(seen, [1, 2]);
    assert.match(logged.join(), /^added the consumer group "search"/);
    assert.deepEqual(await groups(queue), ['billing', 'search']);
  },

  async 'create needs no privilege manage for a group that is there'() {
    const [queue, asTenant] = [await sharedQueue(), { create: true, config: TENANT }];
    await sql("SELECT qlog.queue_grant($1, 'tenant', 'pop')", queue);
    await push(db, queue, 1);
    const subscribe = `EXECUTE ON FUNCTION ${process.env.QLOG_SCHEMA}.queue_subscribe`;
    await asAdmin(`REVOKE ${subscribe} FROM PUBLIC`);
    const billing = serve(queue, 'billing', asTenant);
    await billing.finally(() => asAdmin(`GRANT ${subscribe} TO PUBLIC`));
    assert.deepEqual((await billing).seen, [1]);
    await assert.rejects(serve(queue, 'audit', asTenant), { code: '42704', message: /audit/ });
    await ensureQueue(db, queue, { autoSubscribe: true });
    assert.deepEqual((await serve(queue, 'audit', asTenant)).seen, [1]);
  },

  async 'a misspelled or forgotten group stops the runner'() {
    const queue = await sharedQueue();
    const missing = { code: '42704', message: /consumer group/ };
    for (const [group, create] of [
      ['Billing', false],
      [undefined, false],
      [undefined, true],
    ]) {
      const runner = new Runner({}, { [queue]: { handler: ignore, create } }, { group });
      await assert.rejects(runner.run(), missing);
      await assert.rejects(runner.drain(), missing);
    }
    assert.deepEqual(await groups(queue), ['billing', 'search']);
  },

  async 'a runner stops when its group is dropped'() {
    const [queue, started, mayEnd] = [await sharedQueue(), gate(), gate()];
    await push(db, queue, 1);
    const handler = () => {
      started.open();
      return mayEnd;
    };
    const runner = new Runner(
      {},
      { [queue]: { handler, create: true } },
      { ...BILLING, log: ignore },
    );
    const ended = assert.rejects(runner.run(), { code: '42704', message: /billing/ });
    await started;
    await sql("SELECT qlog.queue_unsubscribe($1, 'billing', force => true)", queue);
    mayEnd.open();
    await ended;
    assert.deepEqual([await groups(queue), await take(queue, 'search')], [['search'], [1]]);
  },

  async 'a runner knows the last attempt of its group'() {
    const queue = await sharedQueue();
    await ensureQueue(db, queue, { retryLimit: 1 });
    await ensureQueue(db, queue, { group: 'audit', startAt: 'new', retryLimit: 0 });
    await ensureQueue(db, queue, { ...BILLING, retryLimit: 2 });
    await push(db, queue, 1);
    for (const [limit, group] of ['audit', 'search', 'billing'].entries()) {
      const seen = [];
      const fail = ({ isLastAttempt }) => {
        seen.push(isLastAttempt);
        throw new Error('no tax rate');
      };
      const onDeath = ({ attempt }) => seen.push(`died in attempt ${attempt}`);
      await new Runner({}, { [queue]: fail }, { group, onDeath, log: ignore }).drain();
      assert.deepEqual(seen, [...Array(limit).fill(false), true, `died in attempt ${limit + 1}`]);
    }
  },

  async 'drain leaves the jobs of a paused group'() {
    const queue = await sharedQueue();
    await push(db, queue, 1);
    await pauseQueue(db, queue, BILLING);
    assert.deepEqual((await serve(queue, 'billing')).seen, []);
    assert.deepEqual((await serve(queue, 'search')).seen, [1]);
  },

  async 'drain names the limit of its group'() {
    const queue = await sharedQueue();
    await ensureQueue(db, queue, { ...BILLING, rateLimit: 1, ratePeriod: '1 h' });
    await pushBatch(db, queue, [1, 2]);
    await assert.rejects(serve(queue, 'billing', { timeout: '3 s' }), /held back by rate_limit/);
  },
};

// One test revokes a function from everybody for a moment, so they run one at a time.
runTests(tests, 1);
