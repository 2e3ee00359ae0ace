// Integers that a Number would round.
'use strict';

const assert = require('node:assert/strict');
const { Runner, assertPushed, push, pushBatch } = require('..');
const { db, sql, until, newQueue, stat } = require('./support/database');
const { reasons, workOff, runTests } = require('./support/running');

const LARGE = 2n ** 53n + 1n;

runTests(
  {
    async 'integers arrive exact'(queue) {
      const payloads = [
        LARGE,
        {
          id: -LARGE,
          safe: 2 ** 53 - 1,
          float: 1.5e300,
          text: `\\"}{:${LARGE},`,
          list: [2n ** 70n, 0.1],
        },
        { id: 1 },
      ];
      let seen;
      const note = ({ payload, headers }) => {
        seen.push([payload, headers]);
      };
      const halved = {
        batch: 9,
        handler: ({ jobs }) => (jobs.length > 1 ? assert.fail() : note(jobs[0])),
      };
      for (const work of [() => workOff(queue, note), () => workOff(queue, halved)]) {
        seen = [];
        await pushBatch(db, queue, payloads, {
          partitions: [1, 1, 1],
          headers: payloads.map(() => ({ h: LARGE })),
        });
        await sql(
          "SELECT qlog.queue_push($1::text, $2::text, '1')",
          queue,
          `{"a": 1, "a":\n ${LARGE} , "__proto__": 2}`,
        );
        await assertPushed(db, queue, { payload: LARGE, count: 1 });
        await work();
        assert.deepEqual(seen, [
          ...payloads.map((payload) => [payload, { h: LARGE }]),
          [{ a: LARGE, ['__proto__']: 2 }, null],
        ]);
      }
    },

    async 'an option gives Numbers'(queue) {
      const payload = { nanos: 1767225600000 * 1e6, amounts: [1e18] };
      const options = { largeIntegers: 'number' };
      const seen = [];
      const note = (job) => void seen.push([job.payload, job.headers]);
      const halved = {
        batch: 9,
        handler: ({ jobs }) => (jobs.length > 1 ? assert.fail() : note(jobs[0])),
      };
      for (const work of [
        () => workOff(queue, note, options),
        () => workOff(queue, halved, options),
      ]) {
        await pushBatch(db, queue, [payload, payload], { headers: [payload, payload] });
        await assertPushed(db, queue, { payload, count: 2 });
        await work();
      }
      await new Runner({}, { note }, options).runJob(db, 'note', payload, { headers: payload });
      assert.deepEqual(seen, Array(5).fill([payload, payload]));
      assert.throws(
        () => new Runner({}, { note }, { largeIntegers: Number }),
        /'bigint' or 'number'/,
      );
    },

    async 'a payload with BigInts is a parameter'(queue) {
      const text = 'SELECT $1::jsonb::text AS one, ($2::jsonb[])[1]::text AS listed';
      const seen = [];
      async function handler({ db: client, payload }) {
        const config = Object.freeze({ text, values: Object.freeze([payload, [payload]]) });
        for (const args of [[text, config.values], [config]]) {
          seen.push(...Object.values((await client.query(...args)).rows[0]));
        }
      }
      await push(db, queue, { id: LARGE });
      await workOff(queue, handler);
      await new Runner({}, { handler }).runJob(db, 'handler', { id: LARGE });
      assert.deepEqual(seen, Array(8).fill(`{"id": ${LARGE}}`));
    },

    async 'a job that dies of a BigInt names the option'() {
      const divide = ({ payload }) => payload / 2;
      const refuse = () => assert.fail('expected number, received bigint');
      for (const [payload, work, isNamed] of [
        [LARGE, (queue) => workOff(queue, divide), true],
        [[LARGE], (queue) => workOff(queue, (job) => JSON.stringify(job.payload)), true],
        [LARGE, (queue) => workOff(queue, { payload: refuse, handler() {} }), true],
        [LARGE, (queue) => workOff(queue, (job) => job.db.query("SELECT 'a'::bigint")), false],
        [1, (queue) => workOff(queue, (job) => job.payload / 2n), false],
      ]) {
        const queue = await newQueue({ retry_limit: 0 });
        await push(db, queue, payload);
        await work(queue);
        await until(async () => (await reasons(queue)).length === 1);
        const [reason] = await reasons(queue);
        assert.equal(reason.includes("largeIntegers: 'number'"), isNamed, reason);
      }
    },

    async 'an integer stays exact at any depth'(queue) {
      await sql(
        'SELECT qlog.queue_push($1::text, $2::text)',
        queue,
        `${'['.repeat(9000)}${LARGE}${']'.repeat(9000)}`,
      );
      let found;
      await workOff(queue, ({ payload }) => {
        for (found = payload; Array.isArray(found);) [found] = found;
      });
      assert.deepEqual([found, await stat(queue, 'acked, nacked')], [LARGE, '1 0']);
    },
  },
  1,
);
