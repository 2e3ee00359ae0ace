// Checking what a handler gives to a step, a sleep or a wait. A bad argument rejects the job.
'use strict';

const { Reject } = require('../rules/errors');
const { checkNames } = require('../rules/option_names');
const { STEP_OPTIONS, toRetryRules } = require('../rules/tries');
const { toInterval } = require('../time/durations');

const NAME_BYTES_MAX = 200; // as in job_step
const EVENTS_MAX = 100; // as in job_wait_for_any

/**
 * Throws unless the server will give this name back unchanged.
 * @param {unknown} name
 */
function checkName(name) {
  const bytes = Buffer.from(typeof name === 'string' ? name : '');
  // Half of a surrogate pair does not survive the encoding.
  const isText = bytes.toString() === name && !bytes.includes(0);
  if (isText && bytes.length >= 1 && bytes.length <= NAME_BYTES_MAX) return;
  throw new Reject(
    `the name of a step, a sleep or an event must be a text of 1 to ${NAME_BYTES_MAX} bytes, ` +
      `not '${String(name).slice(0, NAME_BYTES_MAX)}'`,
  );
}

/**
 * The server begins the names of the other waits with a brace.
 * @param {string} name
 */
function checkWaitName(name) {
  if (!name.startsWith('{')) return;
  throw new Reject(`the name of a wait must not begin with "{", as '${name}' does`);
}

/**
 * Throws unless these are the events of a waitForAny.
 * @param {unknown} events
 */
function checkEvents(events) {
  if (!Array.isArray(events) || events.length < 1 || events.length > EVENTS_MAX) {
    throw new Reject(`waitForAny needs an array with the names of 1 to ${EVENTS_MAX} events`);
  }
  for (const name of events) checkName(name);
}

/**
 * Checks a duration as far as can be done here, and rejects the job if it is none.
 * @param {string} what
 * @param {unknown} value
 */
function toDuration(what, value) {
  try {
    const interval = toInterval(what, value);
    if (typeof interval === 'string') return interval;
  } catch (cause) {
    throw new Reject(`${what} is not valid`, { cause });
  }
  throw new Reject(`${what} must be a duration such as '5 min', not ${String(value)}`);
}

/**
 * Returns the timeout of a wait, if it has one.
 * @param {string} method For the error.
 * @param {{ timeout?: unknown }} options
 */
function toTimeout(method, options) {
  // A timeout that is passed in another way must not become a wait for ever.
  const { timeout, ...others } = options;
  if (typeof options !== 'object' || Object.keys(others).some((key) => key !== 'waitName')) {
    throw new Reject(`${method} takes only a timeout, as in { timeout: '3 days' }, and a waitName`);
  }
  return timeout == null ? undefined : toDuration('the timeout of a wait', timeout);
}

/**
 * Returns the rules for the retries of a step, if it has any.
 * @param {string} label Names the step.
 * @param {unknown} given Its options.
 * @param {import('../rules/lease').Policy} policy
 */
function toStepRules(label, given, policy) {
  const options = given ?? {};
  try {
    if (typeof options !== 'object') throw new TypeError('write an object such as { retries: 3 }');
    checkNames('job.step', options, STEP_OPTIONS);
    return toRetryRules(options, policy.stepRetries);
  } catch (cause) {
    throw new Reject(`the options of ${label} are not valid`, { cause });
  }
}

module.exports = { checkEvents, checkName, checkWaitName, toDuration, toStepRules, toTimeout };
