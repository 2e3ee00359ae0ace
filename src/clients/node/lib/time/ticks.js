// The ticks of a cron expression in a time zone. The Python package finds the same ones.
//
// A moment is a number of seconds since 1970. A wall time is what a clock in the zone shows, also
// as seconds since 1970. They differ by the zone's offset, which changes with summer time.
'use strict';

const HOUR = 3600;
const DAY = 86400;

/** @type {(tick: number) => string} */
const tickText = (tick) => new Date(1000 * tick).toISOString().replace('.000', '');

class Ticks {
  #cron;
  #offsetAt;

  /**
   * @param {import('./cron').Cron} cron
   * @param {(moment: number) => number} offsetAt
   */
  constructor(cron, offsetAt) {
    this.#cron = cron;
    this.#offsetAt = offsetAt;
  }

  /**
   * Returns the first tick after a moment, or Infinity if none will come.
   * @param {number} moment
   */
  after(moment) {
    // Wall time is what the zone's clocks show. When they are set back, a later tick can have an
    // earlier wall time. So the search begins with the smaller of the offsets before and after a
    // change that may lie within two hours of the moment.
    const offset = Math.min(this.#offsetAt(moment - 2 * HOUR), this.#offsetAt(moment + 2 * HOUR));
    let wall = this.#cron.after(Math.floor(moment) + offset);
    let first = Infinity;
    while (wall < Infinity) {
      const { ticks, earliest } = this.#ticksAt(wall);
      first = Math.min(first, ...ticks.filter((tick) => tick > moment));
      if (earliest >= first) break; // No later wall time can tick sooner.
      wall = this.#cron.after(wall);
    }
    return first;
  }

  /**
   * Returns the moments at which a wall time ticks, and the earliest that it could stand for.
   * @param {number} wall
   */
  #ticksAt(wall) {
    // Around a change of the clocks, a wall time may stand for two moments, or for none. The
    // offsets of a day before and a day after give two candidates, and `shown` keeps those at which
    // the clocks really show this wall time.
    const byOldOffset = wall - this.#offsetAt(wall - DAY);
    const byNewOffset = wall - this.#offsetAt(wall + DAY);
    const shown = [byOldOffset, byNewOffset].filter(
      (moment) => moment + this.#offsetAt(moment) === wall,
    );

    // The clocks skip this time. It ticks by the old offset: if they jump from 2:00 to 3:00, a tick
    // for 2:30 comes at 3:30.
    if (shown.length === 0) {
      return { ticks: [byOldOffset], earliest: Math.min(byOldOffset, byNewOffset) };
    }

    // A time that the clock repeats comes once, unless the schedule runs every hour.
    const ticks = this.#cron.runsHourly ? shown : shown.slice(0, 1);
    return { ticks, earliest: Math.min(...shown) };
  }

  /**
   * Returns the first tick after `since` that should be pushed. If several ticks have been missed
   * by `now`, only the latest of them is caught up.
   * @param {number} since
   * @param {number} now
   */
  firstToPush(since, now) {
    let tick = this.after(since);

    // Looking back from now in doubling steps saves walking through all ticks of a long outage.
    for (let back = 1; tick <= now - back; back *= 2) {
      const later = this.after(now - back);
      if (later <= now) tick = later;
    }
    while (tick <= now && this.after(tick) <= now) tick = this.after(tick);
    return tick;
  }
}

module.exports = { Ticks, tickText };
