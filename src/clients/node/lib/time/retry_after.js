// Reading how long another service wants to be left alone.
'use strict';

const { types } = require('node:util');
const { asDate, parseMs } = require('./durations');

const DEFAULT_SECONDS = 5;
const SECONDS_MAX = 86400;
const MAY_BE_MS = 1000; // and any larger number
const TEXT_MAX = 100; // characters; the other service chooses the text, and no date is so long

// Date.parse() alone would find a date in almost any text with a number.
const HTTP_DATE = /^[a-z]{3,9},? .* \d\d:\d\d:\d\d (?:(gmt|utc|[+-]\d{4})|\d{4})$/i;

let hasWarned = false;

/** @param {string} text */
function secondsUntilHttpDate(text) {
  const found = HTTP_DATE.exec(text);
  if (found === null) return NaN;
  // One of the three forms of an HTTP date names no zone, and means UTC.
  const [, zone] = found;
  // Date.parse() would take the 60 of a leap second for a year.
  const plain = text.replace(':59:60 ', ':59:59 ');
  const leap = plain === text ? 0 : 1;
  return (Date.parse(zone ? plain : `${plain} GMT`) - Date.now()) / 1000 + leap;
}

/** @param {unknown} value */
function secondsOf(value) {
  if (typeof value === 'number') return value;
  const date = asDate(value);
  if (date) return (date.getTime() - Date.now()) / 1000;
  const text = String(types.isUint8Array(value) ? Buffer.from(value) : value).trim();
  if (text.length > TEXT_MAX) return NaN;
  const ms = parseMs(text);
  return Number.isNaN(ms) ? secondsUntilHttpDate(text) : ms / 1000;
}

/**
 * Reads a Retry-After header, a duration or a time. No value throws, because that error would cost
 * the job an attempt. Zero and a past time do not say when the service will be back, so they count
 * as no value.
 * @param {unknown} retryAfter
 */
function secondsToWait(retryAfter) {
  let seconds;
  try {
    seconds = secondsOf(retryAfter);
    // Such a number may be meant as milliseconds. But a header that was parsed has seconds.
    if (typeof retryAfter === 'number' && retryAfter >= MAY_BE_MS && !hasWarned) {
      hasWarned = true;
      process.emitWarning(
        `the retryAfter of Unavailable has no unit, and counts as ${retryAfter} seconds; ` +
          `write '${retryAfter} s' or '${retryAfter} ms'`,
        'QlogWarning',
      );
    }
  } catch {
    seconds ??= NaN;
  }
  return seconds > 0 ? Math.min(seconds, SECONDS_MAX) : DEFAULT_SECONDS;
}

module.exports = { secondsToWait };
