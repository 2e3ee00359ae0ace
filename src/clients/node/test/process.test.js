// What a runner shares with its process: the event loop, contexts, and a patched pg.
// One test runs at a time, because they block the event loop or patch pg.
'use strict';

const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('pg');
const { push, pushBatch } = require('..');
const { db, direct, newQueue, stat } = require('./support/database');
const { workOff, range, runTests, write, written } = require('./support/running');

const block = (milliseconds) =>
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);

runTests(
  {
    async 'a wrapper that copies queries loses no BEGIN'(queue) {
      const { query } = Client.prototype;
      const text = `INSERT INTO written VALUES ('${queue}', 1)`;
      Client.prototype.query = function copy(config, ...rest) {
        return query.call(this, config.text ? { ...config } : config, ...rest);
      };
      await pushBatch(db, queue, [
        text,
        { text: `${text} LIMIT $1`, values: [1] },
        { text, name: direct ? 'named' : undefined },
      ]);
      await workOff(
        queue,
        async (job) => {
          assert.equal((await job.db.query(job.payload)).command, 'INSERT');
          assert.equal(job.attempt, 2);
        },
        { poolSize: 1 },
      ).finally(() => {
        Client.prototype.query = query;
      });
      assert.deepEqual(await written(queue), [1, 1, 1]);
    },

    async 'each job begins in the context of run()'(queue) {
      const tenant = new AsyncLocalStorage();
      const seen = [];
      await pushBatch(db, queue, range(20));
      await tenant.run('outer', () =>
        workOff(
          queue,
          async (job) => {
            const before = tenant.getStore();
            tenant.enterWith(job.payload);
            await write(job);
            seen[job.payload - 1] = [before, tenant.getStore()];
          },
          { concurrency: 2 },
        ),
      );
      assert.deepEqual(
        seen,
        range(20).map((n) => ['outer', n]),
      );
    },

    async 'jobs that block in one turn of the loop do not add up'() {
      let queue;
      for (const pace of [1, 4, 12]) {
        // A busy machine can miss a short lease.
        queue = await newQueue({ lease: `${pace} s`, retry_limit: 1 });
        await pushBatch(db, queue, range(10));
        await workOff(
          queue,
          async (job) => {
            await sleep(100 * pace);
            block(200 * pace);
            await write(job);
          },
          { timeout: `${1.5 * pace} s` },
        );
        if ((await stat(queue, 'expired + nacked')) === '0') break;
      }
      return assert.deepEqual(
        [await written(queue), await stat(queue, 'expired, nacked')],
        [range(10), '0 0'],
      );
    },

    async 'a job that keeps blocking reaches its time limit'() {
      const queue = await newQueue({ retry_limit: 0 });
      await push(db, queue, 1);
      await workOff(
        queue,
        async () => {
          block(400);
          await sleep(20);
        },
        { timeout: '300 ms' },
      );
      assert.equal(await stat(queue, 'acked, nacked'), '0 1');
    },
  },
  1,
);
