// The rules for a step that has its own retries: its options, and what counts as a failed try.
'use strict';

const { toWait } = require('../time/durations');
const { Reject, Retry, SQLSTATE, Snooze, Suspension } = require('./errors');
const { isConflict, lacksExtension, sqlstate, stateForServer } = require('./errors');

/**
 * @typedef {object} RetryRules
 * @property {number} retries -1 means no limit.
 * @property {string} [backoff] As an interval. The server has the defaults.
 * @property {string} [backoffMax]
 */

const STEP_OPTIONS = ['retries', 'backoff', 'backoffMax'];
const RETRIES_MAX = 2 ** 31 - 1;
const ENDS_SESSION = /^(08|25P0[34]|57P)/; // SQLSTATEs

/**
 * Returns a number of retries, or undefined if none is given.
 * @param {string} name The option, for the error.
 * @param {any} value
 * @returns {number | undefined}
 */
function checkRetries(name, value) {
  if (value == null) return undefined;
  if (Number.isInteger(value) && value >= -1 && value <= RETRIES_MAX) return value;
  throw new TypeError(`${name} must be a whole number from 0 on, or -1 for no limit, not ${value}`);
}

/**
 * The server would see a bad backoff only when the step fails, so it is checked here.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 */
function toBackoff(name, value) {
  return value == null ? undefined : toWait(name, value);
}

/**
 * Checks the options of a step. Returns undefined if its failures are those of the job.
 * @param {{ retries?: unknown, backoff?: unknown, backoffMax?: unknown }} options
 * @param {number | undefined} stepRetries The option of the handler.
 * @returns {RetryRules | undefined}
 */
function toRetryRules(options, stepRetries) {
  const retries = checkRetries('retries', options.retries) ?? stepRetries;
  const backoff = toBackoff('backoff', options.backoff);
  const backoffMax = toBackoff('backoffMax', options.backoffMax);
  if (retries !== undefined) return { retries, backoff, backoffMax };
  if (backoff ?? backoffMax) {
    throw new TypeError("a backoff needs the option retries, or the handler's stepRetries");
  }
  return undefined;
}

/**
 * Returns the rules for a try that has failed. A Retry replaces their backoff.
 * @param {RetryRules} rules
 * @param {unknown} error
 * @returns {RetryRules}
 */
function withChosenWait(rules, error) {
  if (!(error instanceof Retry)) return rules;
  return { ...rules, backoff: error.delay, backoffMax: error.delay };
}

/**
 * Is this error of a step's function a failed try? The others are about the job or the runner.
 * @param {unknown} error
 */
function isFailedTry(error) {
  if (error instanceof Retry) return !lacksExtension(error);
  if (stateForServer(error)) return false;
  const isAnswer = [Reject, Snooze, Suspension].some((Class) => error instanceof Class);
  const isLeaseLost = sqlstate(error) === SQLSTATE.leaseLost;
  return !(isAnswer || isLeaseLost || isConflict(error) || lacksExtension(error));
}

/**
 * Has a deferred constraint (23) or trigger refused the COMMIT of a step? Then it is certain
 * that the step has not committed. After the loss of a connection, say, it is not.
 * @param {unknown} error
 */
function isRefusedCommit(error) {
  if (sqlstate(error).startsWith('23')) return true;
  // A trigger may raise any SQLSTATE, so its error is known by the context of a function.
  const { severity, where } = Object(error);
  // pg has the severity only in the server's language. In another one, the SQLSTATE must tell.
  const isFatal =
    severity !== 'ERROR' && (severity === 'FATAL' || ENDS_SESSION.test(sqlstate(error)));
  return Boolean(where) && !isFatal && isFailedTry(error);
}

module.exports = {
  STEP_OPTIONS,
  checkRetries,
  isFailedTry,
  isRefusedCommit,
  toRetryRules,
  withChosenWait,
};
