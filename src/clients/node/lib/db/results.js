// Turning a result or the progress of a job into the JSON that qlog_jobs stores.
'use strict';

const { types } = require('node:util');
const { Reject, isDecision } = require('../rules/errors');
const { stringify } = require('./json');

const BYTES_MAX = 1048576; // as in job_ack
const NOT_JSON = [Map, Set, Promise, Error, RegExp, ArrayBuffer];

/**
 * Completes what a handler or a step has returned: it waits for an array of promises too.
 * @param {unknown} returned
 */
async function toResult(returned) {
  // The handler has meant to throw it, and an ack would lose the job.
  if (isDecision(returned)) throw returned;
  const result = Array.isArray(returned) ? await Promise.all(returned) : returned;
  const items = Array.isArray(result) ? result : [result];
  // A generator runs only when somebody iterates it, so an ack would skip its work.
  if (items.some(types.isGeneratorObject)) {
    throw new TypeError('the handler returned a generator, which has not run');
  }
  return result;
}

/**
 * A replacer for JSON.stringify. It refuses what that would silently turn into null, {} or nothing.
 * @param {string} _key
 * @param {unknown} value
 */
function refuseLosses(_key, value) {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`it has ${value}`);
  const isLost =
    typeof value === 'function' ||
    typeof value === 'symbol' ||
    NOT_JSON.some((kind) => value instanceof kind);
  if (isLost) throw new TypeError(`it has ${Object.prototype.toString.call(value)}`);
  return typeof value === 'bigint' ? 0 : value; // A BigInt is fine, but would end the check.
}

/**
 * Returns JSON that the server will take. No retry would mend a failure, so it rejects the job.
 * @param {string} what Names the value in the error.
 * @param {unknown} value
 */
function encode(what, value) {
  if (value == null) return null;
  let text;
  try {
    // This first pass only checks the value. The second also writes BigInts.
    JSON.stringify(value, refuseLosses);
    text = stringify(value) ?? 'null';
  } catch (cause) {
    throw new Reject(`${what} is not JSON: ${Object(cause).message}`);
  }
  const bytes = Buffer.byteLength(text);
  if (bytes > BYTES_MAX) {
    throw new Reject(`${what} has ${bytes} bytes, and the limit is ${BYTES_MAX}`);
  }
  return text;
}

/**
 * Returns the JSON of each job's result, or an empty array if there is nothing to store.
 * @param {import('../rules/lease').Policy} policy
 * @param {unknown} result What the handler has returned. Without outcomes, that may be anything.
 * @param {number} jobs How many the call had.
 */
function encodeResults(policy, result, jobs) {
  if (!policy.keepOutcomes || result == null) return [];
  const results = policy.batch ? result : [result];
  if (!Array.isArray(results) || results.length !== jobs) {
    throw new Reject(
      'a batch handler with outcomes must return nothing, or an array with a result for each job',
    );
  }
  return results.map((each) => encode('the result', each));
}

module.exports = { encode, encodeResults, toResult };
