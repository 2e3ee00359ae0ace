// Parsing and checking durations.
'use strict';

const { warn } = require('./options');

/** @type {[RegExp, number][]} */
const UNITS = [
  [/^(ms|msecs?|milliseconds?)$/, 1], [/^(|s|secs?|seconds?)$/, 1e3], [/^(m|mins?|minutes?)$/, 60e3], [/^(h|hrs?|hours?)$/, 3600e3], [/^(d|days?)$/, 86400e3],
];
const LONGEST_TIMER = 2 ** 31 - 1; // A longer one would fire at once.

/**
 * Returns false after a warning.
 * @param {string} name
 * @param {unknown} value
 */
function checkUnit(name, value) {
  if ((typeof value !== 'number' && typeof value !== 'string') || !Number(value)) return true;
  warn(`${name} has no unit, and counts as ${value} seconds; write '${value} s' or '${value} ms'`);
  return false;
}

/**
 * For the durations that the server does not see. Returns undefined for no limit.
 * @param {string} name
 * @param {unknown} value
 */
function milliseconds(name, value) {
  if (value == null || value === Infinity) return undefined;
  const text = String(value).toLowerCase();
  const part = /(\d+(?:\.\d+)?)\s*([a-z]*)/g;
  const terms = [...text.matchAll(part)].map(([, number, unit]) => Number(number) * (UNITS.find(([form]) => form.test(unit))?.[1] ?? NaN));
  const total = terms.reduce((sum, term) => sum + term, 0);
  if (terms.length === 0 || text.replace(part, '').trim() !== '' || Number.isNaN(total)) {
    throw new TypeError(`${name} must be a duration such as '30 s', in ms, s, min, h or d, not '${value}'`);
  }
  checkUnit(name, value);
  return Math.min(total, LONGEST_TIMER);
}

module.exports = { checkUnit, milliseconds };
