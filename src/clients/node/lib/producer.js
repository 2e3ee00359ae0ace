// Pushing messages. Nothing here begins or ends a transaction, so they commit with the caller's.
'use strict';

const { refuseAmbiguous } = require('./time/durations');
const { call } = require('./db/extension');
const { stringify } = require('./db/json');

/** @param {unknown} value */
function json(value) {
  const text = ArrayBuffer.isView(value) ? undefined : stringify(value);
  if (text === undefined)
    throw new TypeError(`expected a value for JSON, not ${Object.prototype.toString.call(value)}`);
  return text;
}

/** @param {unknown} value */
function duration(value) {
  if (typeof value === 'number')
    throw new TypeError(`a duration needs a unit, as in '${value} ms'`);
  refuseAmbiguous('a duration', value);
  return value;
}

/**
 * @param {string} name
 * @param {readonly unknown[] | undefined} values
 * @param {(value: unknown) => string} convert
 */
function each(name, values, convert) {
  if (values != null && !Array.isArray(values))
    throw new TypeError(`${name} must be an array with an element for each message`);
  return values?.map((value) => (value == null ? null : convert(value)));
}

/**
 * Arguments without a value are left out, as an older extension may not know them.
 * @param {import('..').Database} db
 * @param {string} name
 * @param {string} queue
 * @param {Record<string, [type: string, value: unknown]>} own
 * @param {import('..').CommonOptions} common
 * @returns {Promise<string[]>}
 */
async function pushWith(
  db,
  name,
  queue,
  own,
  { delay, deliverAt, ttl, onDuplicate, flow, ...unknown },
) {
  if (Object.keys(unknown).length > 0)
    throw new TypeError(`unknown options: ${Object.keys(unknown).join(', ')}`);
  const given = Object.entries({
    ...own,
    flow_id: ['text::uuid', flow],
    delay: ['interval', duration(delay)],
    deliver_at: ['timestamptz', deliverAt],
    ttl: ['interval', duration(ttl)],
    on_duplicate: ['text', onDuplicate],
  }).filter(([, [, value]]) => value != null);
  const named = given.map(([argument, [type]], index) => `${argument} => $${index + 2}::${type}`);
  const start = flow == null ? `qlog.${name}(` : 'qlog_jobs.flow_push_batch(queue => ';
  const rows = await call(db, `SELECT id::text FROM ${start}$1::text, ${named.join(', ')}) AS id`, [
    queue,
    ...given.map(([, [, value]]) => value),
  ]);
  return rows.map((row) => row.id);
}

/** @param {ArrayBufferView} view */
const bytes = (view) => Buffer.from(view.buffer, view.byteOffset, view.byteLength);

/** @type {typeof import('..').push} */
const push = async (db, queue, payload, { partition, dedupId, headers, ...common } = {}) => {
  if (common.flow != null)
    return (
      await pushBatch(db, queue, [payload], {
        ...common,
        partitions: [partition],
        dedupIds: [dedupId],
        headers: [headers],
      })
    )[0];
  const [id] = await pushWith(
    db,
    'queue_push',
    queue,
    {
      ...(ArrayBuffer.isView(payload)
        ? { payload_bytes: ['bytea', bytes(payload)] }
        : { payload: ['text', json(payload)] }),
      partition: ['text', partition],
      dedup_id: ['text', dedupId],
      headers: ['json', headers == null ? null : json(headers)],
    },
    common,
  );
  return id;
};

/** @type {typeof import('..').pushBatch} */
const pushBatch = async (
  db,
  queue,
  payloads,
  { partitions, dedupIds, headers, ...common } = {},
) => {
  if (!Array.isArray(payloads)) throw new TypeError('payloads must be an array');
  const binary = common.flow == null && payloads.length > 0 && payloads.every(ArrayBuffer.isView);
  return pushWith(
    db,
    binary ? 'queue_push_batch_bytea' : 'queue_push_batch',
    queue,
    {
      payloads: binary ? ['bytea[]', payloads.map(bytes)] : ['text[]', payloads.map(json)],
      partitions: ['text[]', each('partitions', partitions, String)],
      dedup_ids: ['text[]', each('dedupIds', dedupIds, String)],
      headers: ['text[]', each('headers', headers, json)],
    },
    common,
  );
};

module.exports = { push, pushBatch, bytes, duration, json };
