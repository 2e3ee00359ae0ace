// A role that has qlog.require_ack on can do all that a runner does, directly and behind a pooler.
'use strict';

const assert = require('node:assert/strict');
const { Pool } = require('pg');
const { Reject, Runner, Snooze, flowOpen, jobStatus, push, pushBatch } = require('..');
const { db, sql, until, newQueue, stat } = require('./support/database');
const { asAdmin, askAllSessions, withPooler } = require('./support/pooler');
const { gate, runTests, running, write, written } = require('./support/running');

const user = 'guarded';
let prepared;

/** Makes a test that runs twice, with the config of the role and a new queue. */
const directAndPooled = (test) => async () => {
  prepared ??= asAdmin(`CREATE EXTENSION IF NOT EXISTS qlog_jobs; DROP ROLE IF EXISTS ${user};
    CREATE ROLE ${user} LOGIN IN ROLE app; ALTER ROLE ${user} SET qlog.require_ack = on`);
  await prepared;
  await test({ user }, await newQueue());
  await withPooler({ user, size: 6 }, async (config) => {
    await test(config, await newQueue());
    assert.deepEqual(await askAllSessions(config, 'SHOW qlog.require_ack', 6), ['on']);
  });
};

runTests(
  {
    'schedules tick': directAndPooled(async (config, queue) => {
      const schedules = [{ name: 'beat', cron: '* * * * * *', queue, payload: 1 }];
      const handlers = { [queue]: (job) => write(job) };
      const twoTicks = () => until(async () => (await written(queue)).length >= 2);
      assert.deepEqual(await running(handlers, { config, schedules }, twoTicks), []);
    }),

    'each kind of answer arrives': directAndPooled(async (config, queue) => {
      const errors = { nack: new Error('no'), reject: new Reject('no'), snooze: new Snooze('1 h') };
      await pushBatch(db, queue, ['nack', 'reject', 'snooze', 'ack']);
      const handler = ({ payload }) => errors[payload] && Promise.reject(errors[payload]);
      const logged = await running({ [queue]: handler }, { config }, () =>
        until(async () => (await stat(queue, 'acked, dead, delayed, leased')) === '1 2 1 0'),
      );
      assert.deepEqual(
        logged.filter((line) => !/^message \S+ (failed|is dead)/.test(line)),
        [],
      );
    }),

    'progress, outcomes and follow-ups are stored': directAndPooled(async (config, queue) => {
      const after = await newQueue();
      const seen = gate();
      await sql('BEGIN');
      const id = await push(db, queue, 1, { flow: await flowOpen(db, after, 2) });
      await sql('COMMIT');
      async function member(job) {
        job.progress('half');
        await seen;
        return 'whole';
      }
      const handlers = {
        [queue]: { handler: member, outcomes: true },
        [after]: (job) => write(job),
      };
      const logged = await running(handlers, { config }, async () => {
        await until(async () => (await jobStatus(db, queue, id)).progress === 'half').finally(
          seen.open,
        );
        await until(async () => (await written(after)).length === 1);
      });
      assert.deepEqual([(await jobStatus(db, queue, id)).result, logged], ['whole', []]);
    }),

    "what follows the COMMIT of a handler's own transaction is kept": directAndPooled(
      async (config, queue) => {
        const next = await newQueue();
        await push(db, queue, 1, { delay: '1 h' });
        async function handler(job) {
          for (const text of ['BEGIN', 'SELECT 1', 'COMMIT']) await job.db.query(text);
          await write(job);
          await push(job.db, next, 2);
        }
        await new Runner(config, { [queue]: handler }).drain({ skipWaits: true });
        assert.deepEqual([await written(queue), await stat(next, 'ready')], [[1], '1']);
      },
    ),

    'runJob commits': directAndPooled(async (config, queue) => {
      const pool = new Pool(config);
      const runner = new Runner(config, { [queue]: (job) => write(job) });
      await runner.runJob(pool, queue, 1).finally(() => pool.end());
      assert.deepEqual(await written(queue), [1]);
    }),
  },
  1,
);
