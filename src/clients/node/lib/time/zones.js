// The time zone of a schedule, by the same rules as in zones.py of the Python package.
'use strict';

const NANOSECONDS = 1_000_000_000;

/**
 * Returns a function that tells how many seconds the zone's clocks are ahead of UTC.
 * @param {string} written A name of the IANA database in any letter case, or an offset.
 * @returns {(moment: number) => number} The moment is in seconds since 1970.
 */
function findZone(written) {
  const name = String(written).trim();
  // This abbreviation has only one meaning, but the IANA database lacks it.
  const zone = name.toUpperCase() === 'JST' ? 'Asia/Tokyo' : name;
  /** @param {number} moment */
  const offsetAt = (moment) => {
    const time = new Temporal.ZonedDateTime(BigInt(Math.floor(moment)) * BigInt(NANOSECONDS), zone);
    return time.offsetNanoseconds / NANOSECONDS;
  };
  try {
    offsetAt(0);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new RangeError(
      `the time zone '${name}' is unknown or ambiguous; name a place, such as 'Europe/London'`,
      { cause: error },
    );
  }
  return offsetAt;
}

module.exports = { findZone };
