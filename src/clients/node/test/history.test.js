// What a page for support learns of an order from history() alone.
'use strict';

const assert = require('node:assert/strict');
const { qlog, db, until } = require('./support/database');
const { runTests } = require('./support/running');

const { Retry, Runner, ensureQueue, history, jobCancel, pauseQueue, push, pushBatch } = qlog;

const states = ({ unfinished }) => unfinished.map((job) => [job.message_id, job.state]);

function decline() {
  const cause = new RangeError('bank timed out', { cause: new Error('no route') });
  throw new Retry('0 s', { cause });
}

async function declineAll(queue) {
  await ensureQueue(db, queue, { retryLimit: 1 });
  await new Runner({}, { [queue]: decline }, { log() {} }).drain();
}

runTests({
  async 'jobs that wait are found by each key'(queue) {
    const keys = { partitions: [7, 7], dedupIds: ['a', 'b'] };
    const [first, second] = await pushBatch(db, queue, [1, 2], keys);
    const later = await push(db, queue, 3, { dedupId: 'c', delay: '1 h', priority: -5 });
    const found = await history(db, queue, { dedupId: 'c' });
    assert.deepEqual([states(found), found.events], [[[later, 'delayed']], []]);
    const [job] = found.unfinished;
    assert.deepEqual([job.priority, job.summary], [-5, null]);
    assert(job.pushed_at.getTime() <= Date.now() && Date.now() < job.visible_at.getTime());
    assert.deepEqual(await history(db, queue, later), found);
    const both = [first, second].map((id) => [id, 'ready']);
    assert.deepEqual(states(await history(db, queue, { partition: 7 })), both);
    assert.deepEqual(states(await history(db, queue, { partition: 7, limit: 1 })), [both[1]]);
    assert.deepEqual(states(await history(db, queue, { partition: 7, dedupId: 'c' })), []);
    await pauseQueue(db, queue, { partition: 7 });
    const [paused] = (await history(db, queue, first)).unfinished;
    assert.deepEqual([paused.state, paused.visible_at], ['paused', null]);
  },

  async 'an expiry shows once before and after a pop'(queue) {
    const id = await push(db, queue, 1, { dedupId: 'a', ttl: '1 ms' });
    await until(async () => (await history(db, queue, id)).unfinished.length === 0);
    for (let round = 0; round < 2; round++) {
      const { events } = await history(db, queue, { dedupId: 'a' });
      const seen = events.map((event) => [event.message_id, event.outcome]);
      assert.deepEqual(seen, [[id, 'expired']]);
      await declineAll(queue);
    }
  },

  async 'a death has its error in one line, and with its stack'(queue) {
    await push(db, queue, 1, { dedupId: 'a' });
    await declineAll(queue);
    const { events, unfinished } = await history(db, queue, { dedupId: 'a' });
    const summary = 'RangeError: bank timed out';
    assert.deepEqual(
      events.map((event) => [event.outcome, event.summary]),
      ['failed', 'failed', 'dead'].map((outcome) => [outcome, summary]),
    );
    const [job] = unfinished;
    assert.deepEqual([job.state, job.summary, job.last_error], ['dead', summary, events[2].detail]);
    assert.match(job.last_error, /^.*\ncaused by no route\n {2}at decline .*$/);
  },

  async 'a dead job is pushed again as the guide says'(queue) {
    const dead = await push(db, queue, 'wrong', { dedupId: 'a' });
    await declineAll(queue);
    assert.equal(await push(db, queue, 'right', { dedupId: 'a' }), dead);
    const id = await push(db, queue, 'right', { dedupId: 'a', onDuplicate: 'replace' });
    const find = async () => states(await history(db, queue, { dedupId: 'a' }));
    assert.deepEqual(await find(), [
      [dead, 'dead'],
      [id, 'ready'],
    ]);
    assert(await jobCancel(db, queue, dead));
    assert.equal(await push(db, queue, 'again', { dedupId: 'a' }), id);
    assert.deepEqual(await find(), [[id, 'ready']]);
  },
});
