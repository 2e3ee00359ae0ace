// The clock of time limits. It stands still during a stall: a time in which the event loop is blocked.
//
// Node.js does not tell who has blocked the loop. So a stall counts against a task only if no other one was running.
'use strict';

const STALL_MS = 100; // A run reads the clock twice in this time, unless the loop is blocked.
const MEMORY_MS = 60e3;

class Clock {
  #readAt = performance.now();
  #stoppedMs = 0;
  #running = 0;
  #involved = 0; // the tasks that have run since the last reading
  #fearedMs = 0;
  #fearedUntil = 0;
  #onStall;

  constructor(onStall = () => {}) {
    this.#onStall = onStall;
  }

  /** The longest stall to expect: all running tasks may block in one turn of the loop, as one has lately. */
  get fearedMs() {
    return this.#readAt < this.#fearedUntil ? this.#fearedMs : 0;
  }

  read(now = performance.now()) {
    const gap = now - this.#readAt;
    this.#readAt = now;
    if (gap > STALL_MS) {
      if (this.#involved > 1) this.#stoppedMs += gap - STALL_MS;
      if (gap * this.#involved > this.fearedMs)
        [this.#fearedMs, this.#fearedUntil] = [gap * this.#involved, now + MEMORY_MS];
      this.#onStall();
    }
    this.#involved = this.#running;
    return now - this.#stoppedMs;
  }

  /** A slot has got work. */
  enter() {
    this.#running++;
    this.#involved++;
  }

  leave() {
    this.#running--;
  }
}

module.exports = { Clock };
