// Pushing messages. Nothing here begins or ends a transaction, so they commit with the caller's.
'use strict';

const { toBuffer, toJson } = require('./db/json');
const { watching } = require('./db/watching');
const { selectTexts } = require('./orm/caller');
const { nameOf } = require('./rules/queues');
const { refuseUnknown } = require('./rules/settings');
const { toInterval } = require('./time/durations');

/** @typedef {{ name: string, type: string, value: unknown }} Argument Of a function in SQL. */

/**
 * Returns the elements of an array or of another iterable, such as a Set. A string and a Buffer are
 * iterable too, but whoever gives one has meant a single value.
 * @param {any} values
 * @param {string} complaint For anything else.
 * @returns {unknown[]}
 */
function toArray(values, complaint) {
  if (Array.isArray(values)) return values;
  const isSingle = typeof values === 'string' || ArrayBuffer.isView(values);
  if (isSingle || !values?.[Symbol.iterator]) throw new TypeError(complaint);
  return [...values];
}

/**
 * Converts an option of a batch, which has an element for each message. Gaps become NULL.
 * @param {string} name The option, for the error.
 * @param {Iterable<unknown> | undefined} values
 * @param {(value: unknown) => string} convert
 */
function convertEach(name, values, convert) {
  if (values == null) return undefined;
  const array = toArray(values, `${name} must be an array with an element for each message`);
  return array.map((value) => (value == null ? null : convert(value)));
}

/**
 * Returns the arguments that a push and a batch have in common.
 * @param {import('..').CommonOptions} options
 * @returns {Argument[]}
 */
function commonArguments({ delay, deliverAt, ttl, onDuplicate, flow, ...unknown }) {
  refuseUnknown(unknown);
  return [
    { name: 'flow_id', type: 'text::uuid', value: flow },
    { name: 'delay', type: 'interval', value: toInterval('delay', delay) },
    { name: 'deliver_at', type: 'timestamptz', value: deliverAt },
    { name: 'ttl', type: 'interval', value: toInterval('ttl', ttl) },
    { name: 'on_duplicate', type: 'text', value: onDuplicate },
  ];
}

/**
 * Calls a function that pushes, and returns the ids.
 * @param {import('..').Database} db
 * @param {string} opening The call up to the value of the queue, as in "qlog.queue_push(".
 * @param {string} queue
 * @param {Argument[]} all
 * @returns {Promise<string[]>}
 */
function pushWith(db, opening, queue, all) {
  // Arguments without a value are left out, because an older extension may not know them.
  const given = all.filter(({ value }) => value != null);
  const named = given.map(({ name, type }, index) => `${name} => $${index + 2}::${type}`);
  const sql = `SELECT id::text FROM ${opening}$1::text, ${named.join(', ')}) AS id`;
  return selectTexts(db, sql, [queue, ...given.map(({ value }) => value)]);
}

/**
 * Pushes one message, and returns an array with its id.
 * @param {import('..').Database} db
 * @param {string} queue
 * @param {unknown} payload
 * @param {import('..').PushOptions} options
 */
function pushOne(db, queue, payload, { partition, dedupId, headers, ...common }) {
  // Only a batch can join a flow.
  if (common.flow != null) {
    const options = { ...common, partitions: [partition], dedupIds: [dedupId], headers: [headers] };
    return pushMany(db, queue, [payload], options);
  }
  return pushWith(db, 'qlog.queue_push(', queue, [
    ArrayBuffer.isView(payload)
      ? { name: 'payload_bytes', type: 'bytea', value: toBuffer(payload) }
      : { name: 'payload', type: 'text', value: toJson(payload) },
    { name: 'partition', type: 'text', value: partition },
    { name: 'dedup_id', type: 'text', value: dedupId },
    { name: 'headers', type: 'json', value: headers == null ? null : toJson(headers) },
    ...commonArguments(common),
  ]);
}

/**
 * Pushes all messages or none, and returns their ids.
 * @param {import('..').Database} db
 * @param {string} queue
 * @param {any[]} payloads
 * @param {import('..').BatchOptions} options
 */
function pushMany(db, queue, payloads, { partitions, dedupIds, headers, ...common }) {
  // The members of a flow must be JSON, and toJson() refuses bytes.
  const joinsFlow = common.flow != null;
  const isBinary = !joinsFlow && payloads.length > 0 && payloads.every(ArrayBuffer.isView);
  let opening = 'qlog.queue_push_batch(';
  if (isBinary) opening = 'qlog.queue_push_batch_bytea(';
  if (joinsFlow) opening = 'qlog_jobs.flow_push_batch(queue => ';
  return pushWith(db, opening, queue, [
    isBinary
      ? { name: 'payloads', type: 'bytea[]', value: payloads.map(toBuffer) }
      : { name: 'payloads', type: 'text[]', value: payloads.map(toJson) },
    { name: 'partitions', type: 'text[]', value: convertEach('partitions', partitions, String) },
    { name: 'dedup_ids', type: 'text[]', value: convertEach('dedupIds', dedupIds, String) },
    { name: 'headers', type: 'text[]', value: convertEach('headers', headers, toJson) },
    ...commonArguments(common),
  ]);
}

/** @type {typeof import('..').push} */
const push = async (db, givenQueue, payload, options = {}) => {
  const queue = nameOf(givenQueue);
  const { telemetry } = watching;
  if (!telemetry) return (await pushOne(db, queue, payload, options))[0];
  const [id] = await telemetry.send(queue, { count: 1, partition: options.partition }, () =>
    pushOne(db, queue, payload, { ...options, headers: telemetry.withContext(options.headers) }),
  );
  return id;
};

/** @type {typeof import('..').pushBatch} */
const pushBatch = async (db, givenQueue, givenPayloads, options = {}) => {
  const queue = nameOf(givenQueue);
  const { telemetry } = watching;
  const payloads = toArray(givenPayloads, 'payloads must be an array');
  if (!telemetry) return pushMany(db, queue, payloads, options);
  return telemetry.send(queue, { count: payloads.length }, () => {
    const complaint = 'headers must be an array with an element for each message';
    const own = toArray(options.headers ?? Array(payloads.length), complaint);
    const headers = Array.from(own, (each) => telemetry.withContext(each));
    return pushMany(db, queue, payloads, { ...options, headers });
  });
};

module.exports = { push, pushBatch };
