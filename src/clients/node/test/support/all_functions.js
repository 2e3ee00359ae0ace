// Calls each function of the package through an ORM, and checks what it stores and returns.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const qlog = require('../..');

/**
 * The database must have qlog_jobs. `orm` is the library's main object, and transaction(work) calls
 * the work with one of its transactions. A Runner reads the messages, through pg.
 */
async function checkAllFunctions(orm, transaction) {
  const [queue, after] = [`q${randomUUID()}`, `q${randomUUID()}`];
  const json = { snake_case: '{"a": 1}', camelCase: [1, 'é "\\'] };
  const bytes = Buffer.from([0, 92, 255]);
  const later = new Date('2100-01-01T01:02:03.456Z');
  const each = { partition: 'p', headers: json };
  const batch = { partitions: ['p'], headers: [json], dedupIds: ['{"d"}'] };

  await qlog.push(orm, after, 0, { deliverAt: later, dedupId: '[1]', headers: json });
  const [pushed] = await qlog.assertPushed(orm, after);
  const expected = {
    partition: '',
    dedupId: '[1]',
    headers: json,
    priority: 0,
    payload: 0,
    deliverAt: later,
  };
  assert.deepEqual(pushed, { ...expected, messageId: String(pushed.messageId) });
  assert.equal(await qlog.jobSend(orm, after, pushed.messageId, '[1]', json), 'sent');
  const [event] = await qlog.jobSteps(orm, after, pushed.messageId);
  assert.deepEqual(
    [event.name, event.result, event.recorded_at instanceof Date],
    ['[1]', json, true],
  );
  assert.equal(await qlog.jobRestart(orm, after, pushed.messageId), false);

  const { flow, id } = await transaction(async (tx) => {
    await qlog.push(tx, queue, json, { ...each, ttl: '1 h' });
    await qlog.push(tx, queue, bytes, each);
    await qlog.pushBatch(tx, queue, [bytes], batch);
    await qlog.assertPushed(tx, queue, { payload: bytes, count: 2 });
    const opened = await qlog.flowOpen(tx, after, json, { keep: '1 h' });
    return {
      flow: opened,
      id: await qlog.push(tx, queue, '[2]', { partition: 'p', flow: opened }),
    };
  });

  const seen = [];
  function handler(job) {
    seen.push([job.payload_bytes ?? job.payload, job.flow_id ? 'flow' : job.headers]);
    return json;
  }
  await new qlog.Runner({}, { [queue]: { handler, outcomes: true } }).drain();
  assert.deepEqual(seen, [
    [json, json],
    [bytes, json],
    [bytes, json],
    ['[2]', 'flow'],
  ]);

  const status = await qlog.jobWait(orm, queue, id);
  assert.deepEqual([status.state, status.result, status.attempt], ['done', json, 1]);
  assert(status.finished_at instanceof Date);
  const { events, unfinished, complete } = await qlog.history(orm, queue, id);
  assert.deepEqual(
    [events.map((each) => [each.outcome, each.ended_at instanceof Date]), unfinished, complete],
    [[['acked', true]], [], true],
  );
  assert.equal((await qlog.history(orm, queue, { dedupId: '{"d"}' })).events.length, 1);
  assert.deepEqual(await qlog.flowMembers(orm, flow), [
    { queue, consumer_group: '', message_id: id, state: 'done', result: json, error: null },
  ]);
  await qlog.assertPushed(orm, after, { payload: json, count: 1 });
  assert.equal(await qlog.flowCancel(orm, flow), false);
}

module.exports = { checkAllFunctions };
