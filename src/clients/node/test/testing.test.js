// The helpers for an application's tests.
'use strict';

const assert = require('node:assert/strict');
const { Pool } = require('pg');
const { Reject, Runner, push } = require('..');
const { db, sql, stat } = require('./support/database');
const { range, runTests, write, written } = require('./support/running');

runTests(
  {
    async 'runJob stays inside the transaction of a test'(queue) {
      const runner = new Runner(
        {},
        {
          [queue]: {
            payload: BigInt,
            async handler(job) {
              await write(job);
              for (const text of job.headers ?? []) await job.db.query(text).catch(() => {});
              await push(job.db, queue, job.payload);
              return [job.payload, job.attempt, job.is_last_attempt];
            },
          },
          batched: { batch: 5, handler: ({ jobs }) => jobs[0].payload_bytes },
        },
      );
      await sql('BEGIN');
      try {
        assert.deepEqual(
          await runner.runJob(db, queue, 1, {
            attempt: 4,
            isLastAttempt: true,
            headers: ['BEGIN ISOLATION LEVEL SERIALIZABLE', 'COMMIT'],
          }),
          [1n, 4, true],
        );
        for (const text of ['ROLLBACK', 'SELECT 1; COMMIT', 'SELECT 1/0', 'BEGIN'])
          await assert.rejects(runner.runJob(db, queue, 2, { headers: [text] }), /transaction/);
        await assert.rejects(runner.runJob(db, queue, 'two'), Reject);
        await assert.rejects(runner.runJob(db, 'other', 2), /no handler/);
        assert.deepEqual(
          [await written(queue), await runner.runJob(db, 'batched', Buffer.from([7]))],
          [[1], Buffer.from([7])],
        );
      } finally {
        await sql('ROLLBACK');
      }
      const pool = new Pool();
      assert.deepEqual(await runner.runJob(pool, queue, 3).finally(() => pool.end()), [
        3n,
        1,
        false,
      ]);
      assert.deepEqual([await written(queue), await stat(queue, 'pushed')], [[3], '1']);
    },

    async 'the timeout of drain names a limit'(queue) {
      await sql("SELECT qlog.queue_set($1, 'rate_period', '1 h')", queue);
      await sql("SELECT qlog.queue_set($1, 'rate_limit', '1')", queue);
      for (const n of [1, 2]) await push(db, queue, n);

      // On a slow machine, a short time can end before the first look.
      let error;
      for (const timeout of ['1 s', '5 s', '30 s']) {
        const runner = new Runner({}, { [queue]() {} }, { log() {} });
        error = await runner.drain({ timeout }).catch((thrown) => thrown);
        if (error.message.includes('held back')) break;
      }
      assert.equal(error.message.split('held back by ')[1], `rate_limit of queue "${queue}"`);
    },

    async 'drain skips waits only if it is asked by name'(queue) {
      const runner = new Runner({}, { [queue]: write });
      await push(db, queue, 1, { delay: '30 days' });
      await assert.rejects(runner.drain({ events: { a: 1 } }), /need skipWaits/);
      await assert.rejects(runner.drain({ replay: true }), /need skipWaits/);
      await assert.rejects(runner.drain({ skipWaits: 'no' }), /must be true or false/);
      await runner.drain();
      assert.equal(await stat(queue, 'acked, delayed'), '0 1');
    },

    async 'drain can be repeated, and has a time limit'(queue) {
      const runner = new Runner(
        {},
        { [queue]: (job) => (job.payload ? write(job) : new Promise(() => {})) },
        { log() {} },
      );
      for (const n of [1, 2]) {
        await push(db, queue, n, { delay: '1 h' });
        await runner.drain({ skipWaits: true, timeout: null });
        assert.deepEqual(await written(queue), range(n));
      }
      await push(db, queue, 0);
      await assert.rejects(runner.drain({ timeout: '200 ms' }), /not empty after 200 ms/);
      return assert.rejects(new Runner({}, { missing() {} }).drain(), { code: '42704' });
    },
  },
  1,
);
