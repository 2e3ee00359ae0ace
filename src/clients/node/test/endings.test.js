// How long jobs end: lost replies, expired leases, attempts that are reset, and named waits.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Client } = require('pg');
const { Connection } = require('../lib/db/connection');
const { qlog, db, newQueue, sql, until } = require('./support/database');
const { asAdmin, needJobs } = require('./support/pooler');
const { reasons, running, runTests, workOff } = require('./support/running');

const { Reject, Runner, push } = qlog;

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
  return { errors, told, options: { allDeaths, log, onDeath: (...death) => told.push(death) } };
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
    await runner.drain({ events: { b: 2 }, replay: true });
    assert.deepEqual(seen, Array(2).fill([null, null, { name: 'b', payload: 2 }]));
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
    assert.match((await reasons(queue)).join(), /must not begin.*comes twice.*must be a text/s);
    assert.throws(() => new Runner({}, { q: nothing }, { allDeaths: true }), /needs the option/);
    assert.throws(
      () => new Runner({}, { q: { handler: nothing, batch: 2, resetAttempts: true } }),
      /has no steps/,
    );
  },

  async 'older extensions'() {
    const config = { database: 'older' };
    await asAdmin('CREATE DATABASE older OWNER app');
    await asAdmin(
      "CREATE EXTENSION qlog VERSION '1.5'; CREATE EXTENSION qlog_jobs VERSION '1.5'",
      'older',
    );
    const handlers = {
      resets: { handler: ({ step }) => step('a', nothing), resetAttempts: true },
      waits: ({ waitFor }) => waitFor('a', { waitName: 'b' }),
    };
    const older = new Client(config);
    await older.connect();
    for (const [queue, handler] of Object.entries(handlers)) {
      const errors = [];
      await push(older, queue, 1);
      await running({ [queue]: handler }, { config, log: (_, error) => errors.push(error) }, () =>
        until(() => errors.join().includes('need version 1.6 of the extension qlog_jobs')),
      );
    }
    const { rows } = await older.query('SELECT sum(nacked) FROM qlog_stat_queues');
    await older.end();
    assert.deepEqual(rows, [{ sum: '0' }]);
    await assert.rejects(
      new Runner(config, handlers, mourning(true).options).run(),
      /allDeaths needs version 1.6/,
    );
  },
};

runTests(tests, 1); // losingReply() acts on all runners.
