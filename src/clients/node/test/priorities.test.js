// The priority of a job, from each way of pushing to the handler.
'use strict';

const assert = require('node:assert/strict');
const { Client } = require('pg');
const { qlog, db, sql, newQueue } = require('./support/database');
const { needJobs } = require('./support/pooler');
const { running, gate, runTests } = require('./support/running');

const { Producer, Runner, defineQueue, flowOpen, push, pushBatch } = qlog;

/** Returns what the handler sees of each job, in the order of their runs. */
async function drained(queue) {
  const seen = [];
  const note = (job) => {
    seen.push([job.payloadBytes?.toString() ?? job.payload, job.priority, job.headers]);
  };
  await new Runner({}, { [queue]: note }, { concurrency: 1 }).drain();
  return seen;
}

async function inTransaction(action) {
  const client = new Client();
  await client.connect();
  try {
    await client.query('BEGIN');
    const result = await action(client);
    assert.equal((await client.query('COMMIT')).command, 'COMMIT');
    return result;
  } finally {
    await client.end();
  }
}

runTests({
  async 'each way of pushing'(queue) {
    await push(db, queue, 'low', { priority: -100 });
    await push(db, queue, 'plain', { priority: 0, headers: [1], onDuplicate: 'error' });
    await push(db, queue, Buffer.from('bytes'), { priority: 1, prepare: true });
    await pushBatch(db, queue, ['a', 'b'], { headers: [{ h: 1 }, null], priority: 2 });
    await pushBatch(db, queue, [Buffer.from('c')], { priority: 3, onDuplicate: 'error' });
    await defineQueue(queue).push(db, 'typed', { priority: 7n });
    const producer = new Producer();
    await producer.push(queue, 'shared', { priority: 100, partition: 'ann' });
    await producer.close();
    assert.deepEqual(await drained(queue), [
      ['shared', 100, null],
      ['typed', 7, null],
      ['c', 3, null],
      ['a', 2, { h: 1 }],
      ['b', 2, null],
      ['bytes', 1, null],
      ['plain', 0, [1]],
      ['low', -100, null],
    ]);
  },

  async 'a batch has mixed priorities'(queue) {
    const headers = [{ h: 1 }, null, [3]];
    await defineQueue(queue).pushBatch(db, [1, 2, 3], { headers, priority: [-1, 7n, null] });
    await pushBatch(db, queue, [Buffer.from('a'), Buffer.from('b')], { priority: [2, 3] });
    assert.deepEqual(await pushBatch(db, queue, [], { priority: [] }), []);
    const refusal = { name: 'RangeError', code: '22023' };
    for (const priority of [[1], [1, 2, 3], [1, 101]]) {
      await assert.rejects(pushBatch(db, queue, [1, 2], { priority }), refusal);
    }
    for (const flow of [undefined, 'unused']) {
      await assert.rejects(push(db, queue, 1, { priority: [1], flow }), refusal);
    }
    const surplus = { headers: [null, null], priority: [1] };
    await assert.rejects(pushBatch(db, queue, [1], surplus), /headers/);
    assert.deepEqual(await drained(queue), [
      [2, 7, null],
      ['b', 3, null],
      ['a', 2, null],
      [3, 0, [3]],
      [1, -1, { h: 1 }],
    ]);
  },

  async 'a group has mixed priorities, and a refusal fails only its own push'(queue) {
    const numbered = await newQueue({ numbered: true });
    const producer = new Producer();
    const pushes = [-1, 0, 2, 1].map((n) => producer.push(queue, n, { priority: n }));
    const refused = assert.rejects(producer.push(numbered, 0, { priority: 1 }), { code: '0A000' });
    await Promise.all([...pushes, refused]).finally(() => producer.close());
    const expected = [2, 1, 0, -1].map((n) => [n, n, null]);
    assert.deepEqual(await drained(queue), expected);
  },

  async 'members and follow-ups'(queue) {
    await needJobs();
    const flow = await inTransaction(async (client) => {
      const flow = await flowOpen(client, queue, 'end', { headers: { h: 1 }, priority: -3 });
      await push(client, queue, 'plain', { flow });
      await push(client, queue, 'one', { flow, headers: { h: 2 }, priority: 1 });
      await pushBatch(client, queue, ['a', 'b'], { flow, priority: 2 });
      await pushBatch(client, queue, ['c', 'd'], { flow, priority: [-1, 3] });
      return flow;
    });
    const member = { qlog_flow: flow };
    assert.deepEqual(await drained(queue), [
      ['d', 3, member],
      ['a', 2, member],
      ['b', 2, member],
      ['one', 1, { h: 2, ...member }],
      ['plain', 0, member],
      ['c', -1, member],
      ['end', -3, { h: 1, qlog_after_flow: flow }],
    ]);
  },

  async 'a tick'(queue) {
    const tick = gate();
    const schedules = [{ name: queue, cron: '* * * * * *', queue, priority: 9 }];
    await running({ [queue]: (job) => tick.open(job) }, { schedules }, () => tick);
    const { priority, headers } = await tick;
    assert.deepEqual([priority, Object.keys(headers)], [9, ['schedule', 'tick']]);
  },

  async 'dead letters and the helpers for tests'(queue) {
    await push(db, queue, 1, { headers: { h: 1 }, priority: 4 });
    await qlog.assertPushed(db, queue, { priority: 4, headers: { h: 1 } });
    await sql('SELECT qlog.queue_reject(lease_id) FROM qlog.queue_pop($1)', queue);
    const [letter] = await qlog.deadLetters(db, queue);
    assert.deepEqual([letter.priority, letter.headers], [4, { h: 1 }]);
    const runner = new Runner({}, { [queue]: (job) => [job.priority, job.headers] });
    await inTransaction(async (client) => {
      assert.deepEqual(await runner.runJob(client, queue, 1, { priority: 5 }), [5, null]);
      assert.deepEqual(await runner.runJob(client, queue, 1), [0, null]);
    });
  },

  async 'a refusal changes nothing'(queue) {
    const typed = defineQueue(`${queue}.new`, { options: { retryLimit: 1 } });
    const producer = new Producer();
    const refusal = { name: 'RangeError', code: '22023' };
    const priorities = [101, -101, 1.5, NaN, '1', true].map((priority) => ({ priority }));
    await inTransaction(async (client) => {
      for (const options of [...priorities, { headers: { qlog_priority: 1 } }]) {
        const ofBatch = { ...options, headers: [options.headers] };
        await assert.rejects(typed.push(client, 1, options), refusal);
        await assert.rejects(typed.push(client, 1, { ...options, flow: 'unused' }), refusal);
        await assert.rejects(typed.pushBatch(client, [1], ofBatch), refusal);
        await assert.rejects(producer.push(typed, 1, options), refusal);
        await assert.rejects(flowOpen(client, typed, 1, options), refusal);
      }
    });
    await producer.close();
    const schedules = [{ name: 's', cron: '* * * * *', queue, priority: 101 }];
    assert.throws(() => new Runner({}, { [queue]: () => {} }, { schedules }), refusal);
    assert.deepEqual(await sql('SELECT 1 FROM qlog.qlog_queues WHERE queue = $1', typed.name), []);
  },

  async 'that key deeper in the headers is data'(queue) {
    const headers = { from: { qlog_priority: 9 }, name: 'qlog_priority' };
    await push(db, queue, 1, { headers });
    assert.deepEqual(await drained(queue), [[1, 0, headers]]);
  },
});
