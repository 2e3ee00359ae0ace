// Integers that a Number would round.
'use strict';

const assert = require('node:assert/strict');
const { Worker, assertPushed, push, pushBatch } = require('..');
const { db, released, sql, stat } = require('./support/database');
const { emptied, workOff, runTests, write, written } = require('./support/running');

const LARGE = 2n ** 53n + 1n;

async function workOffWithWorker(queue, handler, config = {}) {
  const worker = new Worker(
    config,
    queue,
    (_, message) => {
      handler(message);
    },
    { wait: '20 ms' },
  );
  await Promise.all([worker.run(), emptied(queue).finally(() => worker.stop())]);
}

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
      for (const work of [
        () => workOff(queue, note),
        () => workOff(queue, halved),
        () => workOffWithWorker(queue, note),
      ]) {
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
        if (!released) await assertPushed(db, queue, { payload: LARGE, count: 1 });
        await work();
        assert.deepEqual(seen, [
          ...payloads.map((payload) => [payload, { h: LARGE }]),
          [{ a: LARGE, ['__proto__']: 2 }, null],
        ]);
      }
      await push(db, queue, [LARGE]);
      await workOffWithWorker(queue, note, { types: { getTypeParser: () => String } });
      assert.equal(seen.at(-1)[0], `[${LARGE}]`, 'the parser of an application stays');
    },

    async 'a payload that cannot be read exactly fails alone'(queue) {
      await sql(
        'SELECT qlog.queue_push($1::text, $2::text)',
        queue,
        `${'['.repeat(9000)}${LARGE}${']'.repeat(9000)}`,
      );
      await push(db, queue, 1);
      await workOff(queue, (job) => write(job));
      assert.deepEqual([await written(queue), await stat(queue, 'acked, nacked')], [[1], '1 2']);
    },
  },
  1,
);
