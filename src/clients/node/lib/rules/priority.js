// The priority of a job. The server keeps it in a header, which applications never see or set.
'use strict';

const { inspect } = require('node:util');
const { SQLSTATE } = require('./errors');

const PRIORITY_MAX = 100;
const KEY = 'qlog_priority';
const QUOTED_KEY = JSON.stringify(KEY);

/** @type {(text: string) => Error} It has the server's SQLSTATE, but fails no transaction. */
const refusal = (text) => Object.assign(new RangeError(text), { code: SQLSTATE.invalidParameter });

/** @type {(value: any) => boolean} */
const isPriority = (value) => Number.isInteger(value) && Math.abs(value) <= PRIORITY_MAX;

/**
 * Returns null for the default, which needs no header and no new server.
 * @param {unknown} priority
 * @returns {number | null}
 */
function checkPriority(priority) {
  if (priority == null) return null;
  if (!isPriority(typeof priority === 'bigint' ? Number(priority) : priority)) {
    throw refusal(`priority must be a whole number from -100 to 100, not ${inspect(priority)}`);
  }
  return Number(priority) || null;
}

/**
 * Is it meant as a priority for each message of a batch?
 * @param {any} priority
 * @returns {priority is Iterable<unknown>}
 */
function isList(priority) {
  return typeof priority === 'object' && Symbol.iterator in Object(priority);
}

/**
 * Takes one priority for all messages, or one for each. Returns null if all have the default.
 * @param {unknown} priority
 * @param {number} count
 * @returns {(number | null)[] | null}
 */
function checkPriorities(priority, count) {
  const each = isList(priority)
    ? Array.from(priority, checkPriority)
    : Array(count).fill(checkPriority(priority));
  if (each.length !== count) {
    throw refusal(`priority has ${each.length} elements, but there are ${count} payloads`);
  }
  return each.some(Boolean) ? each : null;
}

/**
 * Takes and returns JSON. Headers that come from outside must not make a job urgent.
 * @param {string} headers
 */
function checkHeaders(headers) {
  if (headers.includes(QUOTED_KEY) && Object.hasOwn(Object(JSON.parse(headers)), KEY)) {
    throw refusal(`headers must not have the key ${KEY}; use the option priority`);
  }
  return headers;
}

/**
 * Adds a checked priority to headers in JSON, for a function that has no argument for it.
 * @param {string | null} headers
 * @param {number | null} priority
 */
function withPriority(headers, priority) {
  if (priority === null) return headers;
  const own = headers ?? '{}';
  if (!own.startsWith('{')) {
    throw refusal('the headers of a message with a priority must be a JSON object');
  }
  return `${own.slice(0, -1)}${own === '{}' ? '' : ','}${QUOTED_KEY}:${priority}}`;
}

/**
 * Returns the priority in decoded headers.
 * @param {any} headers
 * @returns {number}
 */
function priorityOf(headers) {
  return isPriority(headers?.[KEY]) ? headers[KEY] : 0;
}

/**
 * Returns decoded headers as they were before the push added a priority. Another value under that
 * key is data from before qlog 4.0, and stays.
 * @param {any} headers
 */
function withoutPriority(headers) {
  if (!isPriority(headers?.[KEY])) return headers ?? null;
  const own = Object.entries(headers).filter(([name]) => name !== KEY);
  return own.length > 0 ? Object.fromEntries(own) : null;
}

module.exports = {
  checkHeaders,
  checkPriorities,
  checkPriority,
  isList,
  priorityOf,
  withPriority,
  withoutPriority,
};
