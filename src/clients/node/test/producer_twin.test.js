// The same random calls through a Producer, and one by one with push(). They must end alike.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { after } = require('node:test');
const { ProducerConnection } = require('../lib/db/producer_connection');
const { qlog, db, sql, until } = require('./support/database');
const { asAdmin } = require('./support/pooler');
const { Relay } = require('./support/relay');
const { range, runTests } = require('./support/running');

const SEED = Number(process.env.QLOG_SEED) || 1;
const UNKNOWN = '08007';
const KINDS = ['first', 'second', 'full', 'paused', 'missing'];

/** Returns a function that picks one of its arguments. */
function picker(seed) {
  let state = seed;
  return (...choices) => choices[(state = (state * 48271) % 2147483647) % choices.length];
}

/** Returns bursts of calls. The headers of each call have its number. */
function randomBursts(pick, { mayReplace }) {
  const rarely = (usual, ...rare) => (pick(...range(12)) === 1 ? pick(...rare) : usual);
  let n = 0;
  const call = (payloads) => ({
    kind: rarely(pick('first', 'first', 'second'), 'full', 'paused', 'missing'),
    payload: rarely(pick(...payloads), Buffer.of(1, 0, 2), undefined, null),
    options: {
      headers: { n: n++ },
      partition: rarely(pick(undefined, 'a', 7, 'NULL', '"{\\,'), 'a\0', 'x'.repeat(2000), ['a']),
      dedupId: pick(undefined, undefined, `d${pick(...range(40))}`),
      onDuplicate: rarely(pick(undefined, 'error', mayReplace ? 'replace' : 'ignore'), 'wrong'),
      ttl: rarely(pick(undefined, '1 h'), 'soon', '-1 s'),
      deliverAt: rarely(undefined, new Date(4e12)),
    },
  });
  return [1, 2, 16, 16, 16, 40, 40, 130].map((size) => {
    const json = [1, 'é\x1e"\\\0', { text: 'x'.repeat(300) }];
    const payloads = pick(json, json, [Buffer.alloc(0), Buffer.alloc(900, '\0\\\xff', 'latin1')]);
    return range(size).map(() => call(payloads));
  });
}

async function setAutoCreate(value) {
  await asAdmin(`ALTER SYSTEM SET qlog.auto_create = ${value}`);
  await asAdmin('SELECT pg_reload_conf()');
}
after(() => setAutoCreate('DEFAULT'));

/** Makes a queue of each kind, and returns the common beginning of their names. */
async function newQueues() {
  const prefix = randomUUID();
  await setAutoCreate('off');
  await until(
    async () => (await db.query('SHOW qlog.auto_create')).rows[0]['qlog.auto_create'] === 'off',
  );
  const options = { first: {}, second: {}, full: { max_bytes: 0 }, paused: {} };
  for (const [kind, own] of Object.entries(options)) {
    await sql('SELECT qlog.queue_create($1, $2)', prefix + kind, own);
  }
  await sql("SELECT qlog.queue_pause($1::text, 'both')", `${prefix}paused`);
  return prefix;
}

const ending = (promise) =>
  promise.then(
    (id) => ({ id }),
    (error) => ({ error: error.code ?? error.name }),
  );

/** Returns the messages of the queues, in the order of their pushes within each partition. */
async function stored(prefix) {
  const rows = await sql(
    `SELECT message_id, (headers->>'n')::int, substr(queue, 37), partition, payload::text,
            payload_bytes, dedup_id, state, expires_at IS NULL
     FROM qlog.qlog_messages WHERE queue = ANY ($1) ORDER BY 3, 4, message_id`,
    KINDS.map((kind) => prefix + kind),
  );
  return rows.map(([id, n, ...columns]) => ({ id, n, columns }));
}

/** Ids differ between the twins. Each is replaced by the number of the message that has it. */
function comparable(endings, messages) {
  const numbers = new Map(messages.map(({ id, n }) => [id, n]));
  return {
    endings: endings.map(({ id, error }) => error ?? numbers.get(id) ?? 'replaced'),
    messages: messages.map(({ n, columns }) => [n, ...columns]),
  };
}

/** Returns how the calls through the producer have ended, and its stored messages. */
async function assertTwinsAgree({ hasFaults }) {
  const pick = picker(SEED);
  const bursts = randomBursts(pick, { mayReplace: !hasFaults });
  const [shared, alone] = [await newQueues(), await newQueues()];
  const relay = await Relay.open(shared);
  const producer = new qlog.Producer(relay.config);
  if (hasFaults) relay.fault = () => pick('lose reply', 'lose reply', 'lose request', ...range(20));
  const endings = [];
  for (const burst of bursts) {
    const pushes = burst.map((each) =>
      producer.push(shared + each.kind, each.payload, each.options),
    );
    endings.push(...(await Promise.all(pushes.map(ending))));
  }
  await producer.close();
  relay.close();

  // A call with an unknown outcome has happened once or not at all. The twin follows suit.
  const messages = await stored(shared);
  const twinEndings = [];
  for (const [n, { kind, payload, options }] of bursts.flat().entries()) {
    const isUnknown = endings[n].error === UNKNOWN;
    const happens = !isUnknown || messages.some((message) => message.n === n);
    const twin = happens && (await ending(qlog.push(db, alone + kind, payload, options)));
    twinEndings.push(isUnknown ? endings[n] : twin);
  }
  assert.deepEqual(comparable(endings, messages), comparable(twinEndings, await stored(alone)));
  return { endings, messages };
}

runTests(
  {
    async 'each call ends as if it had been made alone'() {
      const { endings } = await assertTwinsAgree({ hasFaults: false });
      const errors = new Set(endings.map(({ error }) => error));
      for (const code of [undefined, '22021', '23505', '42704', '53400', '55000', 'TypeError']) {
        assert.ok(errors.has(code), `no call has ended with ${code}`);
      }
      assert.ok(!errors.has(UNKNOWN));
    },

    async 'a lost request or reply repeats nothing'() {
      const { endings, messages } = await assertTwinsAgree({ hasFaults: true });
      assert.ok(messages.some(({ n }) => endings[n].error === UNKNOWN));
    },

    async 'the twin notices a producer that repeats a group after a lost reply'() {
      const { run } = ProducerConnection.prototype;
      ProducerConnection.prototype.run = function runAndRepeat(...args) {
        return run.apply(this, args).catch(async (error) => {
          if (this.isOpen) throw error;
          await this.open();
          return this.run(...args);
        });
      };
      try {
        await assert.rejects(assertTwinsAgree({ hasFaults: true }), assert.AssertionError);
      } finally {
        ProducerConnection.prototype.run = run;
      }
    },
  },
  1,
);
