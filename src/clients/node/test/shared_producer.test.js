// The class Producer: sharing, locks, its limit of memory, its end, and its connection.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const pg = require('pg');
const { lockWaitMs } = require('../lib/rules/sharing');
const { qlog, sql, stat, until } = require('./support/database');
const { askAllSessions, withPooler } = require('./support/pooler');
const { Relay } = require('./support/relay');
const { range, runTests } = require('./support/running');

const { OutcomeUnknown, Producer, ProducerFull, defineQueue, push, pushBatch } = qlog;
const isPooled = process.env.PGDATABASE === 'pooled';

async function withProducer(config, options, action) {
  const producer = new Producer(config, options);
  return action(producer).finally(() => producer.close());
}

async function withClient(action) {
  const client = new pg.Client();
  await client.connect();
  return action(client).finally(() => client.end());
}

async function withRelay(queue, action) {
  const relay = await Relay.open(queue);
  return action(relay).finally(() => relay.close());
}

const popped = (queue) =>
  sql('SELECT message_id, payload FROM qlog.queue_pop($1::text, 1000, auto_ack => true)', queue);

/** Begins a transaction that creates a queue. A push into it must wait for that transaction. */
async function lockedQueue(holder) {
  const queue = `locked ${randomUUID()}`;
  await holder.query(`BEGIN; SELECT ${process.env.QLOG_SCHEMA}.queue_create('${queue}')`);
  return queue;
}

/** The holder of a lock awaits the producer, of whose pushes only the fourth needs that lock. */
const assertOnlyOneMeetsTheLock = (queue, config) =>
  withClient((holder) =>
    withProducer(config, { lockTimeout: '300 ms' }, async (producer) => {
      const locked = await lockedQueue(holder);
      const pushes = range(8).map((n) => producer.push(n === 4 ? locked : queue, n));
      const endings = await Promise.allSettled(pushes);
      await holder.query('ROLLBACK');
      assert.equal(endings[3].reason.code, '55P03');
      const payloads = (await popped(queue)).map(([, payload]) => payload);
      assert.deepEqual(payloads, [1, 2, 3, 5, 6, 7, 8]);
    }),
  );

/** Begins a transaction that pushes a dedup id, and returns the id of its message. */
async function openPush(holder, queue, dedupId) {
  await holder.query('BEGIN');
  return push(holder, queue, 'first', { dedupId });
}

const payloadsOf = async (queue) => (await popped(queue)).map(([, payload]) => payload);

runTests({
  'pushes share statements, and each gets its own id in order': (queue) =>
    withRelay(queue, (relay) =>
      withProducer(relay.config, {}, async (producer) => {
        const ids = await Promise.all(range(250).map((n) => producer.push(defineQueue(queue), n)));
        assert.equal(relay.statements, 3);
        assert.deepEqual(
          await popped(queue),
          ids.map((id, index) => [id, index + 1]),
        );
      }),
    ),

  'a caller may reuse its buffer at once': (queue) =>
    withProducer({}, {}, async (producer) => {
      const buffer = Buffer.alloc(1);
      await Promise.all(range(2).map((n) => producer.push(queue, buffer.fill(n))));
      const rows = await sql('SELECT payload_bytes FROM qlog.queue_pop($1::text, 9)', queue);
      assert.deepEqual(rows.flat(), [Buffer.of(1), Buffer.of(2)]);
    }),

  'more mixes of options than are kept prepared': (queue) =>
    withProducer({}, {}, async (producer) => {
      for (const mix of range(64, 0)) {
        const all = { partition: 'p', dedupId: mix, headers: 1, ttl: '1 h', delay: '0 s' };
        const entries = Object.entries(all).filter((_, bit) => mix & (1 << bit));
        await producer.push(queue, mix < 32 ? mix : Buffer.of(mix), Object.fromEntries(entries));
      }
      assert.equal(await stat(queue, 'pushed'), '64');
    }),

  'only the push that waits for a lock fails': (queue) => assertOnlyOneMeetsTheLock(queue, {}),

  async 'behind a pooler too, whose other clients keep their settings'(queue) {
    if (isPooled) return 'skipped';
    return withPooler({}, async (config) => {
      await assertOnlyOneMeetsTheLock(queue, config);
      const ask = `SELECT current_setting('lock_timeout') AS a, current_setting('plan_cache_mode'),
                          count(*) FROM pg_prepared_statements`;
      assert.deepEqual(await askAllSessions(config, ask), ['0 auto 0']);
    });
  },

  'a push outlasts a lock for which its group would not wait': (queue) =>
    withClient((holder) =>
      withProducer({}, { lockTimeout: null }, async (producer) => {
        const locked = await lockedQueue(holder);
        const pushes = [producer.push(queue, 1), producer.push(locked, 2)];
        await pushes[0];
        await holder.query('SELECT pg_sleep(0.2); COMMIT');
        const id = await pushes[1];
        assert.deepEqual(await popped(locked), [[id, 2]]);
      }),
    ),

  'only the push that waits for a dedup id fails': (queue) =>
    withClient((holder) =>
      withProducer({}, { lockTimeout: '300 ms' }, async (producer) => {
        await openPush(holder, queue, 2);
        const pushes = range(4).map((n) => producer.push(queue, n, { dedupId: n }));
        const endings = await Promise.allSettled(pushes);
        await holder.query('COMMIT');
        assert.equal(endings[1].reason.code, '55P03');
        assert.deepEqual(await payloadsOf(queue), [1, 3, 4, 'first']);
      }),
    ),

  'a push that waits for a dedup id holds up no other, and gets the id of the winner': (queue) =>
    withClient((holder) =>
      withProducer({}, { lockTimeout: null }, async (producer) => {
        const winner = await openPush(holder, queue, 'x');
        const loser = producer.push(queue, 'second', { dedupId: 'x' });
        await producer.push(queue, 'other', { dedupId: 'y' });
        await producer.push(queue, 'plain');
        await holder.query('COMMIT');
        assert.equal(await loser, winner);
        assert.deepEqual(await payloadsOf(queue), ['other', 'plain', 'first']);
      }),
    ),

  'pushes that wait for one dedup id keep their order': (queue) =>
    withClient((holder) =>
      withProducer({}, { lockTimeout: null }, async (producer) => {
        await openPush(holder, queue, 'x');
        const options = { dedupId: 'x', onDuplicate: 'replace' };
        const waiting = range(2).map((n) => producer.push(queue, n, options));
        await producer.push(queue, 'other');
        await holder.query('ROLLBACK');
        await Promise.all(waiting);
        assert.deepEqual(await payloadsOf(queue), ['other', 2]);
      }),
    ),

  'pushes that have stood behind a lock do not wait for it again'() {
    assert.equal(lockWaitMs(2000, 1, 5), 2000);
    assert.equal(lockWaitMs(2000, 8, 5), 50);
    assert.equal(lockWaitMs(2000, 1, 2001), 1);
    assert.equal(lockWaitMs(0, 1, 2001), 0);
  },

  'a full producer refuses pushes until it has room again': (queue) =>
    withProducer({}, { maxBytes: 10_000 }, async (producer) => {
      const pushes = range(5).map(() => producer.push(queue, 'x'.repeat(2000)));
      const endings = await Promise.allSettled(pushes);
      const areRefused = endings.map(({ reason }) => reason instanceof ProducerFull);
      assert.deepEqual(areRefused, [false, false, false, true, true]);
      await producer.push(queue, 'x'.repeat(20_000)); // One alone may be larger.
      assert.equal(await stat(queue, 'pushed'), '4');
    }),

  async 'close waits for the earlier pushes, and refuses later ones'(queue) {
    const producer = new Producer();
    for (const n of range(150)) producer.push(queue, n);
    const closing = producer.close();
    await assert.rejects(producer.push(queue, 0), /the producer is closed/);
    await closing;
    assert.equal(await stat(queue, 'pushed'), '150');
  },

  'a silent connection is given up, and the outcome is unknown': (queue) =>
    withRelay(queue, (relay) =>
      withProducer(relay.config, {}, async (producer) => {
        relay.fault = () => (relay.statements === 1 ? 'hang' : undefined);
        await assert.rejects(producer.push(queue, 1), (error) => {
          assert.match(error.message, /outcome of the push is unknown: .* has fallen silent/);
          return error instanceof OutcomeUnknown;
        });
        const id = await producer.push(queue, 2);
        assert.deepEqual(await popped(queue), [[id, 2]]);
      }),
    ),

  async 'a connection that ends while it is idle fails no push'(queue) {
    if (isPooled) return 'skipped';
    return withProducer({ application_name: queue }, {}, async (producer) => {
      const sessions = 'FROM pg_stat_activity WHERE application_name = $1';
      await producer.push(queue, 1);
      await sql(`SELECT pg_terminate_backend(pid) ${sessions}`, queue);
      await until(async () => (await sql(`SELECT ${sessions}`, queue)).length === 0);
      await producer.push(queue, 2);
      assert.equal(await stat(queue, 'pushed'), '2');
    });
  },

  async 'it tries each host, and without any the outcome is known'(queue) {
    const absent = { host: __dirname };
    await withProducer([absent, {}], {}, (producer) => producer.push(queue, 1));
    await withProducer(absent, {}, (producer) =>
      Promise.all(
        range(150).map((n) => assert.rejects(producer.push(queue, n), { code: 'ENOENT' })),
      ),
    );
    assert.equal(await stat(queue, 'pushed'), '1');
  },

  async 'mistakes are refused'(queue) {
    assert.throws(() => new Producer({}, { maxbytes: 1 }), /unknown options: maxbytes/);
    assert.throws(() => new Producer({}, { maxBytes: 0 }), /maxBytes must be a whole number/);
    assert.throws(() => new Producer({}, { lockTimeout: 'soon' }), /lockTimeout must be a dur/);
    assert.throws(() => new Producer({}, { timeout: 'soon' }), /timeout must be a duration/);
    for (const given of [new pg.Pool(), new pg.Client(), [{}, new pg.Pool()]]) {
      assert.throws(() => new Producer(given), /must be a URL or a config, not a pool/);
      assert.throws(() => new qlog.Runner(given, { q() {} }), /not a pool/);
    }
    await assert.rejects(new Producer().push(queue, 1, { flow: 'f' }), /unknown options: flow/);
  },

  async 'push and pushBatch prepare their statement only on request'(queue) {
    if (isPooled) return 'skipped';
    return withClient(async (client) => {
      const runs = async () => {
        const ask =
          'SELECT generic_plans + custom_plans AS n FROM pg_prepared_statements ORDER BY 1';
        return (await client.query(ask)).rows.map(({ n }) => Number(n));
      };
      await push(client, queue, 1);
      await push({ query: (text, values) => client.query(`${text}`, values) }, queue, 2, {
        prepare: true,
      });
      assert.deepEqual(await runs(), []);
      for (const n of [3, 4]) await push(client, queue, n, { prepare: true });
      await pushBatch(client, queue, [5], { prepare: true });
      assert.deepEqual(await runs(), [1, 2]);
      await assert.rejects(push(client, queue, 6, { prepare: 'no' }), /must be true or false/);
      assert.equal(await stat(queue, 'pushed'), '5');
    });
  },
});
