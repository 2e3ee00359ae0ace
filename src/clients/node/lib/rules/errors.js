// What a handler may throw, and what the worker makes of an error.
'use strict';

const { inspect, types } = require('node:util');
const { checkUnit } = require('../time/durations');

const REASON_BYTES = 1024;
const CAUSES = 3;
const FRAMES = 8;
const FOREIGN_FRAME = /node:internal|node_modules[\\/]pg(-protocol)?[\\/]|<anonymous>\)$/;

let snoozeChecks = true; // One warning is enough.

class Reject extends Error {}

class Snooze extends Error {
  /** @param {string} delay */
  constructor(delay) {
    super(`snoozed for ${delay}`);
    this.delay = delay;
    snoozeChecks &&= checkUnit('the delay of Snooze', delay);
  }
}

/** The worker has ended a job that is not to blame, so no attempt is counted. */
class Interruption extends Error {}

class CancelledError extends Error {
  name = 'CancelledError';
}

class TimeoutError extends Error {
  name = 'TimeoutError';
}

/**
 * The SQLSTATE, also below the wrapper of an ORM.
 * @param {any} error
 * @returns {string}
 */
function stateOf(error) {
  try {
    return String(error?.code ?? error?.cause?.code ?? '');
  } catch {
    return '';
  }
}

/**
 * Another try would fail too: a bad argument, a missing queue or privilege, a fixed limit.
 * @param {unknown} error
 */
const isPermanent = (error) => /^(22|42|54)/.test(stateOf(error));

/**
 * The server has no room for another connection. PgBouncer says so only in words.
 * @param {unknown} error
 */
const isFull = (error) =>
  stateOf(error) === '53300' ||
  /no more connections allowed|client connections exceeded/.test(Object(error).message);

/** @param {any} error */
function headline(error) {
  if (typeof error === 'string') return error;
  if (!types.isNativeError(error) && !(error instanceof Error))
    return String(error?.message || inspect(error));
  const { name, code, message } = /** @type {Error & { code?: unknown }} */ (error);
  const kind = [error.constructor.name, name].find(
    (candidate) => candidate && candidate !== 'Error',
  );
  const label = [error instanceof Reject ? '' : kind, code == null ? '' : `[${code}]`]
    .filter(Boolean)
    .join(' ');
  return [label, message].filter(Boolean).join(': ') || 'Error';
}

/**
 * @param {string} text
 * @param {number} bytes
 */
function cut(text, bytes) {
  const buffer = Buffer.alloc(bytes);
  return buffer.toString('utf8', 0, buffer.write(text.replaceAll('\0', ''))); // write() leaves out a character that does not fit.
}

/**
 * An error and its causes.
 * @param {any} error
 */
function chainOf(error) {
  const chain = [error];
  for (
    let cause;
    chain.length <= CAUSES &&
    (cause = chain.at(-1)?.cause ?? chain.at(-1)?.errors?.[0]) != null &&
    !chain.includes(cause);
  )
    chain.push(cause);
  return chain;
}

/**
 * The class and the message, then the causes, then the stack. Whoever rejects a message has chosen the words, and gets no stack.
 * @param {any} error
 */
function reasonOf(error) {
  try {
    const chain = chainOf(error);
    const lines = chain.map((link, depth) =>
      cut(
        `${depth > 0 ? 'caused by ' : ''}${headline(link)}`,
        Math.floor(REASON_BYTES / chain.length) - 1,
      ),
    );
    const frames = error instanceof Reject ? [] : (String(error?.stack).match(/^ +at .*/gm) ?? []);
    let reason = lines.join('\n');
    for (const frame of frames
      .filter(
        (line) =>
          !FOREIGN_FRAME.test(line) && !line.includes(require('node:path').dirname(__dirname)),
      )
      .slice(0, FRAMES)) {
      const longer = `${reason}\n  ${frame.trim()}`;
      if (Buffer.byteLength(longer) > REASON_BYTES) break;
      reason = longer;
    }
    return cut(reason, REASON_BYTES);
  } catch {
    return 'an error that cannot be printed';
  }
}

/**
 * The text that is logged with the error of a message.
 * @param {string} queue
 * @param {import('../run/popping').Delivery} message
 */
const failureText = (queue, { message_id: id, attempt }) =>
  `message ${id} failed: queue "${queue}", attempt ${attempt}:`;

/**
 * The default log. The worker's own statements fail many times in an outage, and their stacks say nothing, so each gets one line.
 * @param {string} text
 * @param {unknown} error
 * @param {'error'} [level]
 */
function logToConsole(text, error, level) {
  if (level) return console.error('%s', text);
  const isOwn = /^(trying again|could not |message \S+ is cancelled)/.test(text);
  return console.warn(
    '%s',
    text,
    isOwn ? chainOf(error).map(headline).join(', caused by ').replaceAll('\n', ' ') : error,
  );
}

module.exports = {
  Reject,
  Snooze,
  Interruption,
  CancelledError,
  TimeoutError,
  stateOf,
  isFull,
  isPermanent,
  reasonOf,
  failureText,
  logToConsole,
};
