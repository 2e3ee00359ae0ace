// Steps, sleeps and events: what commits when, what a replay sees, and what is refused.
'use strict';

const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('pg');
const { PACKAGE, qlog, db, sql, until, newQueue, stat } = require('./support/database');
const { ORMS } = require('./support/orms');
const { asAdmin, askAllSessions, needJobs, withPooler } = require('./support/pooler');
const support = require('./support/running');

const { Runner, Suspension, jobRestart, jobSend, jobStatus, jobSteps, push, pushBatch } = qlog;
const { running, emptied, workOff, reasons, gate, range, runTests, write, written } = support;

const writeStep = (job, n) => job.step(`row ${n}`, () => write(job, n).then(() => n));
const ignore = () => {};
const names = async (queue, id) => (await jobSteps(db, queue, id)).map(({ name }) => name);

const untilWaiting = (queue, id, name) =>
  until(async () => {
    const { state, waits_for } = await jobStatus(db, queue, id);
    return state === 'delayed' && waits_for === name;
  });

async function withClient(action) {
  const client = new Client();
  await client.connect();
  return action(client).finally(() => client.end());
}

/** A job with all kinds of records fails once. Each step's rows exist once all the same. */
async function runsOnce(queue, { atomic = true, ...options }) {
  const next = await newQueue();
  const id = await push(db, queue, 1);
  const calls = [];
  const handler = async (job) => {
    const { step, waitFor } = job;
    await job.db.query('SELECT count(*) FROM written');
    const first = await step('first', async () => {
      calls.push(job.attempt);
      await write(job, 1);
      await push(job.db, next, 1);
      return { odd: "é ' \\ qlog.a \0 $1", large: 2n ** 60n };
    });
    await step('empty', ignore);
    await job.sleep("qlog.a ' \\ é", '50 ms');
    const event = await waitFor('go');
    await writeStep(job, 2);
    if (job.attempt === 1) throw new Error('after the steps');
    await write(job, 3);
    return [first, event];
  };
  await running({ [queue]: { atomic, outcomes: true, handler } }, options, async () => {
    await untilWaiting(queue, id, 'go');
    const { steps, last_step, wait_kind, waits_until } = await jobStatus(db, queue, id);
    assert.deepEqual([steps, last_step, wait_kind, waits_until], [2, 'empty', 'event', null]);
    assert.deepEqual([await written(queue), await stat(queue, 'leased')], [[1], '0']);
    assert.equal(await jobSend(db, queue, id, 'go', { by: 'ann' }), 'sent');
    await emptied(queue);
  });
  assert.deepEqual((await jobStatus(db, queue, id)).result, [
    { odd: "é ' \\ qlog.a \0 $1", large: 2n ** 60n },
    { by: 'ann' },
  ]);
  assert.deepEqual(
    [calls, await written(queue), await stat(queue, 'acked, nacked'), await stat(next, 'pushed')],
    [[1], [1, 2, 3], '1 1', '1'],
  );
  assert.deepEqual(await names(queue, id), []);
  assert.equal(await jobSend(db, queue, id, 'again'), 'over');
}

/** The job is rejected at its first attempt, although its handler catches all errors. */
async function isRejected(reason, misuse, rows = [], options = {}) {
  const queue = await newQueue();
  await push(db, queue, 1);
  let calls = 0;
  const handler = async (work) => {
    calls++;
    await misuse(work, queue).catch(ignore);
    await write(work, 99).catch(ignore);
  };
  await workOff(queue, { handler, ...options });
  assert.match(String(await reasons(queue)), reason);
  assert.deepEqual([calls, await written(queue)], [1, rows]);
}

function signal() {
  let resolve;
  const promise = new Promise((done) => {
    resolve = done;
  });
  return { promise, resolve };
}

/** A branch of a step writes when that step has failed. */
async function writeAfterFailedStep(job) {
  const isOver = signal();
  let branch;
  const fail = () => {
    branch = isOver.promise.then(() => write(job));
    throw new Error('boom');
  };
  await job.step('a', fail).catch(ignore);
  isOver.resolve();
  await branch.catch(ignore);
}

const withOrms = Object.entries(ORMS).map(([name, open]) => [
  `steps with ${name}`,
  async (queue) => {
    const id = await push(db, queue, 1);
    const handler = async (job) => {
      const { insert, transaction } = open(job.db, queue);
      await job.step('plain', async () => void (await insert(1)));
      await job.step('own', async () => void (await transaction((insertIn) => insertIn(2))));
      await assert.rejects(job.step('bad', () => insert(3).then(() => insert(0))));
      await job.step('send', () => transaction((_, tx) => jobSend(tx, queue, id, 'go', [4])));
      const [n] = await job.waitFor('go');
      await insert(n);
      if (job.attempt === 1) throw new Error('after the work');
    };
    await workOff(queue, handler);
    assert.deepEqual([await written(queue), await stat(queue, 'acked')], [[1, 2, 4], '1']);

    for (const atomic of [true, false]) {
      const inside = (job, other) => open(job.db, other).transaction(() => writeStep(job, 1));
      await isRejected(/inside a transaction/, inside, [], { atomic });
    }
  },
]);

const tests = {
  async 'a job that was killed between two steps goes on'() {
    const queue = await newQueue({ lease: '1 s' });
    await push(db, queue, 1);
    const program = `
      new (require(${JSON.stringify(PACKAGE)}).Runner)({}, { async '${queue}'(job) {
        await job.step('row 1', async () => {
          await job.db.query('INSERT INTO written VALUES ($1, 1)', [job.queue]);
        });
        process.kill(process.pid, 'SIGKILL');
      } }).run();`;
    await once(spawn(process.execPath, ['-e', program], { stdio: 'inherit' }), 'exit');
    await workOff(queue, (job) => writeStep(job, 1).then(() => writeStep(job, 2)));
    assert.deepEqual(await written(queue), [1, 2]);
  },

  async 'steps wait for qlog_jobs, and while the server holds them'(queue) {
    const database = queue;
    const { PGUSER } = process.env;
    const asOwner = (text) => asAdmin(`SET ROLE ${PGUSER}; ${text}`, database);
    await asAdmin(`CREATE DATABASE "${database}" OWNER ${PGUSER}`);
    await asAdmin('CREATE EXTENSION IF NOT EXISTS qlog', database);
    await asOwner(`SELECT queue_create('q', '{"retry_limit": 0}')`);
    const logged = [];
    const log = (text, error) => logged.push(`${text} ${error.message}`);
    const handler = (job) => job.step('a', () => logged.push('called')).catch(ignore);

    const delayed = async () =>
      (await asOwner("SELECT FROM qlog_messages WHERE state = 'delayed'"))[1].rowCount;

    await running({ q: handler }, { config: { database }, log }, async () => {
      for (const change of ['', "CREATE EXTENSION qlog_jobs VERSION '1.3'"]) {
        await asAdmin(change, database);
        await asOwner("SELECT queue_push('q', '1')");
        await until(async () => (await delayed()) === 1);
        await asOwner("SELECT queue_cancel_delayed('q')");
        assert.match(logged.splice(0)[0], /steps need the extension qlog_jobs/);
      }
      // This stands in for a restored copy of the database.
      const held = `ALTER EXTENSION qlog_jobs UPDATE;
        CREATE OR REPLACE FUNCTION _qlog_jobs.job_records_json(lease_id bigint, id uuid)
        RETURNS json LANGUAGE plpgsql
        AS $$ BEGIN RAISE SQLSTATE 'QL004' USING MESSAGE = 'held', HINT = 'Move.'; END $$`;
      await asAdmin(held, database);
      await asOwner("SELECT queue_push('q', n::text) FROM generate_series(1, 2) AS n");
      await until(async () => (await delayed()) === 2);
    });
    assert.deepEqual(logged, ['could not resume jobs with steps. Move. held']);
  },

  'each step happens once': (queue) => runsOnce(queue, {}),

  'each step happens once, without the transaction': (queue) => runsOnce(queue, { atomic: false }),

  'each step happens once, behind a pooler': (queue) =>
    withPooler({}, (config) => runsOnce(queue, { config })),

  'each step happens once, at a higher isolation level': (queue) =>
    runsOnce(queue, { config: { options: '-c default_transaction_isolation=repeatable\\ read' } }),

  ...Object.fromEntries(withOrms),

  async 'between steps, a job has no connection'(queue) {
    const other = await newQueue();
    const otherRan = gate();
    await push(db, queue, 1);
    const handlers = {
      async [queue](job) {
        await writeStep(job, 1);
        await push(db, other, 1);
        await otherRan;
      },
      [other]: (job) => write(job).then(otherRan.open),
    };
    await running(handlers, { poolSize: 1 }, () => emptied(queue, other));
    assert.deepEqual([await written(queue), await written(other)], [[1], [1]]);
  },

  async "a step's settings and role end with it"() {
    async function check(config) {
      const queue = await newQueue();
      const state = "SELECT current_user || current_setting('work_mem') AS state";
      const seen = [];
      const look = async (job) => void seen.push((await job.db.query(state)).rows[0].state);
      const id = await push(db, queue, 1);
      const handler = async (job) => {
        await job.step('set', async () => {
          await job.db.query("SET work_mem = '77MB'; SET ROLE tenant");
          await write(job).then(() => look(job));
        });
        await job.db.query("SET work_mem = '78MB'");
        await job.step('look', () => look(job));
        await job.db.query('SET ROLE tenant');
      };
      assert.deepEqual(await workOff(queue, handler, { config }), []);
      const clean = `${process.env.PGUSER}4MB`;
      assert.deepEqual([seen, await names(queue, id)], [['tenant77MB', clean], []]);
      assert.deepEqual(await askAllSessions(config, state), [clean]);
    }
    await check({});
    await withPooler({}, check);
  },

  async 'a step that throws stores nothing, and the job may go on'(queue) {
    const id = await push(db, queue, 1);
    let stored;
    const logged = await workOff(queue, async (job) => {
      const fail = () => write(job, 7).then(() => Promise.reject(new Error('mine')));
      await assert.rejects(job.step('row 1', fail), /mine/);
      await assert.rejects(
        job.step('row 1', () => job.db.query('SELEC')),
        /syntax error/,
      );
      await assert.rejects(
        job.step('row 1', () => void write(job, 0)),
        /violates check/,
      );
      await assert.rejects(
        job.step('row 1', () => write(job, 0).catch(ignore)),
        /caught an SQL/,
      );
      await assert.rejects(
        job.step('row 1', () => job.db.query('BEGIN')),
        /left a transaction/,
      );
      await writeStep(job, 1);
      stored = await names(queue, id);
    });
    assert.deepEqual([logged, stored, await written(queue)], [[], ['row 1'], [1]]);
  },

  async 'a step that the handler does not await still counts'(queue) {
    await pushBatch(db, queue, [1, 0]);
    await workOff(queue, (job) => void writeStep(job, job.payload));
    assert.deepEqual([await written(queue), await stat(queue, 'acked, dead')], [[1], '1 1']);
  },

  async 'a step after the end of the handler does not cost the job its rows'(queue) {
    await push(db, queue, 1);
    const logged = await workOff(queue, (job) => {
      write(job, 1).then(() => writeStep(job, 2).catch(ignore));
    });
    assert.deepEqual([await written(queue), await stat(queue, 'acked')], [[1], '1']);
    assert.match(logged.join(), /has not waited for the step 'row 2'/);
  },

  async 'a catch does not swallow a suspension'(queue) {
    const id = await push(db, queue, 1);
    const caught = [];
    const handler = async (job) => {
      for (const action of [
        () => job.sleep('nap', '1 h'),
        () => write(job),
        () => writeStep(job, 2),
      ]) {
        await action().catch((error) => caught.push(error instanceof Suspension));
      }
    };
    const logged = await running({ [queue]: handler }, {}, () => untilWaiting(queue, id, 'nap'));
    assert.deepEqual([caught, logged, await written(queue)], [[true, true, true], [], []]);
    const { wait_kind, waits_until } = await jobStatus(db, queue, id);
    assert.deepEqual([wait_kind, Math.round((waits_until - Date.now()) / 36e5)], ['sleep', 1]);
  },

  async 'a step returns what was stored, in the first run too'(queue) {
    await push(db, queue, 1);
    const seen = [];
    await workOff(queue, async (job) => {
      const date = await job.step('date', () => ({ at: new Date(0), gone: undefined }));
      seen.push([date, await job.step('nothing', ignore), await job.step('zero', () => 0)]);
      await job.sleep('past', new Date(0));
      if (job.attempt === 1) throw new Error('again');
    });
    const stored = [{ at: '1970-01-01T00:00:00.000Z' }, null, 0];
    assert.deepEqual(seen, [stored, stored]);
  },

  async 'a timeout stays, even if the event comes later'(queue) {
    const id = await push(db, queue, 1);
    const seen = [];
    await workOff(queue, async (job) => {
      seen.push(await job.waitFor('go', { timeout: '50 ms' }));
      if (job.attempt > 1) return;
      seen.push(await jobSend(db, queue, id, 'go'));
      throw new Error('again');
    });
    assert.deepEqual(seen, [null, 'late', null]);
  },

  async 'no event is missed, and the first of a name wins'(queue) {
    const id = await push(db, queue, 1);
    const fates = [
      await jobSend(db, queue, id, 'early', 1),
      await jobSend(db, queue, id, 'early', 2),
    ];
    let events;
    await workOff(queue, async (job) => {
      const early = await job.waitFor('early');
      // This one comes after the wait is stored, and before the message is released.
      const racing = await job.waitFor('racing').catch(async (error) => {
        fates.push(await jobSend(db, queue, id, 'racing'));
        throw error;
      });
      events = [early, racing];
    });
    assert.deepEqual(
      [fates, events],
      [
        ['sent', 'duplicate', 'sent'],
        [1, true],
      ],
    );
    assert.equal(await jobSend(db, queue, id, 'late'), 'unknown');
  },

  async 'an event commits with its sender'(queue) {
    const id = await push(db, queue, 1);
    const handler = async (job) => write(job, await job.waitFor('go'));
    await running({ [queue]: handler }, {}, async () => {
      await untilWaiting(queue, id, 'go');
      await withClient(async (client) => {
        for (const [n, end] of [
          [1, 'ROLLBACK'],
          [2, 'COMMIT'],
        ]) {
          await client.query('BEGIN');
          await jobSend(client, queue, id, 'go', n);
          await client.query(end);
        }
      });
      await emptied(queue);
    });
    assert.deepEqual(await written(queue), [2]);
  },

  async 'a step does not commit after its job has ended'(queue) {
    const id = await push(db, queue, 1);
    const ended = gate();
    const handler = async (job) => {
      const deleting = () =>
        write(job).then(() => sql('SELECT qlog.queue_delete($1, $2)', queue, [id]));
      await job.step('late', deleting).catch(ignore);
      await writeStep(job, 2).catch(ignore);
      ended.open(job.signal.aborted);
    };
    await running({ [queue]: handler }, {}, async () => assert.equal(await ended, true));
    assert.deepEqual([await written(queue), await names(queue, id)], [[], []]);
  },

  async 'a step whose connection ends fails the call, whatever the handler catches'(queue) {
    await push(db, queue, 1);
    await workOff(queue, async (job) => {
      const cut = 'SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(9)';
      const work = async () => {
        await write(job, 1);
        if (job.attempt === 1) await job.db.query(cut);
      };
      await job.step('cut', work).catch(ignore);
      await writeStep(job, 2).catch(ignore);
    });
    assert.deepEqual([await written(queue), await stat(queue, 'acked, nacked')], [[1, 2], '1 1']);
  },

  async 'a conflict in a step costs no attempt, and is no reason for another path'(queue) {
    await push(db, queue, 1);
    const attempts = [];
    await workOff(queue, async (job) => {
      attempts.push(job.attempt);
      const conflict = "DO $$ BEGIN RAISE SQLSTATE '40001'; END $$";
      const work = async () =>
        void (await (attempts.length === 1 ? job.db.query(conflict) : write(job, 1)));
      await job.step('a', work).catch(() => write(job, 2));
    });
    assert.deepEqual([attempts, await written(queue)], [[1, 1], [1]]);
  },

  async 'a stop ends the job at its next step'(queue) {
    await push(db, queue, 1);
    let stop = ignore;
    const handler = async (job) => {
      await job.step('stop', () => write(job, job.attempt).then(stop));
      await writeStep(job, job.attempt + 1);
    };
    const logged = await running({ [queue]: handler }, {}, (runner, end) => {
      stop = () => runner.stop();
      return end;
    });
    assert.deepEqual([logged, await written(queue), await stat(queue, 'ready')], [[], [1], '1']);
    await workOff(queue, handler);
    assert.deepEqual(await written(queue), [1, 2]);
  },

  async 'a redrive resumes a dead job, and a restart begins afresh'() {
    const queue = await newQueue({ retry_limit: 0 });
    const id = await push(db, queue, 1);
    const handler = (job) => writeStep(job, 1).then(() => Promise.reject(new Error('dies')));
    assert.equal(await jobRestart(db, queue, id), false);
    await workOff(queue, handler);
    const [{ recorded_at, ...record }] = await jobSteps(db, queue, id);
    assert(recorded_at instanceof Date);
    assert.deepEqual(record, {
      kind: 'step',
      name: 'row 1',
      state: 'done',
      result: 1,
      deadline: null,
    });
    await sql('SELECT qlog.queue_redrive($1)', queue);
    await workOff(queue, handler);
    assert.deepEqual(await written(queue), [1]);
    assert.equal(await jobRestart(db, queue, id), true);
    await workOff(queue, handler);
    assert.deepEqual(await written(queue), [1, 1]);
  },

  async 'a sleeping job keeps its place in its key'(queue) {
    await pushBatch(db, queue, [1, 2, 3], { partitions: ['a', 'a', 'a'] });
    await workOff(queue, async (job) => {
      if (job.payload === 2) await job.sleep('nap', '100 ms');
      await writeStep(job, job.payload);
    });
    assert.deepEqual(await written(queue, 'serial'), [1, 2, 3]);
  },

  async 'the time limit counts anew after each step'(queue) {
    await push(db, queue, 1);
    const handler = async (job) => {
      for (const n of range(8)) await job.step(`${n}`, () => sleep(200));
      if (job.attempt === 1)
        await job.step('hangs', () => write(job).then(() => once(job.signal, 'abort')));
    };
    const logged = await workOff(queue, { timeout: '1 s', handler });
    assert.match(logged.join(), /^[^,]*, attempt 1: the job has exceeded its time limit[^,]*$/);
    assert.deepEqual([await written(queue), await stat(queue, 'acked')], [[], '1']);
  },

  async 'a result is stored whole, or the job fails with the limit'(queue) {
    const largest = 'x'.repeat(2 ** 20 - 2);
    const seen = [];
    await push(db, queue, 1);
    await workOff(queue, async (job) => {
      seen.push((await job.step('large', () => largest)) === largest);
      if (job.attempt === 1) throw new Error('again');
    });
    assert.deepEqual(seen, [true, true]);
    await isRejected(/limit is 1048576/, (job) =>
      job.step('a', () => write(job).then(() => `${largest}x`)),
    );
  },

  async 'a limit of the server rejects the job'() {
    const flood = 'SELECT qlog.job_send($1, $2, n::text) FROM generate_series(1, 1000) AS n';
    await isRejected(/limit is 1000 events/, async (job) => {
      await sql(flood, job.queue, job.message_id);
      await job.waitFor('one more');
    });
  },

  async 'a misuse rejects the job with its cause'() {
    const cases = [
      [/'row 1' comes twice/, (job) => writeStep(job, 1).then(() => writeStep(job, 1)), [1]],
      [
        /inside or beside/,
        (job) =>
          job.step('a', () =>
            write(job)
              .then(() => writeStep(job, 2))
              .catch(ignore),
          ),
      ],
      [/inside or beside/, (job) => Promise.all([writeStep(job, 1), writeStep(job, 2)])],
      [/inside or beside/, (job) => job.step('a', () => job.sleep('b', '1 s'))],
      [/outside a step, before the step/, (job) => write(job).then(() => writeStep(job, 2))],
      [/outside a step/, (job) => Promise.all([writeStep(job, 2), write(job)])],
      [/outside a step, before the sleep/, (job) => write(job).then(() => job.sleep('a', '1 h'))],
      [
        /outside a step, before the wait/,
        (job, queue) => push(job.db, queue, 2).then(() => job.waitFor('a')),
      ],
      [
        /outside a step, while the step 'a' was running/,
        async (job) => {
          const hasBegun = signal();
          const mayEnd = signal();
          const step = job.step('a', () => {
            hasBegun.resolve();
            return mayEnd.promise;
          });
          await hasBegun.promise;
          await write(job).catch(ignore);
          mayEnd.resolve();
          await step;
        },
      ],
      [/from the step 'a', which is over/, writeAfterFailedStep],
      [
        /the step 'a' has answered or removed its own job/,
        (job) =>
          job.step('a', async () => {
            await write(job);
            await job.db.query(`SELECT ${process.env.QLOG_SCHEMA}.queue_ack($1)`, [job.leaseId]);
          }),
      ],
      [/inside a transaction/, (job) => job.db.query('BEGIN').then(() => writeStep(job, 1))],
      [/or a savepoint/, (job) => job.db.query('SAVEPOINT a').then(() => writeStep(job, 1))],
      [/is not JSON/, (job) => job.step('a', () => write(job).then(() => new Map()))],
      [/needs a function/, (job) => job.step('a', 1)],
      [/1 to 200 bytes/, (job) => job.step('', ignore)],
      [/1 to 200 bytes/, (job) => job.step('é'.repeat(101), ignore)],
      [/1 to 200 bytes/, (job) => job.step(7, ignore)],
      [/type interval/, (job) => job.sleep('a', 'a while')],
      [/must be a duration/, (job) => job.sleep('a')],
      [/needs a unit/, (job) => job.sleep('a', 5000)],
      [/only a timeout/, (job) => job.waitFor('a', '3 days')],
      [/batch handler/, ({ jobs }) => writeStep(jobs[0], 1), [], { batch: 5 }],
    ];
    // A few at a time, because each runner has several connections.
    while (cases.length > 0)
      await Promise.all(cases.splice(0, 5).map((each) => isRejected(...each)));
  },

  async 'a handler that fails is retried, although a step has left a branch behind'(queue) {
    await push(db, queue, 1);
    await workOff(queue, async (job) => {
      if (job.attempt > 1) return;
      await writeAfterFailedStep(job);
      throw new Error('its own');
    });
    assert.deepEqual([await written(queue), await stat(queue, 'acked, nacked')], [[], '1 1']);
  },

  async 'an isolation level that comes too late gets no advice on long jobs'() {
    const queue = await newQueue({ retry_limit: 0 });
    await push(db, queue, 1);
    await workOff(queue, async (job) => {
      await write(job);
      await job.db.query('SET TRANSACTION ISOLATION LEVEL SERIALIZABLE');
    });
    assert.match(String(await reasons(queue)), /before any query/);
    assert.doesNotMatch(String(await reasons(queue)), /atomic/);
  },

  async 'drain leaves the jobs behind an endless wait'(queue) {
    for (const n of [1, 2, 3, 4]) await push(db, queue, n, { partition: n < 3 ? 'a' : 'b' });
    const handler = async (job) => {
      if (job.payload === 1) await job.waitFor('never');
      await write(job, job.payload);
    };
    await new Runner({}, { [queue]: handler }).drain({ skipWaits: true, timeout: '10 s' });
    assert.deepEqual(
      [await written(queue), await stat(queue, 'delayed, blocked')],
      [[3, 4], '1 1'],
    );
  },

  async 'drain goes on with a job whose wait has met its sender'(queue) {
    const id = await push(db, queue, 1);
    await withClient(async (sender) => {
      await sender.query('BEGIN');
      await jobSend(sender, queue, id, 'late', 7);
      let runs = 0;
      const handler = async (job) => {
        if (++runs === 2) await sender.query('COMMIT');
        await write(job, await job.waitFor('late'));
      };
      await new Runner({}, { [queue]: handler }).drain({ skipWaits: true });
    });
    assert.deepEqual(await written(queue), [7]);
  },

  async 'the helpers for tests skip sleeps, and give events'(queue) {
    const handler = async (job) => {
      await writeStep(job, 1);
      await job.sleep('nap', '1 day');
      const optional = await job.waitFor('optional', { timeout: '3 days' });
      await write(job, await job.waitFor('needed'));
      return optional;
    };
    const runner = new Runner({}, { [queue]: handler });
    await withClient(async (client) => {
      const run = (events) => runner.runJob(client, queue, 1, { events });
      const rows = async () =>
        (await client.query('SELECT n FROM written WHERE queue = $1 ORDER BY serial', [queue]))
          .rows;
      await client.query('BEGIN');
      assert.equal(await run({ needed: 2 }), null);
      assert.deepEqual(await run({ needed: 3, optional: [true] }), [true]);
      await assert.rejects(run({}), /wait for 'needed' for ever; give it in the option events/);
      assert.deepEqual(
        (await rows()).map(({ n }) => n),
        [1, 2, 1, 3, 1],
      );
      const stray = new Runner({}, { stray: (job) => write(job).then(() => writeStep(job, 2)) });
      await assert.rejects(stray.runJob(client, 'stray', 1), /outside a step/);
      await client.query('ROLLBACK');
    });

    await push(db, queue, 1);
    await runner.drain({ skipWaits: true, events: { needed: 4 } });
    const id = await push(db, queue, 1);
    await runner.drain({ skipWaits: true });
    assert.deepEqual([await written(queue), await stat(queue, 'delayed')], [[1, 1, 4], '1']);
    await jobSend(db, queue, id, 'needed', 5);
    await runner.drain({ skipWaits: true });
    assert.deepEqual(await written(queue), [1, 1, 4, 5]);
  },
};

const withJobs = ([name, test]) => [name, (queue) => needJobs().then(() => test(queue))];
runTests(Object.fromEntries(Object.entries(tests).map(withJobs)), 6);
