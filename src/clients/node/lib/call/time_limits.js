// The clock of time limits. It stands still during a stall: a time in which the event loop is
// blocked. Node.js does not tell who has blocked it. So a stall counts against a call only if no
// other one was running.
'use strict';

const { monotonicMs } = require('../time/clock');

const STALL_MS = 100; // A run reads the clock twice in this time, unless the loop is blocked.
const MEMORY_MS = 60e3;
const BLOCKERS_MAX = 10; // A runner with more slots has handlers that mostly wait.

class Clock {
  #readAt = monotonicMs();
  /** For how long it has stood still in all. */
  #stoppedMs = 0;
  /** The number of slots that have work. */
  #running = 0;
  /** The number of slots that have had work since the last reading. */
  #slotsSinceReading = 0;
  #expectedStallMs = 0;
  #expectedStallUntil = 0;
  #onStall;

  /** @param {() => void} onStall Is called at the first reading after a stall. */
  constructor(onStall = () => {}) {
    this.#onStall = onStall;
  }

  /** The longest stall to expect, by those of the last minute. */
  get fearedStallMs() {
    return this.#readAt < this.#expectedStallUntil ? this.#expectedStallMs : 0;
  }

  /**
   * Returns the time without the stalls. A long gap since the last reading is a stall.
   * @param {number} now On the monotonic clock.
   */
  read(now = monotonicMs()) {
    const gapMs = now - this.#readAt;
    this.#readAt = now;
    if (gapMs > STALL_MS) this.#noteStall(gapMs);
    this.#slotsSinceReading = this.#running;
    return now - this.#stoppedMs;
  }

  /**
   * Handles a stall: the event loop was blocked, so that two readings of the clock lie gapMs apart.
   * @param {number} gapMs
   */
  #noteStall(gapMs) {
    // With several calls, the culprit is unknown, so the stall counts against no time limit. A gap
    // of up to STALL_MS is ordinary running time, so the clock leaves out only the excess.
    if (this.#slotsSinceReading > 1) this.#stoppedMs += gapMs - STALL_MS;

    // If one handler has blocked so long, all may do so in one turn of the loop. That worst case is
    // kept for MEMORY_MS as fearedStallMs, so that leases are renewed for long enough to outlast
    // it.
    const worstMs = gapMs * Math.min(this.#slotsSinceReading, BLOCKERS_MAX);
    if (worstMs > this.fearedStallMs) {
      this.#expectedStallMs = worstMs;
      this.#expectedStallUntil = this.#readAt + MEMORY_MS;
    }
    this.#onStall();
  }

  /**
   * Notes that a slot has got work. A stall until now was not its doing.
   * @param {number} now
   */
  enter(now) {
    this.read(now);
    this.#running++;
    this.#slotsSinceReading++;
  }

  /** Notes that a slot has become free. */
  leave() {
    this.#running--;
  }
}

module.exports = { Clock };
