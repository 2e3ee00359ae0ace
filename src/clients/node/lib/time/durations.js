// Parsing and checking durations, and points in time.
'use strict';

const { types } = require('node:util');

const UNITS = [
  { names: /^(ms|msecs?|milliseconds?)$/, ms: 1 },
  { names: /^(s|secs?|seconds?)$/, ms: 1e3 },
  { names: /^(m|mins?|minutes?)$/, ms: 60e3 },
  { names: /^(h|hrs?|hours?)$/, ms: 3600e3 },
  { names: /^(d|days?)$/, ms: 86400e3 },
  { names: /^(w|weeks?)$/, ms: 604800e3 },
];
const TIMER_MAX_MS = 2 ** 31 - 1; // A longer one would fire at once.
const WAIT_MAX_MS = 365 * 86400e3; // as in queue_nack and job_fail_step
const NEAR_NOW_MS = 5 * 365 * 86400e3;

const TIME_WITH_ZONE =
  /\d(?::\d\d(?::[\d.]+)?|t\d{4}[\d.]*)\s*(?:[ap]m\s*)?(?:z|[+-]\d|[a-z]{2}[a-z/])/i;
const SAME_IN_ANY_ZONE = /^now$|\d\s*(?:z|utc|gmt)$/i;

// It matches a text in only one way, or a Retry-After header could keep a match busy for hours.
const NUMBER = String.raw`(?:\d+(?:\.\d*)?|\.\d+)`;
const TERM = new RegExp(String.raw`(${NUMBER})\s*([a-z]+)`, 'g');
const ISO = new RegExp(`^p((?:${NUMBER}[wd])*)(?:t((?:${NUMBER}[hms])+))?$`);
const CLOCK_TIME = /(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$/;

// PostgreSQL reads '1,5h' as 29 hours, and the last number of '1h30' as seconds. Seconds are what
// the writer meant only if the number stands alone, or after minutes.
const BARE_SECONDS = new RegExp(String.raw`(?:^|(?<![a-z])(?:m|mins?|minutes?)\s*)${NUMBER}$`);
const AMBIGUOUS = new RegExp(String.raw`\d,\d|(?:[a-z]\s*|\d\s+)${NUMBER}$`);

/**
 * Returns the name of a value's class within Temporal, such as 'Instant', also for a polyfill.
 * @param {any} value
 */
function temporalKind(value) {
  if (typeof value !== 'object') return undefined;
  return /^Temporal\.(\w+)$/.exec(value?.[Symbol.toStringTag])?.[1];
}

/**
 * Returns a Date, or a point in time of Temporal, as a Date. Returns undefined for other values.
 * @param {any} value
 * @returns {Date | undefined}
 */
function asDate(value) {
  if (types.isDate(value)) return value;
  const kind = temporalKind(value);
  const isExact = kind === 'Instant' || kind === 'ZonedDateTime';
  return isExact ? new Date(value.epochMilliseconds) : undefined;
}

/**
 * Rewrites a duration as numbers with units: 'PT5M' (ISO) as '5m', '00:05:00' (CLOCK_TIME) as
 * '00h05m00s', and '1m30' or '30' (BARE_SECONDS) as '1m30s' or '30s'.
 * @param {unknown} value
 */
function spelledOut(value) {
  return String(value)
    .trim()
    .toLowerCase()
    .replace(ISO, '$1$2')
    .replace(CLOCK_TIME, '$1h$2m$3s')
    .replace(BARE_SECONDS, '$&s');
}

/**
 * Throws for a number that is plainly a point in time: seconds or milliseconds since 1970, within
 * five years of now. A unit would not mend it.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 */
function refusePointInTime(name, value) {
  if (typeof value !== 'number' && typeof value !== 'string') return;
  // A test may have set its clock to 1970, so small numbers pass in any case.
  const readings = [Number(value) * 1000, Number(value)];
  if (readings.some((ms) => ms > 1e12 && Math.abs(ms - Date.now()) < NEAR_NOW_MS)) {
    throw new TypeError(
      `${name} is ${value}, which is a point in time; ` +
        "give a duration such as '5 min', or a Date where a time is taken",
    );
  }
}

/**
 * Throws for a text that PostgreSQL would read in another way than its writer.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 */
function refuseAmbiguous(name, value) {
  if (typeof value === 'string' && AMBIGUOUS.test(spelledOut(value))) {
    throw new TypeError(
      `${name} is ambiguous as '${value}'; give each number a unit and no comma, ` +
        "as in '1 h 30 min' or '1.5 h'",
    );
  }
}

/**
 * Throws for an ambiguous duration, and for a number without a unit. Other libraries of Node.js
 * take milliseconds, and PostgreSQL takes seconds.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 */
function checkUnit(name, value) {
  const kind = temporalKind(value);
  if (kind !== undefined && kind !== 'Duration') {
    throw new TypeError(
      `${name} is a Temporal.${kind}; give a duration such as '5 min', ` +
        'or a Temporal.Instant or ZonedDateTime where a time is taken',
    );
  }
  refusePointInTime(name, value);
  refuseAmbiguous(name, value);
  const isNumberOrText = typeof value === 'number' || typeof value === 'string';
  // Zero is the same in any unit.
  if ((isNumberOrText && Number(value)) || Number.isNaN(value)) {
    throw new TypeError(`${name} needs a unit, as in '${value} ms' or '${value} s'`);
  }
}

/**
 * Adds up a text such as '1h 30 min'. Returns NaN if it holds anything but numbers with units.
 * @param {string} text
 */
function sumOfTerms(text) {
  const terms = [...text.matchAll(TERM)];
  const rest = text.replace(TERM, '').trim();
  if (terms.length === 0 || rest !== '') return NaN;
  let total = 0;
  for (const [, number, unitName] of terms) {
    const unit = UNITS.find(({ names }) => names.test(unitName));
    total += Number(number) * (unit?.ms ?? NaN);
  }
  return total;
}

/** @type {(text: string) => number} Returns NaN for a text that is no duration. */
const parseMs = (text) => sumOfTerms(spelledOut(text));

/**
 * Parses a duration that the server does not see. Returns undefined for no limit.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 * @param {number} most A longer duration is cut to this.
 */
function milliseconds(name, value, most = TIMER_MAX_MS) {
  if (value == null || value === Infinity) return undefined;
  checkUnit(name, value);
  const total = sumOfTerms(spelledOut(value));
  if (Number.isNaN(total)) {
    throw new TypeError(
      `${name} must be a duration such as '30 s', in ms, s, min, h or d, not '${value}'`,
    );
  }
  return Math.min(total, most);
}

/**
 * Checks a duration that goes to the server as an interval, and returns it.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 * @returns {any}
 */
function toInterval(name, value) {
  checkUnit(name, value);
  if (temporalKind(value) === undefined) return value === 0 ? '0 s' : value;
  // The server reads the sign of an ISO duration only before each number.
  const text = String(value);
  return text.startsWith('-') ? text.slice(1).replace(/[\d.]+/g, '-$&') : text;
}

/**
 * Checks the wait before a retry, which the server would see too late. Returns it as an interval.
 * @param {string} name The option, for the error.
 * @param {any} value
 */
function toWait(name, value) {
  if (value == null) throw new TypeError(`${name} is missing`);
  const isPast = temporalKind(value) === 'Duration' && value.sign < 0;
  const ms = isPast ? 0 : Number(milliseconds(name, value, Infinity));
  if (ms <= WAIT_MAX_MS) return `${Number((ms / 1000).toFixed(6))} s`;
  throw new TypeError(`${name} must be at most 365 days, not '${value}'`);
}

/**
 * Checks a point in time, and returns it. The server would read a text without a zone in its own.
 * @param {string} name The option, for the error.
 * @param {unknown} value
 */
function toTime(name, value) {
  const date = asDate(value);
  if (date) return date;
  const hasZone =
    typeof value === 'string'
      ? TIME_WITH_ZONE.test(value) || SAME_IN_ANY_ZONE.test(value)
      : temporalKind(value) === undefined;
  if (hasZone) return value;
  throw new TypeError(`${name} must be a Date, or a time with a time zone, not '${value}'`);
}

module.exports = { asDate, milliseconds, parseMs, toInterval, toTime, toWait };
