// The transaction of one call of a handler. It can tell whether the handler's work is whole, and
// commits it with the ack.
//
// The guard is the setting qlog.require_ack, with which the server refuses to commit changes
// without an ack. A connection is direct if no pooler is in between. The trace of a connection
// follows the server's replies; its status is I for idle, T in a transaction, and E in a failed
// one. A router passes queue calls on to other servers.
'use strict';

const { SQLSTATE, sqlstate } = require('../rules/errors');
const { BRIEFLY, ackCall, ackUnlessReadOnly, hasOutcomes, strictAck } = require('./acks');
const { PendingQueries } = require('./pending_queries');
const {
  GUARD_ON,
  RESET_SESSION,
  SessionChanges,
  inSessionRole,
  roleAfterCommit,
} = require('./session');
const { statementsFromEnd, strayEnd } = require('./sql_text');
const { onlySets, touchesOf } = require('./touches');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {import('./session').Session} Session */
/** @typedef {import('../rules/lease').Lease} Lease */

/**
 * What a transaction needs of its run.
 * @typedef {object} Services
 * @property {import('./servers').Servers} servers
 * @property {import('./pool').Pool} pool
 * @property {{ read(): number }} clock The clock of time limits.
 * @property {import('../rules/settings').Settings} settings
 * @property {import('../rules/settings').Log} log
 */

/** @type {string[]} The ack fails so after SET ROLE, SET TRANSACTION READ ONLY or DEALLOCATE. */
const ACK_REFUSED = [SQLSTATE.noPrivilege, SQLSTATE.readOnly, SQLSTATE.unknownPreparedStatement];
const PREPARED_ACK = 'SELECT current_user, qlog.queue_ack($1::bigint, $2::uuid[], strict => true)';
const HAS_WRITTEN = 'pg_current_xact_id_if_assigned() IS NOT NULL';
const ENDED = new Error('the job has ended, and its db takes no more queries');

/** @type {(connection: Connection) => Session} Each connection of a pool has one. */
const sessionOf = (connection) => /** @type {Session} */ (connection.session);

/**
 * Returns the error for a handler that has gone on after a statement failed.
 * @param {Error | undefined} cause
 */
function abortedBy(cause) {
  return new Error(
    `the handler caught an SQL error, which aborted its transaction: ${cause?.message}`,
    { cause },
  );
}

/**
 * It has no connection until the handler's first query, and returns it after commit() or
 * rollBack(). It takes queries until it has a refusal: the end of the handler, or an error that
 * rules out the commit.
 */
class Transaction {
  /** @type {Connection | undefined} */
  connection;
  /** @type {Error | undefined} Why it takes no more queries. */
  refusal;
  /** Its failure was not the job's fault. */
  blameless = false;
  queries = new PendingQueries();
  /** @type {SessionChanges | undefined} Exists behind a pooler, once a setting is touched. */
  #changes;
  /** Behind a pooler, the handler has sent a query that does more than set settings. */
  #hasRunOtherSql = false;
  #waitedMs = 0;
  /** @type {number | undefined} */
  #waitingSince;

  /**
   * @param {Services} services
   * @param {Lease} lease
   */
  constructor(services, lease) {
    this.services = services;
    this.lease = lease;
  }

  /** How long it has waited for a connection, by the clock of time limits. */
  get waitedMs() {
    if (this.#waitingSince === undefined) return this.#waitedMs;
    return this.services.clock.read() - this.#waitingSince;
  }

  /**
   * Refuses all further queries, unless it already does. Returns the reason that counts.
   * @param {Error} error
   */
  refuse(error) {
    this.refusal ??= error;
    return this.refusal;
  }

  /** Refuses further queries, because the handler has ended. */
  seal() {
    this.refuse(ENDED);
  }

  /** Borrows the connection. */
  async connect() {
    const { clock, pool } = this.services;
    this.#waitingSince = clock.read();
    const connection = await pool.acquire().catch((error) => {
      this.blameless = true;
      throw this.refuse(error);
    });
    this.#waitedMs = clock.read() - this.#waitingSince;
    this.#waitingSince = undefined;

    // The handler may have been abandoned during the wait.
    if (this.refusal) {
      pool.release(connection);
      throw this.refusal;
    }
    connection.trace.reset();
    this.connection = connection;
    return connection;
  }

  /**
   * Behind a pooler, this precedes each query of the handler. It notes the settings that the query
   * will change, and reads the values that they must get back.
   * @param {Connection} connection
   * @param {string} sql
   * @param {unknown[]} values
   */
  async saveSettings(connection, sql, values) {
    const touches = touchesOf(sql, values);
    const hadRunOtherSql = this.#hasRunOtherSql;
    this.#hasRunOtherSql ||= !onlySets(sql);
    if (touches.length > 0) this.#changes ??= new SessionChanges();
    const changes = this.#changes;
    if (!changes) return;
    const names = changes.note(touches, hadRunOtherSql);

    // After the handler's own COMMIT, other clients would get the session with its changes.
    const wouldLeak = (names.length > 0 || changes.needsUndo) && statementsFromEnd(sql) > 0;
    if (wouldLeak) throw this.refuse(strayEnd());
    if (names.length === 0) return;
    const oldValues = await connection.trace.ignoringRollbacks(() =>
      connection.readSettings(names),
    );
    // If the old values cannot be read, the session will be discarded after the COMMIT.
    if (oldValues) names.forEach((name, index) => changes.oldValues.set(name, oldValues[index]));
    else changes.hasUnknown = true;
    if (this.refusal) throw this.refusal; // The handler may have been abandoned meanwhile.
  }

  /** Throws unless the handler's work is whole. */
  async verify() {
    const { connection } = this;
    // After an error, the server has yet to say what has become of the transaction.
    if (connection?.busy) await connection.settle();
    if (this.refusal) throw this.refusal;
    if (!connection) return;
    if (connection.busy) throw new Error('the handler left a cursor, a stream or a query open');
    if (connection.trace.status === 'E') throw abortedBy(connection.trace.sqlError);
    this.verifyNotEnded(connection);
  }

  /**
   * Throws if the handler has ended the transaction.
   * @param {Connection} connection
   */
  verifyNotEnded({ guard, trace }) {
    const { committed, rolledBack, sqlError: cause } = trace;

    // Without the guard, the COMMIT may have kept changes, which a retry would repeat.
    if (committed && guard) throw strayEnd();
    if (rolledBack) {
      const detail = cause ? `: ${cause.message}` : '';
      throw new Error(`the handler rolled its transaction back${detail}`, { cause });
    }
  }

  /**
   * Commits. Returns true if that has acknowledged the messages, and false if the ack must follow.
   * @param {Connection} connection
   * @param {string[]} ids
   * @returns {Promise<boolean>}
   */
  commit(connection, ids) {
    // Only a server without the guard lets a COMMIT inside a longer text through.
    if (connection.trace.committed) {
      this.services.log(
        `message ${ids[0]} has committed before its ack:`,
        new Error('a COMMIT must be a query of its own, or the work can happen twice'),
      );
    }
    // A changed role or setting needs the longer way, which undoes it after the COMMIT.
    const hasChanged = connection.trace.changed || this.#changes || this.lease.policy.hidesChanges;

    // The router commits an ack at once, and the work would be lost if the COMMIT then failed.
    if (this.services.servers.extension.isRouter) {
      const committed = hasChanged ? this.#commitAndUndo(connection, []) : connection.own('COMMIT');
      return committed.then(() => false);
    }

    // The strict ack would miss a message that the handler has acknowledged itself.
    if (connection.trace.mayHaveAcked && !hasOutcomes(this.lease, ids)) {
      return this.#commitDespiteOwnAck(connection, ids);
    }
    return hasChanged
      ? this.#commitChangedSession(connection, ids)
      : this.#commitUnchangedSession(connection, ids);
  }

  /**
   * Tries the strict ack below a savepoint, so that the transaction outlives its failure.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async #commitDespiteOwnAck(connection, ids) {
    await connection.own('SAVEPOINT qlog_ack');
    try {
      return await this.#commitChangedSession(connection, ids);
    } catch (error) {
      await connection.settle();
      const ackHasFailed = connection.trace.status === 'E'; // After a failed COMMIT it is idle.
      if (!ackHasFailed || sqlstate(error) !== SQLSTATE.leaseLost) throw error;
    }
    await connection.own('ROLLBACK TO qlog_ack');
    return this.#commitRemainingAcks(connection, ids);
  }

  /**
   * Acknowledges those messages that the handler has not, and commits. A message that is missing
   * must still be in the lease for other connections. Only then has this transaction its ack.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async #commitRemainingAcks(connection, ids) {
    const { servers } = this.services;
    const ack = (/** @type {boolean} */ strict) =>
      servers.extension.qualify(ackCall(this.lease, ids, { strict }));
    await connection.own(inSessionRole(sessionOf(connection), `SELECT ${ack(false)}`));
    const other = await servers.connect();
    await other
      .own(`BEGIN; SELECT ${ack(true)} FROM ${BRIEFLY}; ROLLBACK`)
      .finally(() => other.close());
    await this.#commitAndUndo(connection, []);
    return true;
  }

  /**
   * The handler may have changed the role or a setting, or made the transaction read-only.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async #commitChangedSession(connection, ids) {
    // If a read-only transaction has written, its changes must not commit without the ack.
    const ack = ackUnlessReadOnly(this.#strictAck(ids), HAS_WRITTEN);
    const statements = inSessionRole(sessionOf(connection), ack);
    const [, ackResult] = await this.#commitAndUndo(connection, [statements]);
    return ackResult.rows[0].acked !== null;
  }

  /**
   * Runs statements, commits, and undoes what the handler has done to the session. All that is one
   * message, because after it a pooler passes the session on. Returns the results.
   * @param {Connection} connection
   * @param {string[]} before
   */
  async #commitAndUndo(connection, before) {
    if (connection.isDirect) {
      // The reset turns the guard off too.
      const guardAgain = connection.guard ? [GUARD_ON] : [];
      return connection.own([...before, 'COMMIT', RESET_SESSION, ...guardAgain].join('; '));
    }
    const keepRole = `SELECT ${roleAfterCommit(sessionOf(connection))}`;
    const undo = this.#changes?.undo() ?? [];
    const results = await connection.own([...before, keepRole, 'COMMIT', ...undo].join('; '));
    // The changes could not be put back. Closing makes the pooler discard that session.
    if (this.#changes?.hasUnknown) connection.close();
    return results;
  }

  /**
   * The quick way. But a function may have changed the session unseen. If that shows, the later
   * jobs of this queue take the other way.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async #commitUnchangedSession(connection, ids) {
    const { policy } = this.lease;
    try {
      const user = await this.#ackAndCommit(connection, ids);
      // A function has changed the role, which this connection must not bring to the next job.
      if (user !== connection.session?.user) {
        policy.hidesChanges = true;
        connection.close();
      }
      return true;
    } catch (error) {
      // A changed role, READ ONLY or DEALLOCATE ALL has made the quick ack fail. The job runs again
      // the other way, and loses no attempt.
      if (ACK_REFUSED.includes(sqlstate(error))) {
        policy.hidesChanges = true;
        this.blameless = true;
      }
      throw error;
    }
  }

  /**
   * Acknowledges and commits in one round trip. Returns the current_user of the ack.
   * @param {Connection} connection
   * @param {string[]} ids
   * @returns {Promise<string>}
   */
  async #ackAndCommit(connection, ids) {
    // A prepared statement is faster, but a pooler may not keep it.
    if (connection.isDirect && !hasOutcomes(this.lease, ids)) {
      const sql = this.services.servers.extension.qualify(PREPARED_ACK);
      const [user] = await connection.ackAndCommit(sql, [this.lease.id, `{${ids}}`]);
      return user;
    }
    const columns = [this.#strictAck(ids), 'current_user AS user'];
    if (!connection.isDirect) columns.push(roleAfterCommit(sessionOf(connection)));
    const [ackResult] = await connection.own(`SELECT ${columns.join(', ')}; COMMIT`);
    return ackResult.rows[0].user;
  }

  /** @param {string[]} ids */
  #strictAck(ids) {
    const { servers, settings } = this.services;
    return strictAck(this.lease, ids, servers.extension, settings.group);
  }

  /** Returns the connection to the pool. */
  release() {
    const { connection } = this;
    if (!connection) return;
    this.connection = undefined;
    connection.borrower = undefined;
    this.services.pool.release(connection);
  }

  /**
   * Undoes the work, and returns the connection to the pool.
   * @param {Error} [abandonedFor] Is given if the handler is still running.
   */
  async rollBack(abandonedFor) {
    const { connection } = this;
    this.refusal = abandonedFor ?? this.refusal ?? ENDED;
    if (!connection) return;

    // An open cursor keeps the connection busy, however long we wait.
    if (!abandonedFor && !connection.trace.streamed) await connection.settle();

    // Settings outlive the rollback if the handler has committed them.
    const keepsSettings = connection.trace.committed && connection.trace.changed;
    // The connection is not reused if its handler may still be at work on it, or has changed it.
    if (abandonedFor || connection.busy || keepsSettings) {
      await connection.cancelAndDestroy(this.refusal);
    } else if (connection.trace.status !== 'I') {
      await connection.own('ROLLBACK').catch(() => connection.close());
    }
    // A connection that the server has left unanswered is not the job's fault.
    if (connection.silenced) this.blameless = true;
    this.release();
  }
}

module.exports = { ENDED, Transaction, abortedBy, sessionOf };
