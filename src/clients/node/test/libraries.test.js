// What other libraries expect of job.db and of pg, and the values of Temporal on the server.
'use strict';

const assert = require('node:assert/strict');
const pg = require('pg');
const { Retry, Snooze, assertPushed, ensureQueue, jobReschedule, push } = require('..');
const { db, sql, until, stat } = require('./support/database');
const { reasons, running, runTests, workOff, write, written } = require('./support/running');

const HOURS = `
  SELECT round(extract(epoch FROM visible_at - now()) / 3600)::int FROM qlog.qlog_messages
  WHERE queue = $1 AND state <> 'leased' ORDER BY 1`;
const hoursOf = async (queue) => (await sql(HOURS, queue)).flat();
const hours = (count) => Temporal.Duration.from({ hours: count });

runTests(
  {
    async 'a client of job.db escapes, and says where type parsers belong'(queue) {
      await push(db, queue, 1);
      const seen = [];
      async function handle(job) {
        const client = await job.db.connect();
        seen.push(client.escapeIdentifier('a"b'), client.escapeLiteral("a'b"));
        seen.push(
          client.getTypeParser(1700)('1.5'),
          (await client.query('SELECT 2.5 n')).rows[0].n,
        );
        assert.throws(() => client.setTypeParser(1700, Number), /`types` in the runner's config/);
      }
      const types = { getTypeParser: () => Number };
      await workOff(queue, handle, { config: { types } });
      assert.deepEqual([seen, await reasons(queue)], [['"a""b"', "'a''b'", 1.5, 2.5], []]);
    },

    async 'a library may rename the columns of all results'(queue) {
      await push(db, queue, 1);
      const { handleRowDescription } = pg.Query.prototype;
      // pg-camelcase renames them in this place.
      pg.Query.prototype.handleRowDescription = function (message) {
        for (const field of message.fields) field.name = field.name.toUpperCase();
        return handleRowDescription.call(this, message);
      };
      const seen = [];
      async function handle(job) {
        seen.push((await job.db.query('SELECT 1 AS one')).rows, job.is_last_attempt);
        if (job.attempt === 1) throw new Error('once more');
        await write(job);
      }
      try {
        await workOff(queue, handle);
      } finally {
        Object.assign(pg.Query.prototype, { handleRowDescription });
      }
      assert.deepEqual(
        [seen, await written(queue)],
        [[[{ ONE: 1 }], false, [{ ONE: 1 }], true], [1]],
      );
    },

    async 'the server gets the times and the durations of Temporal'(queue) {
      const now = Temporal.Now.zonedDateTimeISO('Pacific/Auckland');
      await ensureQueue(db, queue, { retryDelay: hours(9) });
      await push(db, queue, 0, { deliverAt: now.add(hours(1)) });
      await assertPushed(db, queue, { deliverAt: now.add(hours(1)).toInstant() });
      await push(db, queue, 0, { delay: hours(2) });
      await jobReschedule(db, queue, await push(db, queue, 0), { at: now.add(hours(3)) });
      for (const payload of [0, 1, 2]) await push(db, queue, payload);
      function handle({ payload }) {
        throw [new Snooze(hours(4)), new Retry(hours(5)), new Error('e')][payload];
      }
      await running({ [queue]: handle }, { lease: hours(1), timeout: hours(1) }, () =>
        until(async () => (await stat(queue, 'ready, leased')) === '0 0'),
      );
      assert.deepEqual(await hoursOf(queue), [1, 2, 3, 4, 5, 9]);
    },

    async 'a hook may throw Retry, and a handler may return it'(queue) {
      for (const payload of [1, 2]) await push(db, queue, payload);
      const around = (job, next) =>
        next().catch((cause) => {
          throw cause instanceof Retry ? cause : new Retry('3 h', { cause });
        });
      const handle = ({ payload }) => (payload === 1 ? new Retry('2 h') : null.fails);
      await running({ [queue]: handle }, { around }, () =>
        until(async () => (await stat(queue, 'nacked')) === '2'),
      );
      assert.deepEqual(await hoursOf(queue), [2, 3]);
    },
  },
  1,
);
