// What takes the place of the job's transaction if a handler has `atomic: false`. Its statements
// commit as they come, and the ack follows on another connection.
//
// The guard is the setting qlog.require_ack, with which the server refuses to commit changes
// without an ack. A connection is direct if no pooler is in between.
'use strict';

const { Savepoints } = require('./savepoints');
const { GUARD_ON, GUARD_OFF_IN_SESSION, RESET_SESSION } = require('./session');
const { touchesOf } = require('./touches');
const { Transaction } = require('./transaction');

/** @typedef {import('./connection').Connection} Connection */

// Without a transaction, a handler needs the session's advisory locks, which no rollback frees.
const RESET_AND_UNLOCK = `${RESET_SESSION}; SELECT pg_catalog.pg_advisory_unlock_all()`;

/** It keeps its connection from the first query on, so that the handler has one session. */
class Autocommit extends Transaction {
  isAtomic = false;
  savepoints = new Savepoints({ isAtomic: false });

  async connect() {
    const connection = await super.connect();
    if (connection.guard === 'session') await connection.own(GUARD_OFF_IN_SESSION);
    return connection;
  }

  /**
   * Behind a pooler, each transaction may get another session. A setting would miss the handler's
   * next statement, and reach other clients instead.
   * @type {Transaction['saveSettings']}
   */
  async saveSettings(_connection, sql, values) {
    if (touchesOf(sql, values).every(({ isLocal }) => isLocal)) return;
    throw new Error(
      'behind a pooler, a handler with atomic: false cannot change a setting of the session; ' +
        'use SET LOCAL in a transaction',
    );
  }

  async verify() {
    await super.verify();
    if (this.connection?.trace.status === 'T') {
      throw new Error('the handler left a transaction open');
    }
  }

  /** The handler may begin and end transactions as it likes. */
  verifyNotEnded() {}

  /** Nothing is left to commit, so the ack must follow. */
  async commit() {
    return false;
  }

  async commitReads() {}

  /**
   * Resets a direct session before the next job gets it. The job's answer does not wait for that.
   * @param {Connection} connection
   */
  async returnToPool(connection) {
    if (connection.isDirect && !connection.lost) {
      const reset = connection.guard ? `${RESET_AND_UNLOCK}; ${GUARD_ON}` : RESET_AND_UNLOCK;
      await connection.own(reset).catch(() => connection.close());
    }
    super.returnToPool(connection);
  }
}

module.exports = { Autocommit };
