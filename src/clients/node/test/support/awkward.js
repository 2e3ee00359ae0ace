// Seeded batches of awkward payloads, on both sides of the size from which they travel joined.
'use strict';

const assert = require('node:assert/strict');
const { qlog, sql } = require('./database');

const PIECES = ['\x1e', '\0', '\\', '"', "'", '%s', ':b', '?', '$1', '{', '}', ',', '\n', 'é😀'];
const SHAPES = [
  { count: 3, greatest: 20 },
  { count: 1, greatest: 9000 },
  { count: 30, greatest: 2000 },
];
const EMPTY = Buffer.alloc(0);

function batches() {
  let seed = 1;
  const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
  const text = (length) => Array.from({ length }, () => PIECES[below(PIECES.length)]).join('');
  const bytes = (length) => Uint8Array.from({ length }, () => below(256));
  const made = [[EMPTY, EMPTY], [Buffer.from('\\x00'.repeat(3000))], ['NULL'.repeat(3000)]];
  for (const { count, greatest } of SHAPES) {
    const sizes = [greatest, ...Array.from({ length: count - 1 }, () => below(greatest))];
    made.push([null, '', ...sizes.map(text), '\ud800', { NULL: [null] }, 0]);
    made.push([EMPTY, ...sizes.map(bytes), EMPTY, Uint32Array.of(1, 30, 3).subarray(1), EMPTY]);
  }
  return made;
}

/** Returns the columns payload and payload_bytes that a payload must have. */
function stored(payload) {
  if (!ArrayBuffer.isView(payload)) return [JSON.stringify(payload), null];
  return [null, Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength)];
}

/** Pushes each batch in a `transaction`, and checks that it arrives byte for byte. */
async function assertBatchesArrive(queue, transaction) {
  for (const batch of batches()) {
    const headers = batch.map((_, index) => ({ index }));
    const ids = await transaction((tx) => qlog.pushBatch(tx, queue, batch, { headers }));
    const rows = await sql(
      `SELECT message_id, headers, payload::text, payload_bytes
       FROM qlog.queue_pop($1::text, 100, auto_ack => true)`,
      queue,
    );
    const wanted = batch.map((payload, index) => [ids[index], { index }, ...stored(payload)]);
    assert.deepEqual(rows, wanted);
  }
}

/** Like assertBatchesArrive(), for single pushes of bytes. `push` takes one payload. */
async function assertBytesArrive(queue, push) {
  const everyByte = Uint8Array.from({ length: 256 }, (_, index) => index);
  const payloads = [Buffer.of(1, 0, 2), EMPTY, everyByte, Buffer.from('\\x00'), Buffer.of(0xfc)];
  for (const payload of payloads) await push(payload);
  const rows = await sql(
    'SELECT payload::text, payload_bytes FROM qlog.queue_pop($1::text, 100, auto_ack => true)',
    queue,
  );
  assert.deepEqual(rows, payloads.map(stored));
}

/** An object is refused as a key, but not a text that looks like one. */
async function assertObjectsRefused(queue, transaction) {
  for (const options of [{ dedupId: { order: 1 } }, { partition: { order: 1 } }]) {
    const pushed = transaction((tx) => qlog.push(tx, queue, 1, options));
    await assert.rejects(pushed, /must be a string or an integer/);
  }
  await transaction((tx) => qlog.push(tx, queue, 0, { dedupId: '[object Object]' }));
  const rows = await sql('SELECT dedup_id FROM qlog.queue_pop($1::text, 100)', queue);
  assert.deepEqual(rows, [['[object Object]']]);
}

module.exports = { assertBatchesArrive, assertBytesArrive, assertObjectsRefused };
