// What must hold for a push in the transaction of any library.
'use strict';

const assert = require('node:assert/strict');
const { assertBatchesArrive, assertObjectsRefused } = require('./awkward');
const { PACKAGE, qlog, newQueue, sql, stat } = require('./database');

const ODD = 'é😀 "\\\' ?, $1 $$ :a {}';
const HEADERS = { z_key: ODD, aKey: [1, null], text: '{"a": 1}' };
const PAYLOADS = [HEADERS, [42], '{"a": 1}', '', 5, true, null];
const BYTES = Buffer.from([0, 92, 255, 39]);
const LATER = new Date('2100-01-01T01:02:03.456Z');

async function pushAll(tx, queue) {
  const options = { headers: HEADERS, partition: 2n ** 64n, ttl: '1 h' };
  const ids = [];
  for (const payload of [...PAYLOADS, BYTES])
    ids.push(await qlog.push(tx, queue, payload, options));
  await qlog.push(tx, queue, 1, { deliverAt: LATER, dedupId: ODD, onDuplicate: 'error' });
  return ids;
}

/** transaction(work) calls the work with what the library's user would pass to push(). */
async function assertPushesJoin(transaction) {
  const queue = await newQueue();
  const undone = transaction(async (tx) => {
    await pushAll(tx, queue);
    throw new Error('undo');
  });
  await assert.rejects(undone, /undo/);
  assert.equal(await stat(queue, 'pushed'), '0');

  const ids = await transaction((tx) => pushAll(tx, queue));
  const rows = await sql(
    `SELECT message_id, partition, headers::text, payload::text, payload_bytes
     FROM qlog.queue_pop($1::text, 100)`,
    queue,
  );
  const stored = [...PAYLOADS.map((payload) => [JSON.stringify(payload), null]), [null, BYTES]];
  const common = ['18446744073709551616', JSON.stringify(HEADERS)];
  assert.deepEqual(
    rows,
    stored.map((columns, index) => [ids[index], ...common, ...columns]),
  );
  assert.deepEqual(
    await sql(
      'SELECT deliver_at, dedup_id FROM qlog.qlog_delayed_messages WHERE queue = $1',
      queue,
    ),
    [[LATER, ODD]],
  );
  await assert.rejects(transaction((tx) => qlog.push(tx, queue, 1, { dedupId: 'a\0b' })));
  await assertBatchesArrive(await newQueue(), transaction);
  await assertObjectsRefused(await newQueue(), transaction);
}

/** Returns the key under which all these transactions keep the extension's schema. */
async function assertSchemaIsKept(transaction) {
  const { callerOf } = require(`${PACKAGE}/lib/orm/caller`);
  const keys = new Set();
  for (let n = 0; n < 3; n++) await transaction(async (tx) => void keys.add(callerOf(tx).key));
  assert.equal(keys.size, 1);
  return [...keys][0];
}

module.exports = { assertPushesJoin, assertSchemaIsKept };
