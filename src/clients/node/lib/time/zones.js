// The time zone of a schedule, by the same rules as in zones.py of the Python package.
'use strict';

// Intl guesses at other abbreviations: for it, BST is in Bangladesh.
const CLEAR_ABBREVIATIONS = 'UTC UCT GMT WET CET MET EET EST MST HST JST PRC ROC ROK'.split(' ');
const OFFSET = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/;
const QUARTER_HOUR = 900;
const CACHED_MAX = 100;

/**
 * Returns the seconds of an offset such as +05:30, or undefined for any other text.
 * @param {string} text
 */
function parseOffset(text) {
  const match = OFFSET.exec(text);
  if (!match) return undefined;
  const [, sign, hours, minutes = 0] = match;
  const seconds = 3600 * Number(hours) + 60 * Number(minutes);
  return sign === '-' ? -seconds : seconds;
}

/**
 * Returns a format whose texts end with the zone's offset, as in "GMT+05:30", or undefined if the
 * name is unknown or ambiguous.
 * @param {string} timeZone
 */
function offsetFormat(timeZone) {
  // Intl guesses at ambiguous abbreviations, and takes BST for Bangladesh, for example.
  const isAbbreviation = timeZone.length === 3;
  if (isAbbreviation && !CLEAR_ABBREVIATIONS.includes(timeZone.toUpperCase())) return undefined;
  try {
    return new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  } catch {
    return undefined;
  }
}

/**
 * Returns a function that tells how many seconds the zone's clocks are ahead of UTC.
 * @param {string} written A name of the IANA database in any letter case, or an offset.
 * @returns {(moment: number) => number} The moment is in seconds since 1970.
 */
function findZone(written) {
  const name = String(written).trim();
  const fixed = parseOffset(name);
  if (fixed !== undefined) return () => fixed;
  const format = offsetFormat(name);
  if (!format) {
    throw new RangeError(
      `the time zone '${name}' is unknown or ambiguous; name a place, such as 'Europe/London'`,
    );
  }

  // Formatting is slow, and clocks change only at a full quarter of an hour. So the offset is
  // cached for each quarter.
  const offsets = new Map();
  return (moment) => {
    const quarter = Math.floor(moment / QUARTER_HOUR);
    if (offsets.size > CACHED_MAX) offsets.clear();
    if (!offsets.has(quarter)) {
      const text = format.format(1000 * quarter * QUARTER_HOUR);
      // The text ends like "GMT+05:30", or with a bare "GMT" if the offset is zero.
      offsets.set(quarter, parseOffset(text.split('GMT')[1]) ?? 0);
    }
    return offsets.get(quarter);
  };
}

module.exports = { findZone };
