// push, pushBatch, assertPushed and history.
'use strict';

const assert = require('node:assert/strict');
const { Pool } = require('pg');
const { assertBatchesArrive } = require('./support/awkward');
const {
  qlog: { push, pushBatch, assertPushed, flowOpen, history },
  db,
  sql,
  stat,
  done,
} = require('./support/database');
const { runTests } = require('./support/running');

const LATER = new Date('2100-01-01Z');
const popped = (queue) =>
  sql(
    `SELECT message_id, partition, payload, payload_bytes, headers, dedup_id FROM
     qlog.queue_pop($1, 100) ORDER BY 2, position`,
    queue,
  );

// One test runs at a time, because they share the table `done`.
runTests(
  {
    async 'pushes share the transaction'(queue) {
      const pool = new Pool();
      const client = await pool.connect();
      for (const [n, end] of [
        [1, 'ROLLBACK'],
        [2, 'COMMIT'],
      ]) {
        await client.query('BEGIN');
        await push(client, queue, n);
        await client.query('INSERT INTO done VALUES ($1)', [n]);
        await pushBatch(client, queue, [n * 10]);
        assert.equal(await stat(queue, 'depth'), '0');
        await client.query(end);
      }
      client.release();
      await push(pool, queue, 3);
      await pool.end();
      assert.deepEqual(
        [(await popped(queue)).map((row) => row[2]), await done()],
        [[2, 20, 3], [2]],
      );
    },

    'batches arrive byte for byte': (queue) => assertBatchesArrive(queue, (work) => work(db)),

    async 'a gap fails the whole of a large batch'(queue) {
      for (const payload of ['x'.repeat(9000), Buffer.alloc(9000)]) {
        const batch = [payload];
        batch[2] = payload;
        await assert.rejects(pushBatch(db, queue, batch), { code: '22004' });
      }
      assert.equal(await stat(queue, 'pushed'), '0');
    },

    async 'keys without a text of their own are refused'(queue) {
      for (const key of [{ id: 1 }, Buffer.from([0xff])]) {
        await assert.rejects(pushBatch(db, queue, [1], { dedupIds: [key] }), TypeError);
        await assert.rejects(pushBatch(db, queue, [1], { partitions: [key] }), TypeError);
        await assert.rejects(flowOpen(db, queue, 1, { partition: key }), TypeError);
      }
      const dedupIds = [Buffer.from('a'), 'a', 'b'];
      assert.equal(new Set(await pushBatch(db, queue, [1, 2, 3], { dedupIds })).size, 2);
    },

    async 'the arguments of a push'(queue) {
      const text = await push(db, queue, "'é' \\", {
        partition: 1,
        dedupId: 7n,
        headers: { h: 1 },
        ttl: '1 h',
      });
      assert.equal(await push(db, queue, 'again', { partition: 1, dedupId: 7 }), text);
      const binary = await push(db, queue, new Uint8Array([9, 0, 255]).subarray(1), {
        partition: '2',
      });
      const batch = await pushBatch(db, queue, [null, [1]], {
        partitions: [3, 4],
        dedupIds: [null, 'd'],
        headers: [{ h: 2 }, undefined],
      });
      const [binaries] = await pushBatch(db, queue, [Buffer.from([1])], { partitions: ['5'] });
      assert.deepEqual(await pushBatch(db, queue, []), []);
      await push(db, queue, 1, { delay: '2 days' });
      await pushBatch(db, queue, [2], { deliverAt: LATER });
      assert.deepEqual(await popped(queue), [
        [text, '1', "'é' \\", null, { h: 1 }, '7'],
        [binary, '2', null, Buffer.from([0, 255]), null, null],
        [batch[0], '3', null, null, { h: 2 }, null],
        [batch[1], '4', [1], null, null, 'd'],
        [binaries, '5', null, Buffer.from([1]), null, null],
      ]);
      const delayed = await sql(
        'SELECT deliver_at, pushed_at FROM qlog.qlog_delayed_messages WHERE queue = $1',
        queue,
      );
      assert.deepEqual(
        [Math.round((delayed[0][0] - delayed[0][1]) / 3600e3), delayed[1][0]],
        [48, LATER],
      );
    },

    async 'unique jobs'(queue) {
      await sql("SELECT qlog.queue_set($1, 'dedup_until', 'done')", queue);
      await pushBatch(db, queue, [1, 2], { partitions: ['a', 'b'], dedupIds: ['job', 'job'] });
      await push(db, queue, 3, {
        partition: 'a',
        dedupId: 'job',
        onDuplicate: 'replace',
        ttl: '1 h',
        headers: {},
      });
      await pushBatch(db, queue, [4], {
        partitions: ['b'],
        dedupIds: ['job'],
        onDuplicate: 'replace',
      });
      await assert.rejects(
        push(db, queue, 5, { partition: 'a', dedupId: 'job', onDuplicate: 'error' }),
        { code: '23505' },
      );
      assert.deepEqual(
        await sql(
          'SELECT payload FROM qlog.queue_pop($1, 9, auto_ack => true) ORDER BY partition',
          queue,
        ),
        [[3], [4]],
      );
      await push(db, queue, 6, { partition: 'a', dedupId: 'job' });
      await assertPushed(db, queue, { payload: 6, count: 1 });
    },

    async 'a delay may be in ISO form, and any iterable is a batch'(queue) {
      await push(db, queue, 1, { delay: '999 s', ttl: '900.5 s' });
      await push(db, queue, 2, { delay: 'PT5M' });
      const delays = `SELECT round(extract(epoch FROM deliver_at - pushed_at))
        FROM qlog.qlog_delayed_messages WHERE queue = $1 ORDER BY 1`;
      assert.deepEqual((await sql(delays, queue)).flat(), ['300', '999']);
      await pushBatch(db, queue, new Set([3, 4]), { partitions: ['a', 'b'].values() });
      assert.deepEqual(
        (await popped(queue)).map((row) => row.slice(1, 3)),
        [
          ['a', 3],
          ['b', 4],
        ],
      );
      await assert.rejects(pushBatch(db, queue, Buffer.from('ab')), TypeError);
      await assert.rejects(push(db, queue, 1, { delay: NaN }), TypeError);
    },

    async 'bad input'(queue) {
      for (const call of [
        () => push(db, queue, undefined),
        () => push(db, queue, 1, { delay: 5000 }),
        () => push(db, queue, 1, { key: 'a' }),
        () => pushBatch(db, queue, 'ab'),
        () => pushBatch(db, queue, [1, Buffer.from('2')]),
        () => pushBatch(db, queue, [1, 2], { partitions: 'ab' }),
      ])
        await assert.rejects(call, TypeError);
      await assert.rejects(pushBatch(db, queue, [1, 2], { partitions: ['a'] }), { code: '22023' });
      assert.equal(await stat(queue, 'depth'), '0');
    },

    async 'the assertion'(queue) {
      await sql("SELECT qlog.queue_subscribe($1, 'second')", queue);
      await sql('BEGIN');
      await assert.rejects(assertPushed(db, queue), /at least 1 .* found 0/);
      const mail = await push(db, queue, { to: 'ann' }, { partition: 'p', deliverAt: LATER });
      await push(db, queue, Buffer.from('x'));
      const [found] = await assertPushed(db, queue, {
        payload: { to: 'ann' },
        partition: 'p',
        deliverAt: LATER,
        count: 1,
      });
      assert.equal(found.messageId, mail);
      await assertPushed(db, queue, { payload: Buffer.isBuffer, count: 1 });
      await assert.rejects(assertPushed(db, queue, { payload: { to: 'bob' } }), /bob.*ann/s);
      await assert.rejects(assertPushed(db, queue, { count: 0 }), assert.AssertionError);
      await assert.rejects(assertPushed(db, queue, { to: 'ann', count: 0 }), TypeError);
      await sql('COMMIT');
      await assertPushed(db, queue, { count: 2 });
    },

    async 'the history has each attempt of the jobs that are asked for'(queue) {
      const id = await push(db, queue, 1, { partition: 7, dedupId: 'it\'s "7"' });
      await sql("SELECT qlog.queue_nack(lease_id, reason => 'no') FROM qlog.queue_pop($1)", queue);
      await sql('SELECT qlog.queue_ack(lease_id) FROM qlog.queue_pop($1)', queue);
      await push(db, queue, 2);
      await sql('SELECT qlog.queue_ack(lease_id) FROM qlog.queue_pop($1)', queue);

      const found = await history(db, queue, id);
      const [failed, acked] = found.events;
      assert.deepEqual(found, {
        events: [failed, acked],
        unfinished: [],
        gaps: [],
        complete: true,
      });
      assert.deepEqual(
        [failed.message_id, failed.outcome, failed.detail, acked.outcome, acked.attempt],
        [id, 'failed', 'no', 'acked', 2],
      );
      assert(failed.pushed_at.getTime() <= acked.popped_at && acked.popped_at <= acked.ended_at);
      assert.deepEqual(await history(db, queue, { dedupId: 'it\'s "7"' }), found);
      assert.deepEqual((await history(db, queue, { partition: 7, limit: 1 })).events, [acked]);
      assert.deepEqual((await history(db, queue, id, { since: LATER })).events, []);
      assert.deepEqual((await history(db, queue, id, { until: new Date(0) })).events, []);
      for (const wrong of [undefined, { dedupId: undefined }, { partition: 7, since: '1 h' }]) {
        await assert.rejects(history(db, queue, wrong), TypeError);
      }
    },
  },
  1,
);
