// How long jobs end: lost replies, expired leases, attempts that are reset, and named waits.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { Connection } = require('../lib/db/connection');
const { qlog, db, newQueue, sql, stat, until } = require('./support/database');
const { asAdmin, needJobs } = require('./support/pooler');
const { reasons, running, runTests, workOff, write, written } = require('./support/running');

const { Reject, Runner, jobSend, push } = qlog;

/** During an action, the first of the runner's statements with this word loses its connection. */
async function losingReply({ word, arrives = true }, action) {
  const { own } = Connection.prototype;
  Connection.prototype.own = async function (text, ...rest) {
    if (!text.includes(word)) return own.call(this, text, ...rest);
    Connection.prototype.own = own;
    if (arrives) await own.call(this, text, ...rest);
    this.close();
    throw new Error('the reply is lost');
  };
  await action();
  assert.equal(Connection.prototype.own, own);
}

/** Returns options that collect the logged errors and the calls of onDeath. */
function mourning(allDeaths) {
  const errors = [];
  const told = [];
  const log = (text, _, level) => level && errors.push(text);
  return {
    errors,
    told,
    options: { ...(allDeaths ? {} : { allDeaths }), log, onDeath: (...death) => told.push(death) },
  };
}

const expire = (queue) => sql("SELECT FROM qlog.queue_pop($1::text, lease => '1 ms')", queue);
const nothing = () => {};

const tests = {
  async 'a late try counts once'() {
    await needJobs();
    for (const arrives of [true, false]) {
      const queue = await newQueue({ retry_limit: -1, retry_delay: '0' });
      let calls = 0;
      const handler = ({ step, signal }) => {
        const hang = () => {
          calls++;
          return once(signal, 'abort');
        };
        return step('ship', hang, { retries: 1, backoff: '1 ms' });
      };
      await push(db, queue, 1);
      await losingReply({ word: 'job_fail_step', arrives }, () =>
        workOff(queue, handler, { timeout: '500 ms' }),
      );
      assert.equal(calls, 2);
    }
  },

  async 'a death is logged although the reply is lost'() {
    await needJobs();
    for (const [word, allDeaths, keeps] of [
      ['queue_nack', false, true],
      ['queue_nack', true, false],
      ['queue_reject', true, true],
      ['job_give_up', true, true],
    ]) {
      const queue = await newQueue({ retry_limit: 0, dead_letters: keeps });
      const { errors, told, options } = mourning(allDeaths);
      const handler = async ({ step }) => {
        if (word === 'job_give_up') await step('ship', assert.fail, { retries: 0 });
        throw word === 'queue_reject' ? new Reject('no') : new Error('é'.repeat(2000));
      };
      await push(db, queue, 1);
      await losingReply({ word }, () => workOff(queue, handler, options));
      assert.deepEqual([word, errors.length, told.length], [word, 1, Number(allDeaths)]);
    }
  },

  async 'a deleted job has not died'(queue) {
    const { errors, told, options } = mourning(true);
    const handler = async () => {
      await sql('DELETE FROM qlog.qlog_messages WHERE queue = $1', queue);
      throw new Reject('no');
    };
    await push(db, queue, 1);
    await losingReply({ word: 'queue_reject' }, () => workOff(queue, handler, options));
    assert.deepEqual([errors, told], [[], []]);
  },

  async 'an expired job is reported once'() {
    for (const allDeaths of [false, true]) {
      const queue = await newQueue({ retry_limit: 0 });
      const { errors, told, options } = mourning(allDeaths);
      const id = await push(db, queue, { n: 1 }, { headers: { a: 2 }, partition: 'p' });
      await expire(queue);
      await running({ [queue]: nothing }, options, () => until(() => errors.length > 0));
      await new Runner({}, { [queue]: nothing }, options).drain();
      const reason = 'lease expired more often than retry_limit allows';
      assert.deepEqual(errors, [`message ${id} is dead: queue "${queue}", attempt 1: ${reason}`]);
      assert.deepEqual(
        told.map(([job, error]) => [
          job.payload,
          job.headers,
          job.partition,
          job.isLastAttempt,
          error.message,
        ]),
        allDeaths ? [[{ n: 1 }, { a: 2 }, 'p', true, reason]] : [],
      );
    }
  },

  async 'an expired job is reported where dead letters are closed'() {
    const queue = await newQueue({ retry_limit: 0 });
    const { errors, told, options } = mourning(true);
    for (const [n, answer] of [null, 'reject', 'nack', null].entries()) {
      await push(db, queue, n);
      const call = `qlog.queue_${answer}(lease_id, reason => 'no')`;
      await (answer ? sql(`SELECT ${call} FROM qlog.queue_pop($1::text)`, queue) : expire(queue));
      await until(async () => (await stat(queue, 'dead')) === String(n + 1));
    }
    const view = `${process.env.QLOG_SCHEMA}.qlog_dead_letters`;
    await asAdmin(`REVOKE SELECT ON ${view} FROM PUBLIC`, process.env.PGDATABASE);
    try {
      await new Runner({}, { [queue]: nothing }, options).drain();
    } finally {
      await asAdmin(`GRANT SELECT ON ${view} TO PUBLIC`, process.env.PGDATABASE);
    }
    const payloads = told.map(([job]) => job.payload);
    assert.deepEqual(payloads, [0, 3]);
    assert.equal(errors.filter((text) => text.includes('may not read the reason')).length, 2);
  },

  async 'large letters are read as the hook gets to them'() {
    const { errors, options } = mourning(true);
    const queues = [await newQueue({ retry_limit: 0 }), await newQueue({ retry_limit: 0 })];
    for (const queue of [...queues, ...queues]) {
      await push(db, queue, 'x'.repeat(5_000_000));
      await expire(queue);
    }
    for (const queue of queues) await until(async () => (await stat(queue, 'dead')) === '2');
    const logged = [];
    const onDeath = async () => {
      await sleep(50); // A runner that reads ahead gets the time for that.
      logged.push(errors.length);
    };
    const handlers = Object.fromEntries(queues.map((queue) => [queue, nothing]));
    await new Runner({}, handlers, { ...options, onDeath, shutdownTimeout: '3 min' }).drain();
    assert.deepEqual(logged, [1, 2, 3, 4]);
  },

  async 'an error in the rollback of a step is logged, and the job goes on'(queue) {
    await needJobs();
    const handler = async (job) => {
      const ship = async () => {
        await write(job, 1);
        throw new Error('the carrier is down');
      };
      await job.step('ship', ship, { retries: 0 }).catch(nothing);
      await job.step('refund', async () => void (await write(job, 2)));
    };
    let logged;
    await push(db, queue, 1);
    await losingReply({ word: 'ROLLBACK', arrives: false }, async () => {
      logged = await workOff(queue, handler);
    });
    assert.match(logged.join(), /could not roll back.*the reply is lost.*the carrier is down/);
    assert.deepEqual(await written(queue), [2]);
  },

  async 'an expired job without a letter is counted'() {
    const queue = await newQueue({ retry_limit: 0, dead_letters: false });
    const { errors, options } = mourning(false);
    await push(db, queue, 1);
    await expire(queue);
    await running({ [queue]: nothing }, options, () => until(() => errors.length > 0));
    assert.match(errors[0], /^1 messages are dead/);
  },

  async 'only failures without progress add up'(queue) {
    await needJobs();
    for (const resetAttempts of [true, false]) {
      const attempts = [];
      const handler = async ({ attempt, step }) => {
        attempts.push(attempt);
        for (const name of 'abc') await step(name, () => assert(attempt === 2 && name !== 'c'));
      };
      await push(db, queue, 1);
      await workOff(queue, { handler, resetAttempts });
      assert.deepEqual(attempts, resetAttempts ? [1, 2, 1, 2, 1, 2] : [1, 2]);
    }
  },

  async 'the helpers know named waits'(queue) {
    await needJobs();
    const seen = [];
    const handler = async (job) => {
      const first = await job.waitFor('a', { timeout: '1 day', waitName: 'first' });
      await job.step('remind', nothing);
      const second = await job.waitFor('a', { timeout: '1 day', waitName: 'second' });
      seen.push([first, second, await job.waitForAny(['a', 'b'], { waitName: 'third' })]);
    };
    const runner = new Runner({}, { [queue]: { handler, resetAttempts: true } });
    await runner.runJob(db, queue, 1, { attempt: 2, events: { b: 2 }, replay: true });
    await push(db, queue, 1);
    await runner.drain({ skipWaits: true, events: { b: 2 }, replay: true });
    assert.deepEqual(seen, Array(2).fill([null, null, { name: 'b', payload: 2 }]));
  },

  async 'a named wait warns if it returns an event again'(queue) {
    await needJobs();
    for (const [firstWait, count] of [
      [(job) => job.waitFor('a', { waitName: 'first' }), 1],
      [(job) => job.waitFor('a'), 1],
      [(job) => job.waitForAny(['a', 'c']), 1],
      [(job) => job.waitFor('b', { waitName: 'first' }), 0],
      [(job) => job.waitFor('c', { timeout: '0 s', waitName: 'first' }), 0],
    ]) {
      const handler = async (job) => {
        await firstWait(job);
        await job.sleep('nap', '1 ms'); // The first wait is then replayed.
        const second = await job.waitForAny(['a', 'c'], { waitName: 'second' });
        assert.deepEqual(second, { name: 'a', payload: 1 });
        await job.waitFor('c', { timeout: '0 s', waitName: 'third' });
      };
      for (const id of [await push(db, queue, 1), await push(db, queue, 2)]) {
        await jobSend(db, queue, id, 'a', 1);
        await jobSend(db, queue, id, 'b', 2);
      }
      const logged = await workOff(queue, handler);
      assert.equal(logged.length, count);
      const runner = new Runner({}, { [queue]: handler }, { log: (text) => logged.push(text) });
      await runner.runJob(db, queue, 1, { events: { a: 1, b: 2 }, replay: true });
      assert.equal(logged.length, 2 * count);
      for (const text of logged) assert.match(text, /'second' has returned the event 'a' a second/);
    }
  },

  async 'wrong names and options'(queue) {
    await needJobs();
    for (const name of ['{a}', 'twice', 7]) {
      await push(db, queue, 1);
      await workOff(queue, async ({ waitFor }) => {
        await waitFor('a', { timeout: '0 s', waitName: name });
        await waitFor('a', { timeout: '0 s', waitName: name });
      });
    }
    assert.match(
      (await reasons(queue)).join(),
      /must not begin.*comes twice in one run; a job gets only one event.*must be a text/s,
    );
    assert.throws(
      () => new Runner({}, { q: { handler: nothing, batch: 2, resetAttempts: true } }),
      /has no steps/,
    );
  },
};

runTests(tests, 1); // losingReply() acts on all runners.
