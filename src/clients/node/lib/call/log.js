// What a run tells the application: warnings, and the log.
'use strict';

const { oneLine, stacks } = require('../rules/errors');

/** @typedef {import('../rules/settings').Log} Log */

const NEEDS_NO_STACK =
  /^(trying again|could not |message \S+ (is cancelled|of queue)|a job of queue )/;

/** @type {(text: string) => void} */
const warn = (text) => process.emitWarning(text, 'QlogWarning');

/**
 * The default log. The run's own statements fail many times in an outage, and their stacks say
 * nothing, so each gets one line.
 * @type {Log}
 */
function logToConsole(text, error, level) {
  if (level === 'error') console.error('%s', text);
  else console.warn('%s', text, NEEDS_NO_STACK.test(text) ? oneLine(error) : stacks(error));
}

/**
 * Wraps the application's logger, whose failure must not cost a message its answer.
 * @param {(...entry: any[]) => unknown} logger It may be async.
 * @returns {Log}
 */
function toLog(logger = logToConsole) {
  /** @param {Parameters<Log>} entry */
  async function write([text, error, level, fields = {}]) {
    try {
      await logger(text, error, level, fields);
    } catch (failure) {
      console.warn('%s', text, stacks(error), '\nThe logger failed:', stacks(failure));
    }
  }
  return (...entry) => {
    write(entry).catch(() => {}); // Even the console can fail, on an error that it cannot print.
  };
}

/**
 * Returns the text that is logged with the error of a message.
 * @param {string} queue
 * @param {import('../rules/lease').Message} message
 */
function failureText(queue, { message_id: id, attempt }) {
  return `message ${id} failed: queue "${queue}", attempt ${attempt}:`;
}

/**
 * Returns a log whose records are about these messages. For several, they name only the queue.
 * @param {Log} log
 * @param {import('../rules/lease').Lease} lease
 * @param {import('../rules/lease').Message[]} messages
 * @returns {Log}
 */
function logAbout(log, { policy }, messages) {
  const [{ message_id, attempt }] = messages;
  const ofJob = messages.length === 1 ? { message_id, attempt } : {};
  return (text, error, level) => log(text, error, level, { queue: policy.name, ...ofJob });
}

module.exports = { failureText, logAbout, toLog, warn };
