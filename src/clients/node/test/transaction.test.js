// The job's transaction: what commits with the ack, and what fails the job.
'use strict';

const assert = require('node:assert/strict');
const { hostname } = require('node:os');
const { setTimeout: sleep } = require('node:timers/promises');
const { push, pushBatch } = require('..');
const { db, direct, sql, until, newQueue, stat } = require('./support/database');
const {
  running,
  workOff,
  reasons,
  cursor,
  range,
  runTests,
  write,
  written,
} = require('./support/running');

/** The message is retried, and dies with this reason and without a row. */
async function fails(handler, reason, options) {
  const queue = await newQueue();
  await push(db, queue, 1);
  await running({ [queue]: handler }, { ...options }, () =>
    until(async () => (await stat(queue, 'dead + acked')) === '1'),
  );
  assert.deepEqual(
    [await stat(queue, 'acked, nacked, dead'), await written(queue)],
    ['0 2 1', []],
    String(reason),
  );
  assert.match((await reasons(queue))[0], reason);
}

/** A handler that writes numbers and runs statements, ignoring their errors. */
const script =
  (...steps) =>
  async (job) => {
    for (const step of steps) {
      if (step instanceof Error) throw step;
      await (typeof step === 'number' ? write(job, step) : job.db.query(step)).catch(() => {});
    }
  };

runTests({
  async 'an open cursor'() {
    await fails(async (job) => {
      await write(job);
      job.db.query(cursor());
      throw new Error('a bad row');
    }, /a bad row/);
    const queue = await newQueue({ retry_limit: 0 });
    await pushBatch(db, queue, [1, 2]);
    await workOff(
      queue,
      async (job) => {
        await write(job);
        if (job.payload === 1) job.db.query(cursor());
      },
      { concurrency: 1 },
    );
    assert.deepEqual(await written(queue), [2]);
    assert.match((await reasons(queue))[0], /left a cursor/);
  },

  async 'work that is not whole'() {
    await Promise.all([
      fails(script(1, new Error('thrown')), /thrown/),
      fails(script(1, 'SELECT 1/0', 2), /caught an SQL error.*division by zero/),
      fails(script('SELEC', 1), /caught an SQL error.*syntax/),
      fails(script(0, 1), /caught an SQL error.*written_n_check/),
      fails(script(1, 'ROLLBACK', 2), /rolled its transaction back/),
      fails(script('SELECT 1; ROLLBACK', 1), /rolled its transaction back/),
    ]);
    await Promise.all([
      fails(script(1, 'INSERT INTO once VALUES (1), (1)'), /duplicate key/),
      fails((job) => {
        write(job, 0);
      }, /written_n_check/),
      fails((job) => {
        job.db.query('SELECT 1', () => job.db.query('SELECT 1/0', () => {}));
      }, /division by zero/),
      fails((job) => [write(job), sleep(5).then(() => Promise.reject(new Error('late')))], /late/),
      fails(
        () =>
          (function* lazy() {
            yield;
          })(),
        /has not run/,
      ),
      fails(async (job) => {
        await write(job);
        await job.db.query(`SELECT ${process.env.QLOG_SCHEMA}.queue_ack(1, strict => true)`);
      }, /QL001/),
    ]);
  },

  async 'a transaction of the handler is a savepoint'(queue) {
    await Promise.all([
      fails(
        script(
          '/* traced */ BEGIN',
          1,
          'COMMIT -- traced',
          'COMMIT',
          new Error('after the commit'),
        ),
        /after the commit/,
      ),
      fails(script('BEGIN; SELECT 1; COMMIT', 1), /queries of their own/),
      fails(script('BEGIN', 1), /left a transaction open/),
      fails(script('BEGIN', 1, 'BEGIN', 2, 'ROLLBACK', 'COMMIT'), /other queries of the job/),
      fails(async (job) => {
        const client = await job.db.connect();
        await client.query('BEGIN');
        await write(job);
        await client.query('ROLLBACK').catch(() => {});
      }, /other queries of the job/),
    ]);
    await push(db, queue, 1);
    await workOff(
      queue,
      script(
        'begin isolation level serializable, read only;',
        "SELECT 1 / (current_setting('transaction_isolation') = 'serializable')::int",
        'END',
        1,
        'START TRANSACTION',
        2,
        0,
        'ROLLBACK',
        'BEGIN',
        3,
        'BEGIN',
        4,
        'COMMIT',
        'COMMIT',
        { name: direct ? 'named' : '', text: 'SELECT 1' },
      ),
    );
    assert.deepEqual(
      [await written(queue), await stat(queue, 'acked, nacked')],
      [[1, 3, 4], '1 0'],
    );
  },

  async 'roles and settings do not reach the ack or the next job'(queue) {
    await sql(
      "CREATE OR REPLACE FUNCTION sign_in() RETURNS void LANGUAGE sql AS 'SET ROLE tenant'",
    );
    const steps = [
      ['SET ROLE tenant', 1],
      ["SELECT set_config('search_path', '', false)"],
      ['SET TRANSACTION READ ONLY'],
      ['SELECT sign_in()', 2],
      [3],
    ];
    const sessions = new Set();
    await pushBatch(db, queue, range(steps.length, 0), { partitions: steps.map(() => 'p') });
    await workOff(
      queue,
      async (job) => {
        const { rows } = await job.db.query(
          `SELECT current_user, current_setting('search_path') AS path,
           current_setting('application_name') AS name`,
        );
        sessions.add(Object.values(rows[0]).join(' '));
        await script(...steps[job.payload])(job);
      },
      { poolSize: 1 },
    );
    assert.deepEqual(
      [...sessions],
      [
        'app "$user", public ' +
          (process.env.PGAPPNAME ?? `qlog-pg ${hostname().slice(0, 44)}:${process.pid}`),
      ],
    );
    assert.deepEqual(
      [await written(queue), await stat(queue, 'acked, nacked')],
      [[1, 2, 3], '5 0'],
    );
    await fails(script(1, 'SET TRANSACTION READ ONLY'), /read-only/);
  },

  async 'a handler may acknowledge its message on job.db'(queue) {
    const ack = `SELECT ${process.env.QLOG_SCHEMA}.queue_ack($1::bigint, $2::uuid[])`;
    await pushBatch(db, queue, [1, 2]);
    await workOff(queue, async (job) => {
      await write(job);
      // If another connection has the ack, these rows must not commit without it.
      await (job.payload === 1 ? job.db : db).query(ack, [job.lease_id, [job.message_id]]);
    });
    assert.deepEqual([await written(queue), await stat(queue, 'acked, dead')], [[1], '2 0']);
  },

  async 'a stray COMMIT writes nothing'(queue) {
    const insert = `INSERT INTO written VALUES ('${queue}', 1)`;
    await pushBatch(db, queue, [
      `${insert}; COMMIT`,
      `SELECT 1; END; ${insert}`,
      `SELECT ''';'; /* */ ROLLBACK; ${insert}`,
      `SELECT '; COMMIT;', E'\\'; END;'; DO $a$ BEGIN NULL; END; $a$;
       SAVEPOINT a; ROLLBACK TO a; INSERT INTO written VALUES ('${queue}', 2)`,
    ]);
    await workOff(queue, (job) => job.db.query(job.payload));
    await until(async () => (await stat(queue, 'dead + acked')) === '4');
    assert.deepEqual(
      [
        await written(queue),
        (await reasons(queue)).map((reason) => /QL003|before the ack/.test(reason)),
      ],
      [[2], [true, true, true]],
    );
  },

  async 'a handler may drop all prepared statements'(queue) {
    await pushBatch(db, queue, range(3));
    await workOff(queue, (job) => [write(job), job.db.query('DEALLOCATE ALL')], { poolSize: 1 });
    assert.deepEqual([await written(queue), await stat(queue, 'nacked')], [range(3), '0']);
  },
});
