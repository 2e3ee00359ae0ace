// Parsing and checking durations.
'use strict';

const { warn } = require('../rules/settings');

/** @type {[RegExp, number][]} */
const UNITS = [
  [/^(ms|msecs?|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1e3],
  [/^(m|mins?|minutes?)$/, 60e3],
  [/^(h|hrs?|hours?)$/, 3600e3],
  [/^(d|days?)$/, 86400e3],
  [/^(w|weeks?)$/, 604800e3],
];
const LONGEST_TIMER = 2 ** 31 - 1; // A longer one would fire at once.

const NUMBER = String.raw`(?:\d+\.?\d*|\.\d+)`;
const TERM = new RegExp(String.raw`(${NUMBER})\s*([a-z]+)`, 'g');
const ISO = new RegExp(`^p((?:${NUMBER}[wd])*)(?:t((?:${NUMBER}[hms])+))?$`);

// PostgreSQL reads '1,5h' as 29 hours, and the last number of '1h30' as seconds. Only alone or after minutes is that what the writer meant.
const BARE_SECONDS = new RegExp(String.raw`(?:^|(?<![a-z])(?:m|mins?|minutes?)\s*)${NUMBER}$`);
const AMBIGUOUS = new RegExp(String.raw`\d,\d|(?:[a-z]\s*|\d\s+)${NUMBER}$`);

/**
 * Rewrites 'PT5M', '00:05:00' and '1m30' as numbers with units.
 * @param {unknown} value
 */
const spelledOut = (value) =>
  String(value)
    .trim()
    .toLowerCase()
    .replace(ISO, '$1$2')
    .replace(/(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$/, '$1h$2m$3s')
    .replace(BARE_SECONDS, '$&s');

/**
 * @param {string} name
 * @param {unknown} value
 */
function refuseAmbiguous(name, value) {
  if (typeof value === 'string' && AMBIGUOUS.test(spelledOut(value))) {
    throw new TypeError(
      `${name} is ambiguous as '${value}'; give each number a unit and no comma, as in '1 h 30 min' or '1.5 h'`,
    );
  }
}

/**
 * Returns false after a warning.
 * @param {string} name
 * @param {unknown} value
 */
function checkUnit(name, value) {
  refuseAmbiguous(name, value);
  if ((typeof value !== 'number' && typeof value !== 'string') || !Number(value)) return true;
  warn(`${name} has no unit, and counts as ${value} seconds; write '${value} s' or '${value} ms'`);
  return false;
}

/**
 * For the durations that the server does not see. Returns undefined for no limit.
 * @param {string} name
 * @param {unknown} value
 * @param {number} most
 */
function milliseconds(name, value, most = LONGEST_TIMER) {
  if (value == null || value === Infinity) return undefined;
  checkUnit(name, value);
  const text = spelledOut(value);
  const terms = [...text.matchAll(TERM)].map(
    ([, number, unit]) => Number(number) * (UNITS.find(([form]) => form.test(unit))?.[1] ?? NaN),
  );
  const total = terms.reduce((sum, term) => sum + term, 0);
  if (terms.length === 0 || text.replace(TERM, '').trim() !== '' || Number.isNaN(total)) {
    throw new TypeError(
      `${name} must be a duration such as '30 s', in ms, s, min, h or d, not '${value}'`,
    );
  }
  return Math.min(total, most);
}

module.exports = { checkUnit, milliseconds, refuseAmbiguous };
