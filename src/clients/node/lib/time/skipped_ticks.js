// Finding the ticks of a schedule that no runner has pushed. Moments are seconds since 1970.
'use strict';

const { tickText } = require('./ticks');

const SETTING_UP = 60; // seconds after the creation of a queue, by which its runners have started

class SkippedTicks {
  #ticks;
  /** @type {number | undefined} Each tick up to here is pushed or reported. */
  #settled;
  /** @type {number | undefined} */
  #expectedFrom;

  /** @param {import('./ticks').Ticks} ticks */
  constructor(ticks) {
    this.#ticks = ticks;
  }

  /** @param {number} tick */
  notePushed(tick) {
    this.#settled = Math.max(tick, this.#settled ?? 0);
  }

  /**
   * Takes the server's latest tick. A new schedule has none, and a crash erases it.
   * @param {number | null} tick
   * @param {number | null} queueCreatedAt
   */
  noteRecord(tick, queueCreatedAt) {
    if (tick !== null) this.notePushed(tick);
    else if (queueCreatedAt !== null) this.#expectedFrom = queueCreatedAt + SETTING_UP;
  }

  /**
   * Describes the ticks up to a moment that are neither pushed nor reported, if there are any.
   * @param {number} until
   */
  take(until) {
    const isKnown = this.#settled !== undefined;
    const since = this.#settled ?? this.#expectedFrom;
    this.#settled = Math.max(until, this.#settled ?? 0);
    if (since === undefined) return undefined;
    const last = this.#ticks.firstToPush(since, until);
    if (last > until) return undefined;
    if (!isKnown) return `has no record of a tick, and pushes none up to ${tickText(last)}`;
    const first = this.#ticks.after(since);
    if (first === last) return `has skipped the tick of ${tickText(last)}`;
    return `has skipped the ticks from ${tickText(first)} to ${tickText(last)}`;
  }
}

module.exports = { SkippedTicks };
