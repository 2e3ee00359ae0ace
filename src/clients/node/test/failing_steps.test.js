// Steps with their own retries, waitForAny, kept steps, suspects with steps, and the test helpers.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Client } = require('pg');
const { qlog, db, sql, until, newQueue, stat } = require('./support/database');
const { ORMS } = require('./support/orms');
const { needJobs, withPooler } = require('./support/pooler');
const support = require('./support/running');

const { Reject, Runner, Snooze, StepFailed, jobHistory, jobSend, jobStatus, jobSteps, push } = qlog;
const { running, emptied, workOff, reasons, gate, range, runTests, write, written } = support;

class CarrierDown extends Error {}

const AT_ONCE = { backoff: '0 s' };
const ODD = "é ' \\ qlog.a $1";
const ignore = () => {};
const fail = () => Promise.reject(new CarrierDown('no truck'));
const writeStep = (job, n) => job.step(`row ${n}`, () => write(job, n).then(() => n));
const fields = ({ step, errorClass, error, tries, message }) =>
  [step, errorClass, error, tries, message].join('|');
const history = async (queue, id) =>
  (await jobHistory(db, queue, id)).map(({ name, state, tries }) => `${name} ${state} ${tries}`);

const untilWaiting = (queue, id, kind) =>
  until(async () => {
    const { state, wait_kind } = await jobStatus(db, queue, id);
    return state === 'delayed' && wait_kind === kind;
  });

const warnings = [];
process.removeAllListeners('warning').on('warning', ({ message }) => warnings.push(message));

/** A step fails for good, and the job compensates. After a sleep, the step would have worked. */
async function compensates(queue, { atomic = true, ...options }) {
  const id = await push(db, queue, 1);
  const failures = [];
  let calls = 0;
  async function handler(job) {
    async function ship() {
      await write(job, 1);
      if (++calls <= 3) throw new CarrierDown(`${ODD}\0 ${calls}`);
    }
    await job.step(ODD, ship, { retries: 2, ...AT_ONCE }).catch(async (failure) => {
      if (!(failure instanceof StepFailed)) throw failure;
      failures.push(failure);
      await writeStep(job, 2);
    });
    await job.sleep('nap', '1 h');
  }
  const handlers = { [queue]: { handler, atomic, outcomes: true, keepSteps: true } };
  const logged = await running(handlers, options, async () => {
    await untilWaiting(queue, id, 'sleep');
    await sql('SELECT qlog.queue_reschedule($1, $2, now())', queue, [id]);
    await until(() => failures.length === 2);
  });
  const expected = `${ODD}|CarrierDown|${ODD} 3|3|step "${ODD}" has failed: CarrierDown: ${ODD} 3`;
  assert.deepEqual(failures.map(fields), [expected, expected]);
  assert.deepEqual([failures[0].cause.constructor, failures[1].cause], [CarrierDown, undefined]);
  assert.deepEqual([calls, await written(queue), await stat(queue, 'nacked')], [3, [2], '0']);
  assert.deepEqual(
    logged.map((text) => /has failed in try (\d)/.exec(text)[1]),
    ['1', '2', '3'],
  );
}

const withOrms = Object.entries(ORMS).map(([name, open]) => [
  `a failed try is rolled back with ${name}`,
  async (queue) => {
    await push(db, queue, 1);
    let calls = 0;
    await workOff(queue, async (job) => {
      const { insert, transaction } = open(job.db, queue);
      const flaky = () => insert(1).then(() => transaction((each) => each(calls++ < 2 ? 0 : 2)));
      await job.step('flaky', () => flaky().then(ignore), { retries: 2, ...AT_ONCE });
    });
    assert.deepEqual([await written(queue), await stat(queue, 'acked, nacked')], [[1, 2], '1 0']);
  },
]);

const tests = {
  'compensation takes one branch': (queue) => compensates(queue, {}),
  'and so it does without the transaction': (queue) => compensates(queue, { atomic: false }),
  'and behind a pooler': (queue) => withPooler({}, (config) => compensates(queue, { config })),
  'and at a higher isolation level': (queue) =>
    compensates(queue, { config: { options: '-c default_transaction_isolation=serializable' } }),
  ...Object.fromEntries(withOrms),

  async 'ten steps that fail once each cost no attempt, and are kept'(queue) {
    const id = await push(db, queue, 1);
    const tried = new Set();
    async function handler(job) {
      for (const n of range(10)) {
        await job.step(`${n}`, () => (tried.has(n) ? n : tried.add(n) && fail()), AT_ONCE);
      }
      await job.db.query('SET TRANSACTION READ ONLY');
      return job.attempt;
    }
    await workOff(queue, { handler, stepRetries: 1, outcomes: true, keepSteps: true });
    assert.equal((await jobStatus(db, queue, id)).result, 1);
    assert.deepEqual(
      await history(queue, id),
      range(10).map((n) => `${n} done 2`),
    );
    const [first] = await jobHistory(db, queue, id);
    assert.deepEqual([first.error, first.failed_at <= first.ended_at], ['no truck', true]);
    assert.equal((await jobSteps(db, queue, id)).length, 10);
  },

  async 'between tries a job waits for its backoff, without a lease'(queue) {
    const id = await push(db, queue, 1);
    const options = { retries: -1, backoff: '2 h', backoffMax: '3 h' };
    const hoursToWait = async (tries) => {
      await until(async () => (await history(queue, id))[0] === `ship retrying ${tries}`);
      await untilWaiting(queue, id, 'retry');
      const [{ deadline, failed_at }] = await jobHistory(db, queue, id);
      return (deadline - failed_at) / 3600e3;
    };
    await running({ [queue]: (job) => job.step('ship', fail, options) }, {}, async () => {
      assert.equal(await hoursToWait(1), 2);
      await sql('SELECT qlog.queue_reschedule($1, $2, now())', queue, [id]);
      assert.equal(await hoursToWait(2), 3);
    });
  },

  async 'an uncaught failure kills at once, and a redrive gives new tries'(queue) {
    const [plain, wrapped, refunded] = await qlog.pushBatch(db, queue, [1, 2, 3]);
    const deaths = [];
    let isMended = false;
    async function handler(job) {
      const ship = () => (isMended ? write(job).then(ignore) : fail());
      await job.step('ship', ship, { retries: 0 }).catch(async (cause) => {
        if (job.payload === 3) await writeStep(job, 30);
        throw job.payload === 2 ? new Error('wrapped', { cause }) : cause;
      });
    }
    const onDeath = (job, error) => deaths.push(`${job.payload} ${job.attempt} ${error.name}`);
    await workOff(queue, handler, { onDeath });
    assert.deepEqual(deaths.sort(), ['1 1 StepFailed', '2 1 Error', '3 1 StepFailed']);
    assert.match((await jobStatus(db, queue, plain)).error, /step "ship" has failed: CarrierDown/);
    assert.deepEqual(await history(queue, wrapped), ['ship dead 1']);

    isMended = true;
    await qlog.redrive(db, queue);
    await workOff(queue, handler);
    assert.deepEqual(await written(queue), [1, 2, 30]);
    assert.deepEqual(await history(queue, refunded), ['ship failed 1', 'row 30 done 1']);
  },

  async 'a stored failure counts after a deploy without the option'(queue) {
    const id = await push(db, queue, 1);
    const handlerWith = (work, options) => async (job) => {
      const error = await job.step('ship', work, options).catch((failure) => failure.error);
      await job.waitFor('go');
      return error;
    };
    const before = handlerWith(fail, { retries: 0 });
    await running({ [queue]: before }, {}, () => untilWaiting(queue, id, 'event'));
    await jobSend(db, queue, id, 'go');
    await workOff(queue, { handler: handlerWith(() => 'shipped'), outcomes: true });
    assert.equal((await jobStatus(db, queue, id)).result, 'no truck');
  },

  async 'a reject, a snooze, a conflict and a lost connection are no tries'() {
    const conflict = Object.assign(new Error('lost'), { code: '40001' });
    const troubles = [
      [() => Promise.reject(new Reject('no')), '0 0 1'],
      [() => Promise.reject(new Snooze('1 ms')), '1 0 0'],
      [() => Promise.reject(conflict), '1 0 0'],
      [(job) => job.db.query('SELECT pg_terminate_backend(pg_backend_pid())'), '1 1 0'],
    ];
    for (const [trouble, counts] of troubles) {
      const queue = await newQueue();
      await push(db, queue, 1);
      let calls = 0;
      await workOff(queue, async (job) => {
        const work = () => (calls++ === 0 ? trouble(job) : undefined);
        await job.step('a', work, { retries: 0 }).catch(() => writeStep(job, 9));
      });
      const [acked, nacked, dead] = (await stat(queue, 'acked, nacked, dead')).split(' ');
      assert.equal([acked, dead === '1' ? 0 : nacked, dead].join(' '), counts);
      assert.deepEqual(await written(queue), []);
    }
  },

  async 'a COMMIT that a deferred constraint refuses is a try'(queue) {
    await sql('CREATE TABLE IF NOT EXISTS deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)');
    const id = await push(db, queue, 1);
    async function handler(job) {
      const work = () => job.db.query('INSERT INTO deferred VALUES (1), (1)').then(ignore);
      return job.step('twice', work, AT_ONCE).catch(({ tries, error }) => [tries, error]);
    }
    await workOff(queue, { handler, stepRetries: 1, outcomes: true });
    const { result, attempt } = await jobStatus(db, queue, id);
    assert.deepEqual([result[0], attempt], [2, 1]);
    assert.match(result[1], /duplicate key/);
  },

  async 'the time limit is a try'() {
    // On a loaded machine, the limit may also pass outside the step, which costs an attempt.
    const queue = await newQueue({ retry_limit: -1, retry_delay: '0' });
    const id = await push(db, queue, 1);
    async function handler(job) {
      const hang = () => Promise.all([write(job), once(job.signal, 'abort')]);
      return job.step('hang', hang, AT_ONCE).catch(({ tries, errorClass }) => [tries, errorClass]);
    }
    await workOff(queue, { handler, stepRetries: 1, timeout: '500 ms', outcomes: true });
    assert.deepEqual((await jobStatus(db, queue, id)).result, [2, 'TimeoutError']);
    assert.deepEqual(await written(queue), []);
  },

  async 'a handler that goes on after an unstored failure gets one warning'(queue) {
    const [returns, triesAgain] = [await newQueue(), await newQueue()];
    const handlers = {
      [queue]: (job) => job.step('a', fail).catch(() => writeStep(job, 1)),
      [returns]: (job) => job.step('a', fail).catch(ignore),
      [triesAgain]: (job) => job.step('a', fail).catch(() => job.step('a', ignore)),
    };
    const queues = Object.keys(handlers);
    for (const each of queues) await qlog.pushBatch(db, each, [1, 2]);
    await running(handlers, {}, () => emptied(...queues));
    const found = queues.map((each) => warnings.filter((text) => text.includes(each)));
    assert.deepEqual(
      found.map(({ length }) => length),
      [1, 1, 0],
    );
    assert.match(found[0][0], /after the step 'a' failed.*retries.*stepRetries/);
  },

  async 'waitForAny keeps the event that came first'(queue) {
    const id = await push(db, queue, 1);
    async function handler({ waitForAny, waitFor }) {
      const first = await waitForAny(['z', ODD, '"a,b"', 'z'], { timeout: '1 h' });
      await waitFor('z');
      return [first, await waitForAny(['x', 'y'], { timeout: '1 ms' })];
    }
    await running({ [queue]: { handler, outcomes: true } }, {}, async () => {
      await untilWaiting(queue, id, 'any');
      await jobSend(db, queue, id, ODD, 2n ** 60n);
      await untilWaiting(queue, id, 'event');
      await jobSend(db, queue, id, 'z');
      await emptied(queue);
    });
    assert.deepEqual((await jobStatus(db, queue, id)).result, [
      { name: ODD, payload: 2n ** 60n },
      { name: null, payload: null },
    ]);
    assert.deepEqual(await history(queue, id), []);
  },

  async 'bad arguments reject the job before the step runs'() {
    const soon = { timeout: '0 s' };
    const step = (options) => (job) => job.step('a', () => write(job), options);
    const misuses = [
      [/retries must be a whole number/, step({ retries: 1.5 })],
      [/backoff must be a duration/, step({ retries: 1, backoff: 'soon' })],
      [/backoffMax must be at most 365 days/, step({ retries: 1, backoffMax: '400 days' })],
      [/a backoff needs the option retries/, step({ backoff: '1 s' })],
      [/needs an array/, (job) => job.waitForAny('a')],
      [/needs an array/, (job) => job.waitForAny([])],
      [/must be a text/, (job) => job.waitForAny(['a', 1])],
      [/takes only a timeout/, (job) => job.waitForAny(['a'], '1 h')],
      [/twice/, (job) => job.waitForAny(['a', 'b'], soon).then(() => job.waitForAny(['b', 'a']))],
      [/point in time.*Date/, (job) => job.sleep('a', Date.now())],
    ];
    const queue = await newQueue();
    const ids = await qlog.pushBatch(db, queue, range(misuses.length));
    await workOff(queue, (job) => misuses[job.payload - 1][1](job).catch(ignore));
    for (const [index, [reason]] of misuses.entries()) {
      assert.match((await jobStatus(db, queue, ids[index])).error, reason);
    }
    assert.deepEqual([await written(queue), (await reasons(queue)).length], [[], misuses.length]);
  },

  async 'bad options of a handler, and times as durations, are refused'(queue) {
    const make = (options) => () => new Runner({}, { q: { handler: ignore, ...options } });
    assert.throws(make({ keepSteps: true }), /keepSteps needs the option outcomes/);
    assert.throws(make({ stepRetries: '3' }), /stepRetries must be a whole number/);
    assert.throws(make({ stepRetries: 3, batch: 2 }), /a batch handler has no steps/);
    for (const time of [Date.now(), Date.now() / 1000 + 60, String(Date.now())]) {
      assert.throws(make({ timeout: time }), /point in time/);
      assert.throws(() => new Snooze(time), /point in time/);
      await assert.rejects(push(db, queue, 1, { delay: time }), /point in time/);
    }
  },

  async 'a suspect that commits a step lets other jobs run, now and later'() {
    const queue = await newQueue({ retry_limit: 9, retry_delay: '0' });
    const other = await newQueue();
    const id = await push(db, queue, 1);
    for (const attempt of [1, 2]) {
      await until(async () => {
        const popped = await sql("SELECT attempt FROM qlog.queue_pop($1, lease => '1 s')", queue);
        return popped[0]?.[0] === attempt;
      });
    }
    const [otherRan, otherRanAgain] = [gate(), gate()];
    const handlers = {
      async [queue](job) {
        await job.step('first', () => push(job.db, other, 1));
        await otherRan;
        await job.waitFor('go');
        // As a suspect, it would have waited for the end of the other job, which waits for it.
        otherRanAgain.open();
      },
      async [other]() {
        otherRan.open();
        await otherRanAgain;
      },
    };
    await running(handlers, {}, async () => {
      await untilWaiting(queue, id, 'event');
      await jobSend(db, queue, id, 'go');
      await emptied(queue, other);
    });
    assert.equal(await stat(queue, 'acked'), '1');
  },

  async 'runJob and drain try at once, feed waitForAny, and replay on request'() {
    for (const helper of ['runJob', 'drain']) {
      for (const replay of [false, true]) {
        const queue = await newQueue();
        const seen = { calls: 0 };
        async function handler(job) {
          seen.calls++;
          assert.equal(job.payload.n++, 1);
          await writeStep(job, 1);
          const ship = () => write(job, 2).then(fail);
          seen.failure = await job.step('ship', ship, { backoff: '1 h' }).catch((error) => {
            if (!(error instanceof StepFailed)) throw error;
            return fields(error);
          });
          await job.sleep('nap', '1 day');
          seen.first = await job.waitForAny(['a', 'b']);
          seen.none = await job.waitForAny(['c'], { timeout: '1 day' });
          await job.waitFor('a');
        }
        const runner = new Runner({}, { [queue]: { handler, stepRetries: 1 } }, { log: ignore });
        const options = { events: { b: 2, a: 1 }, replay };
        if (helper === 'drain') {
          await push(db, queue, { n: 1 });
          await runner.drain({ skipWaits: true, ...options, timeout: null });
        } else {
          const client = new Client();
          await client.connect();
          await runner.runJob(client, queue, { n: 1 }, options).finally(() => client.end());
        }
        assert.deepEqual(seen, {
          calls: replay ? 6 : 2,
          failure: 'ship|CarrierDown|no truck|2|step "ship" has failed: CarrierDown: no truck',
          first: { name: 'b', payload: 2 },
          none: { name: null, payload: null },
        });
        assert.deepEqual(await written(queue), [1]);
      }
    }
  },

  async 'runJob ends a job that would never end'() {
    const handlers = {
      tries: (job) => job.step('a', fail, { retries: -1 }),
      waits: (job) => job.waitForAny(['a', 'b']),
    };
    const runner = new Runner({}, handlers, { log: ignore });
    const client = new Client();
    await client.connect();
    try {
      await assert.rejects(runner.runJob(client, 'tries', 1), /has failed 100 times/);
      await assert.rejects(runner.runJob(client, 'waits', 1), /wait for 'a' or 'b' for ever/);
    } finally {
      await client.end();
    }
  },
};

const withJobs = ([name, test]) => [name, (queue) => needJobs().then(() => test(queue))];
runTests(Object.fromEntries(Object.entries(tests).map(withJobs)), 6);
