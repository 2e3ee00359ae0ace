// Which jobs are suspects, and when one may run beside other jobs. See doc/internals/runner.md.
//
// Such a suspect is a guest. If it kills the process, no job may die or look as guilty as it does.
// So it never runs beside another suspect or a last attempt.
'use strict';

const { TURN_MIN_MS } = require('./turns');

const SUSPECT_FROM = 2; // leases that have expired in a row. So one crash slows no runner down.
const ALONE_FROM = 4;
const PASS_MIN_MS = 50;
const PASS_MAX_MS = 10000;
const GONE_MS = 2 * PASS_MAX_MS; // A suspect that has not come again by then has run elsewhere.

/**
 * A last attempt gets no second chance, so one expiry is enough.
 * @param {number} expiries
 * @param {boolean} isLast
 */
const isSuspect = (expiries, isLast) => expiries >= (isLast ? 1 : SUSPECT_FROM);

/** @type {(expiries: number, isLast: boolean) => boolean} For a suspect. */
const mustRunAlone = (expiries, isLast) => isLast || expiries >= ALONE_FROM;

/**
 * Guests and last attempts take turns. While a suspect waits for the last attempts that are
 * running, a bar keeps new ones from starting. All times are those of the monotonic clock.
 */
class Guests {
  /** @type {(() => boolean) | undefined} */
  #isGuestRunning;
  /** When the guest has started, or a suspect has begun to wait. */
  #since = 0;
  #heldUpAt = -Infinity;
  #lastAttemptsUntil = -Infinity;
  /** @type {number | undefined} */
  #barredAt;
  #barredUntil = -Infinity;
  /** @type {unknown[]} The last attempts that have outlasted the bar. */
  #blockers = [];

  /** @param {number} now */
  hasGuest(now) {
    if (this.#isGuestRunning?.() === false) {
      this.#isGuestRunning = undefined;
      this.#lastAttemptsUntil = now + (now - this.#since);
    }
    return this.#isGuestRunning !== undefined;
  }

  /** @param {number} now */
  barsLastAttempts(now) {
    return this.hasGuest(now) || now < Math.min(this.#barredUntil, this.#heldUpAt + GONE_MS);
  }

  /** @type {(now: number, isRunning: () => boolean) => void} */
  noteStart(now, isRunning) {
    this.#isGuestRunning = isRunning;
    this.#since = now;
    this.#heldUpAt = -Infinity;
  }

  /**
   * A suspect goes back, because last attempts are running.
   * @param {number} now
   * @param {unknown[]} lastAttempts
   */
  noteHeldUp(now, lastAttempts) {
    if (now > this.#heldUpAt + GONE_MS) {
      this.#since = now;
      this.#barredUntil = -Infinity;
      this.#barredAt = undefined;
    }
    this.#heldUpAt = now;
    if (now < Math.max(this.#lastAttemptsUntil, this.#barredUntil)) return;

    // Another bar would be in vain while a blocker runs. Its end shows how long the next must be.
    if (this.#barredAt === undefined) this.#bar(now, TURN_MIN_MS);
    else if (this.#blockers.length === 0) this.#blockers = lastAttempts;
    else if (!this.#blockers.some((each) => lastAttempts.includes(each))) {
      this.#bar(now, 2 * (now - this.#barredAt));
    }
  }

  /** @type {(now: number, lengthMs: number) => void} */
  #bar(now, lengthMs) {
    this.#since = now;
    this.#barredAt = now;
    this.#barredUntil = now + lengthMs;
    this.#blockers = [];
  }

  /**
   * Returns the delay of a message that cannot start now. It grows with the wait, because each
   * delivery uses up some of a rate limit.
   * @param {number} now
   */
  passMs(now) {
    return Math.ceil(Math.min(Math.max(now - this.#since, PASS_MIN_MS), PASS_MAX_MS));
  }
}

module.exports = { ALONE_FROM, Guests, isSuspect, mustRunAlone };
