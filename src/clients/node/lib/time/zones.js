// The time zone of a schedule, by the same rules as in zones.py of the Python package.
'use strict';

// Intl guesses at other abbreviations: for it, BST is in Bangladesh.
const CLEAR_ABBREVIATIONS = [
  'UTC',
  'UCT',
  'GMT',
  'WET',
  'CET',
  'MET',
  'EET',
  'EST',
  'MST',
  'HST',
  'JST',
  'PRC',
  'ROC',
  'ROK',
];

/**
 * Returns the seconds of an offset such as +05:30.
 * @param {string} text
 */
function parseOffset(text) {
  const [, sign, hours, minutes = 0] = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/.exec(text) ?? [];
  return sign ? (sign === '-' ? -60 : 60) * (60 * Number(hours) + Number(minutes)) : undefined;
}

/** @param {string} timeZone */
function clockOf(timeZone) {
  if (timeZone.length === 3 && !CLEAR_ABBREVIATIONS.includes(timeZone.toUpperCase()))
    return undefined;
  try {
    return new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  } catch {
    return undefined;
  }
}

/**
 * Takes a name of the IANA database in any letter case, or an offset.
 * @param {string} name
 * @returns {(moment: number) => number} How many seconds the wall clock is ahead of UTC, at so many seconds since 1970.
 */
function findZone(name) {
  const fixed = parseOffset(name);
  if (fixed !== undefined) return () => fixed;
  const clock = clockOf(name);
  if (!clock)
    throw new RangeError(
      `the time zone '${name}' is unknown or ambiguous; name a place, such as 'Europe/London'`,
    );

  // Formatting is slow, and clocks change only at a full quarter of an hour.
  const offsets = new Map();
  return (moment) => {
    const quarter = Math.floor(moment / 900);
    if (offsets.size > 100) offsets.clear();
    if (!offsets.has(quarter))
      offsets.set(quarter, parseOffset(clock.format(quarter * 900e3).split('GMT')[1]) ?? 0);
    return offsets.get(quarter);
  };
}

module.exports = { findZone };
