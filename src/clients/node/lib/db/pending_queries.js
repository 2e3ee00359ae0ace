// Following the queries of a handler, which may end without waiting for them.
'use strict';

const { nextTurn } = require('../time/clock');

/**
 * The promise that a handler gets for a query. It knows whether anybody has asked for the result,
 * because `await` calls then() of a subclass.
 * @extends {Promise<unknown>}
 */
class QueryPromise extends Promise {
  isAwaited = false;

  /** @type {Promise<unknown>['then']} */
  then(onResult, onError) {
    this.isAwaited = true;
    return super.then(onResult, onError);
  }

  /** Keeps a rejection from counting as unhandled, and does not ask for the result. */
  ignoreRejection() {
    super.then(undefined, () => {});
  }

  /** The promises that then() returns are ordinary ones. */
  static get [Symbol.species]() {
    return Promise;
  }
}

class PendingQueries {
  /** @type {Set<Promise<unknown>>} Each is fulfilled when its query has ended. */
  #running = new Set();
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();
  /** @type {{ promise: QueryPromise, error: unknown }[]} */
  #failures = [];

  /**
   * Runs an action when all earlier ones have ended, whether or not they have failed.
   * @template T
   * @param {() => Promise<T>} action
   */
  inTurn(action) {
    const result = this.#last.then(action);
    this.#last = result.catch(() => {});
    return result;
  }

  /**
   * Notes a query that is under way, and returns the promise that the handler gets for it.
   * @param {Promise<unknown>} result
   */
  track(result) {
    // Each then() of a subclass is slow, so a query that succeeds gets none but the handler's.
    /** @type {QueryPromise} */
    const promise = new QueryPromise((resolve, reject) => {
      /** @type {Promise<void>} */
      const ended = result.then(
        (rows) => {
          this.#running.delete(ended);
          resolve(rows);
        },
        (error) => {
          this.#running.delete(ended);
          this.#failures.push({ promise, error });
          promise.ignoreRejection();
          reject(error);
        },
      );
      this.#running.add(ended);
    });
    return promise;
  }

  /**
   * After a handler or a step, waits for the queries that it has left running, and for those that
   * follow from them. Returns a failure that it cannot have dealt with, and forgets all failures.
   */
  async waitForAll() {
    const failedDuringHandler = this.#failures.length;
    do {
      for (const ended of this.#running) await ended;
      await nextTurn(); // The callback of a query may send another.
    } while (this.#running.size > 0);
    return this.#failures.splice(0).find(({ promise }, index) => {
      const failedAfterHandler = index >= failedDuringHandler;
      return failedAfterHandler || !promise.isAwaited;
    });
  }
}

module.exports = { PendingQueries };
