// An assertion for the tests of an application.
'use strict';

const { AssertionError } = require('node:assert');
const { inspect, isDeepStrictEqual } = require('node:util');
const { hasBigInt, parse, stringify, toBuffer } = require('./db/json');
const { selectRows } = require('./orm/caller');
const { priorityOf, withoutPriority } = require('./rules/priority');
const { nameOf } = require('./rules/queues');
const { asDate } = require('./time/durations');

/** @typedef {import('..').Pushed} Pushed */

// A message has a row for each consumer group.
const PUSHED = `
  SELECT DISTINCT ON (message_id) message_id AS "messageId", partition, dedup_id AS "dedupId",
         headers::text, payload::text, encode(payload_bytes, 'hex') AS hex,
         CASE WHEN state IN ('uncommitted', 'delayed') THEN visible_at END AS "deliverAt"
  FROM qlog.qlog_messages WHERE queue = $1 AND state <> 'dead'`;
const FIELDS = ['messageId', 'partition', 'dedupId', 'headers', 'priority', 'payload', 'deliverAt'];

/**
 * @param {any} row Of PUSHED.
 * @returns {Pushed}
 */
function toPushed({ hex, ...row }) {
  const headers = parse(row.headers ?? 'null');
  return {
    ...row,
    headers: withoutPriority(headers),
    priority: priorityOf(headers),
    payload: hex === null ? parse(row.payload ?? 'null') : Buffer.from(hex, 'hex'),
    deliverAt: row.deliverAt && new Date(row.deliverAt),
  };
}

/**
 * Is this the expected value? A large integer arrives as a BigInt, but may be expected as a Number.
 * @param {unknown} found
 * @param {unknown} wanted
 */
function isEqual(found, wanted) {
  if (isDeepStrictEqual(found, wanted)) return true;
  return hasBigInt(found) && isDeepStrictEqual(parse(String(stringify(found)), 'number'), wanted);
}

/**
 * Returns a value as a push would store it. So an object of a class becomes a plain one.
 * @param {string} field
 * @param {unknown} value
 */
function asStored(field, value) {
  if (field === 'deliverAt') return asDate(value) ?? value;
  if (field !== 'payload' && field !== 'headers') {
    return typeof value === 'number' || typeof value === 'bigint' ? String(value) : value;
  }
  if (ArrayBuffer.isView(value)) return toBuffer(value);
  const json = stringify(value);
  return json === undefined ? value : parse(json);
}

/**
 * Does a message have all the expected fields?
 * @param {Record<string, any>} message
 * @param {object} expected Each field is a value, or a function that tests one.
 */
function matches(message, expected) {
  return Object.entries(expected).every(([name, wanted]) =>
    typeof wanted === 'function'
      ? wanted(message[name])
      : isEqual(message[name], wanted) || isEqual(message[name], asStored(name, wanted)),
  );
}

/**
 * Fails unless the queue has such a message, or exactly `count` of them. Returns those that match.
 * @type {typeof import('..').assertPushed}
 */
const assertPushed = async (db, givenQueue, { count, ...expected } = {}) => {
  const queue = nameOf(givenQueue);
  const unknown = Object.keys(expected).filter((name) => !FIELDS.includes(name));
  if (unknown.length > 0) {
    throw new TypeError(
      `unknown fields ${unknown.join(', ')}; there are ${FIELDS.join(', ')} and count`,
    );
  }

  const messages = (await selectRows(db, PUSHED, [queue])).map(toPushed);
  const found = messages.filter((message) => matches(message, expected));
  const isAsExpected = count === undefined ? found.length > 0 : found.length === count;
  if (isAsExpected) return found;

  const wanted = `${count ?? 'at least 1'} like ${inspect(expected, { depth: 5 })}`;
  const all = inspect(messages, { depth: 6, maxArrayLength: 10 });
  throw new AssertionError({
    message: `expected ${wanted} in queue '${queue}', found ${found.length} among ${all}`,
  });
};

module.exports = { assertPushed };
