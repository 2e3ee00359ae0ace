// A failure stays in its job: stale statements, dead connections, advisory locks, and neighbours.
'use strict';

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { Client } = require('pg');
const { pushBatch } = require('..');
const { db, sql, until, newQueue, stat } = require('./support/database');
const { needJobs, withPooler } = require('./support/pooler');
const support = require('./support/running');

const { running, emptied, workOff, reasons, gate, range, runTests, write, written } = support;

const ONE_ATTEMPT = { retry_limit: 0 };
// The upkeep of qlog_jobs takes advisory locks too, with other keys.
const LOCKS = `SELECT objid::int FROM pg_locks WHERE locktype = 'advisory' AND granted
  AND objid::int BETWEEN -9 AND 9 ORDER BY 1`;
const locks = async () => (await sql(LOCKS)).flat();
const TAKES_LOCKS = `SELECT pg_advisory_lock(2), pg_advisory_lock(2), pg_advisory_lock(-3),
  pg_advisory_lock_shared(4), pg_advisory_lock(-5, 6), pg_advisory_lock_shared(7, 8)`;

async function runOne(queue, payload) {
  await pushBatch(db, queue, [payload]);
  await emptied(queue);
}

const CHILD = `CREATE TABLE IF NOT EXISTS parent AS SELECT 1 AS id;
  CREATE UNIQUE INDEX IF NOT EXISTS parent_id ON parent (id);
  CREATE TABLE IF NOT EXISTS child (id int REFERENCES parent (id) INITIALLY DEFERRED)`;

runTests(
  {
    async 'a migration costs no job an attempt, on any connection'() {
      const migrations = ['ADD note text', 'ALTER id TYPE text'];
      for (const [atomic, migration] of [true, false].flatMap((a) =>
        migrations.map((m) => [a, m]),
      )) {
        await sql('DROP TABLE IF EXISTS account; CREATE TABLE account AS SELECT 1 AS id');
        const queue = await newQueue(ONE_ATTEMPT);
        const allHaveRead = gate();
        let reads = 0;
        const handler = async (job) => {
          await job.db.query({ name: 'a', text: 'SELECT * FROM account WHERE id = $1' }, [1]);
          if (++reads === 3) allHaveRead.open();
          await allHaveRead;
          await write(job);
        };
        await running({ [queue]: { atomic, handler } }, { concurrency: 3 }, async () => {
          await pushBatch(db, queue, range(3));
          await emptied(queue);
          await sql(`ALTER TABLE account ${migration}`);
          await pushBatch(db, queue, range(6, 4));
          await emptied(queue);
        });
        assert.deepEqual([await written(queue), await reasons(queue)], [range(9), []]);
      }
    },

    async 'a named query that is wrong on a new connection too costs its attempt'() {
      await sql('CREATE TABLE dropped ()');
      const queue = await newQueue(ONE_ATTEMPT);
      const handler = (job) => job.db.query({ name: 'a', text: 'TABLE dropped' });
      await running({ [queue]: handler }, {}, async () => {
        await runOne(queue, 1);
        await sql('DROP TABLE dropped');
        await runOne(queue, 2);
      });
      assert.equal(await stat(queue, 'acked, dead'), '1 1');
      assert.match((await reasons(queue))[0], /42P01/);
    },

    async 'a job that makes its own statement stale dies in the end'() {
      await needJobs();
      const queue = await newQueue(ONE_ATTEMPT);
      await pushBatch(db, queue, [1]);
      await workOff(queue, async (job) => {
        const read = () => job.db.query({ name: 'a', text: 'SELECT 1' });
        await read();
        await job.step('drop', () => job.db.query('DEALLOCATE a').then(read));
      });
      assert.match((await reasons(queue))[0], /26000/);
    },

    async 'a job behind a failed ack never gets the error of that transaction'() {
      const badValue = { toPostgres: () => assert.fail('a bad parameter') };
      const firstQueries = [['-- nothing'], [';'], ['SELEC']];
      // After a bad parameter, the oldest pg never sends another query.
      if (process.env.QLOG_VERSIONS !== 'oldest') firstQueries.push(['SELECT $1', [badValue]]);
      for (const query of firstQueries) {
        const [queue, other] = [await newQueue(ONE_ATTEMPT), await newQueue(ONE_ATTEMPT)];
        const [holds, waits] = [gate(), gate()];
        await pushBatch(db, queue, [1]);
        await pushBatch(db, other, [2]);
        const first = async (job) => {
          await write(job);
          holds.open();
          await waits;
          await sql('SELECT qlog.queue_delete($1, $2)', queue, [job.message_id]);
        };
        const handler = async (job) => {
          await holds;
          setImmediate(waits.open);
          await job.db.query(...query).catch(() => {});
          await write(job);
        };
        const handlers = { [queue]: first, [other]: { handler, atomic: false } };
        await running(handlers, { poolSize: 1 }, () => emptied(queue, other));
        assert.deepEqual([await written(other), await reasons(other)], [[2], []]);
      }
    },

    async 'a connection that was dead before the job costs no attempt'() {
      const queue = await newQueue(ONE_ATTEMPT);
      let pid;
      const handler = async (job) => {
        // The event loop stands still meanwhile, so the runner does not hear of the end.
        if (pid) execFileSync('psql', ['-Xc', `SELECT pg_terminate_backend(${pid}, 60000)`]);
        pid = undefined;
        await write(job);
        if (job.payload === 1) [{ pid }] = (await job.db.query('SELECT pg_backend_pid() pid')).rows;
      };
      await running({ [queue]: handler }, { poolSize: 1 }, async () => {
        await runOne(queue, 1);
        await runOne(queue, 2);
      });
      assert.deepEqual([await written(queue), await reasons(queue)], [[1, 2], []]);
    },

    async 'a failed job leaves no advisory lock, and earlier locks stay'() {
      await sql(CHILD);
      const queue = await newQueue(ONE_ATTEMPT);
      const handler = async (job) => {
        for (const text of job.payload) await job.db.query(text);
      };
      await running({ [queue]: handler }, { poolSize: 1 }, async () => {
        for (const kept of [[], [1]]) {
          for (const key of kept) await runOne(queue, [`SELECT pg_advisory_lock(${key})`]);
          for (const failure of ['SELECT 1 / 0', 'INSERT INTO child VALUES (2)']) {
            await runOne(queue, [TAKES_LOCKS, failure]);
            assert.deepEqual(await locks(), kept);
          }
        }
      });
      assert.equal(await stat(queue, 'acked, dead'), '1 4');
      await until(async () => (await locks()).length === 0);
    },

    'nor a job behind a pooler': () =>
      withPooler({}, async (config) => {
        const queue = await newQueue(ONE_ATTEMPT);
        await pushBatch(db, queue, [1]);
        await workOff(queue, (job) => job.db.query(`${TAKES_LOCKS}; SELECT 1 / 0`), { config });
        assert.deepEqual([await locks(), await stat(queue, 'dead')], [[], '1']);
      }),

    async 'a lock around steps is held in each of them, also after one has failed'() {
      await needJobs();
      const queue = await newQueue(ONE_ATTEMPT);
      const seen = [];
      await pushBatch(db, queue, range(4));
      const handler = async (job) => {
        await job.db.query('SELECT pg_advisory_lock($1)', [job.payload]);
        await job.step('fails', () => job.db.query('SELECT 1 / 0'), { retries: 0 }).catch(() => {});
        await job.step('works', () => write(job).then(() => {}));
        const { rows } = await job.db.query('SELECT pg_advisory_unlock($1) AS held', [job.payload]);
        seen.push(rows[0].held);
      };
      await workOff(queue, handler, { poolSize: 2 });
      assert.deepEqual([seen, await written(queue)], [Array(4).fill(true), range(4)]);
    },

    'a full pooler is named as the cause of a late renewal': () =>
      withPooler({ size: 1 }, async (config) => {
        const queue = await newQueue({ lease: '2 s', retry_limit: -1 });
        const told = gate();
        const log = (text, error) => /pooler's pool larger/.test(error?.message) && told.open();
        await pushBatch(db, queue, [1]);
        await workOff(queue, (job) => write(job).then(() => told), { config, log, concurrency: 1 });
        assert.deepEqual(await written(queue), [1]);
      }),

    async 'a job behind a blocked COMMIT moves to another connection at its time limit'() {
      await sql(CHILD);
      const [queue, other] = [await newQueue(ONE_ATTEMPT), await newQueue(ONE_ATTEMPT)];
      const [stuckHolds, shortHolds, nextWaits, shortMayEnd] = range(4).map(gate);
      const jobs = {
        async stuck(job) {
          await job.db.query('INSERT INTO child VALUES (1)');
          stuckHolds.open();
          await nextWaits;
        },
        async short(job) {
          await write(job, 1);
          shortHolds.open();
          await shortMayEnd;
        },
      };
      let calls = 0;
      const next = async (job) => {
        calls++;
        setImmediate(nextWaits.open);
        await write(job, 2);
      };
      const handlers = {
        [queue]: (job) => jobs[job.payload](job),
        [other]: { handler: next, timeout: '2 s' },
      };
      const blocker = new Client();
      await blocker.connect();
      await blocker.query('BEGIN; SELECT FROM parent FOR UPDATE');
      await running(handlers, { concurrency: 3, poolSize: 2 }, async () => {
        try {
          await pushBatch(db, queue, ['stuck', 'short']);
          await Promise.all([stuckHolds, shortHolds]);
          await pushBatch(db, other, [2]);
          await until(async () => (await sql('SELECT FROM pg_locks WHERE NOT granted')).length > 0);
          shortMayEnd.open();
          await emptied(other);
        } finally {
          await blocker.end();
        }
        await emptied(queue);
      });
      assert.deepEqual([calls, await written(other), await stat(queue, 'acked')], [2, [2], '2']);
    },
  },
  1,
);
