// The advisory locks that a call takes for its session. No rollback frees them, and the handler's
// own unlock is refused in a failed transaction.
//
// The server releases those of a marked transaction that aborts. Those of an earlier step, or of a
// job with `atomic: false`, are settled here, which needs a direct connection.
'use strict';

/** @typedef {import('./connection').Connection} Connection */

// Both concern the locks that the session has taken since the last of them.
const KEEP_LOCKS = { sql: 'SET qlog.job_locks = keep' };
const RELEASE_LOCKS = { sql: 'SET qlog.job_locks = release' };

/** Keeps a connection that may hold locks with its call, from one transaction to the next. */
class LockHolder {
  #pool;
  /** @type {Connection | undefined} */
  #connection;
  /** @type {import('./wire').Statement | undefined} Is set once the call has ended. */
  #settlement;

  /** @param {import('./pool').Pool} pool */
  constructor(pool) {
    this.#pool = pool;
  }

  /** @param {Connection} connection A transaction of the call has ended on it. */
  hold(connection) {
    if (this.#settlement) this.#giveBack(connection, this.#settlement);
    else this.#connection = connection;
  }

  /** Returns the connection for the call's next transaction, if there is one. */
  take() {
    const connection = this.#connection;
    this.#connection = undefined;
    if (!connection?.lost) return connection;
    this.#pool.release(connection);
    return undefined;
  }

  /** @param {{ hasSucceeded: boolean }} call Only a call that has succeeded keeps its locks. */
  end({ hasSucceeded }) {
    this.#settlement ??= hasSucceeded ? KEEP_LOCKS : RELEASE_LOCKS;
    const connection = this.take();
    return connection && this.#giveBack(connection, this.#settlement);
  }

  /**
   * The next job gets the connection without waiting for the reply.
   * @param {Connection} connection
   * @param {import('./wire').Statement} settlement
   */
  async #giveBack(connection, settlement) {
    await connection.ending;
    const settled = connection.tidyUp([settlement]);
    this.#pool.release(connection);
    await settled;
  }
}

module.exports = { KEEP_LOCKS, LockHolder, RELEASE_LOCKS };
