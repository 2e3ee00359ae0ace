// The pushes of a Producer that wait for the dedup id of an open transaction.
//
// They cannot wait in the server, because that would hold up the producer's only connection. So
// each is tried again now and then. Later pushes with the same dedup id stay behind it.
'use strict';

const { sqlstate } = require('./errors');

const PAUSE_MS = 100; // between two tries of a push

// The server never translates this text.
const CONTEXT = "while waiting for another transaction's dedup id";

/** @type {(error: unknown) => boolean} */
const isLockTimeout = (error) => sqlstate(error) === '55P03';

/**
 * Did the statement give up waiting for a transaction that has pushed one of its dedup ids?
 * @param {unknown} error
 */
const isWaitForTwin = (error) =>
  isLockTimeout(error) && String(Object(error).where).includes(CONTEXT);

/**
 * A line of pushes for each such dedup id.
 * @template {{ dedupKey: string | undefined }} Push
 */
class Aside {
  /** @type {Map<string | undefined, Push[]>} */
  #lines = new Map();
  /** @type {{ at: number, line: Push[] }[]} When each line is next. */
  #tries = [];
  /** @type {Push | undefined} It has left its line for a try. */
  #tried;

  get isEmpty() {
    return this.#lines.size === 0;
  }

  /**
   * If an earlier push waits for this one's dedup id, puts it in line and returns true.
   * @param {Push} push
   */
  holdsUp(push) {
    const line = push === this.#tried ? undefined : this.#lines.get(push.dedupKey);
    line?.push(push);
    return line !== undefined;
  }

  /**
   * A push has met an open transaction. It is the first of its line.
   * @param {Push} push
   * @param {number} nowMs
   */
  put(push, nowMs) {
    const line = this.#lines.get(push.dedupKey) ?? [];
    line.unshift(push);
    this.#lines.set(push.dedupKey, line);
    this.#tries.push({ at: nowMs + PAUSE_MS, line });
    this.#tried = undefined;
  }

  /**
   * Takes out the push whose pause is over, if there is one.
   * @param {number} nowMs
   */
  beginTry(nowMs) {
    const isDue = this.#tries.length > 0 && this.#tries[0].at <= nowMs;
    this.#tried = isDue ? this.#tries.shift()?.line.shift() : undefined;
    return this.#tried;
  }

  /** Unless the push has been put back, the next one of its line may go at once. */
  endTry() {
    if (!this.#tried) return;
    const { dedupKey } = this.#tried;
    const line = this.#lines.get(dedupKey);
    if (line?.length) this.#tries.unshift({ at: 0, line });
    else this.#lines.delete(dedupKey);
    this.#tried = undefined;
  }

  /** Removes all pushes that are in a line, and returns them. */
  takeAll() {
    const pushes = [...this.#lines.values()].flat();
    this.#lines.clear();
    this.#tries = [];
    return pushes;
  }
}

module.exports = { Aside, isLockTimeout, isWaitForTwin };
