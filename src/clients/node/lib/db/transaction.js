// The transaction of one call of a handler. It can tell whether the handler's work is whole, and
// commits it with the ack. A call with steps has several, and each step's commits with its record.
//
// The guard is the setting qlog.require_ack, with which the server refuses to commit changes
// without an ack. A connection is direct if no pooler is in between. The trace of a connection
// follows the server's replies; its status is I for idle, T in a transaction, and E in a failed
// one. A router passes queue calls on to other servers.
'use strict';

const { SQLSTATE, sqlstate } = require('../rules/errors');
const {
  BRIEFLY,
  ackCall,
  ackUnlessReadOnly,
  hasOutcomes,
  preparedAck,
  strictAck,
} = require('./acks');
const { PendingQueries } = require('./pending_queries');
const { Savepoints } = require('./savepoints');
const {
  GUARD_ON,
  RESET_SESSION,
  SessionChanges,
  inSessionRole,
  roleAfterCommit,
} = require('./session');
const { literal, statementsFromEnd, strayEnd } = require('./sql_text');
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
const PREPARED_STEP = 'SELECT current_user, qlog_jobs.job_step($1, $2, $3, $4)';
const IS_WRITABLE = "current_setting('transaction_read_only') = 'off'";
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
  isAtomic = true;
  queries = new PendingQueries();
  savepoints = new Savepoints();
  /** @type {string | undefined} The call of a function that must follow the ack, and commit too. */
  afterAck;
  /** @type {((reason: Error) => void) | undefined} Is called if its connection ends. */
  onLost;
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
    /** A call replaces it by one whose records name the job. */
    this.log = services.log;
  }

  /** How long it has waited for a connection, by the clock of time limits. */
  get waitedMs() {
    if (this.#waitingSince === undefined) return this.#waitedMs;
    return this.#waitedMs + this.services.clock.read() - this.#waitingSince;
  }

  /** The next query must bring a BEGIN. */
  get mustBegin() {
    return this.isAtomic && this.connection?.trace.status === 'I';
  }

  /** The handler has begun a transaction or a savepoint, and has not ended it. */
  get isInOwnTransaction() {
    if (this.savepoints.open > 0 || this.savepoints.bare > 0) return true;
    return !this.isAtomic && this.connection?.trace.status === 'T';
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

  /**
   * Borrows a connection from the pool, and measures the wait, which does not count against the
   * job's time limit. If the pool fails, the job is blameless: it loses no attempt.
   */
  async connect() {
    const { clock, pool } = this.services;
    this.#waitingSince = clock.read();
    const connection = await pool.acquire().catch((error) => {
      this.blameless = true;
      throw this.refuse(error);
    });
    this.#waitedMs += clock.read() - this.#waitingSince;
    this.#waitingSince = undefined;

    // If the call was abandoned during the wait, `refusal` holds the reason, and no query may run.
    if (this.refusal) {
      pool.release(connection);
      throw this.refusal;
    }
    connection.trace.reset();
    connection.onLost = (reason) => {
      this.refuse(reason);
      this.onLost?.(reason);
    };
    this.connection = connection;
    return connection;
  }

  /**
   * Runs statements of the runner that commit by themselves, on a connection that it borrows only
   * for them. Returns the rows of the last.
   * @param {string} sql
   * @returns {Promise<any[]>}
   */
  async ask(sql) {
    const connection = await this.connect();
    const results = await connection.own(sql);
    this.release();
    return [results].flat().at(-1).rows;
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
    // SQL other than SET may call a function that changes a setting unseen. Only earlier queries
    // matter here, because the old values are read before this query runs.
    const hadRunOtherSql = this.#hasRunOtherSql;
    this.#hasRunOtherSql ||= !onlySets(sql);
    if (touches.length > 0) this.#changes ??= new SessionChanges();
    const changes = this.#changes;
    if (!changes) return;
    const names = changes.note(touches, hadRunOtherSql);

    // If this text also ends the transaction, the pooler would pass the session to other clients
    // before the changed settings are put back. So the query is refused, and the job fails.
    const wouldLeak = (names.length > 0 || changes.needsUndo) && statementsFromEnd(sql) > 0;
    if (wouldLeak) throw this.refuse(strayEnd());
    if (names.length === 0) return;
    // readSettings() sends a ROLLBACK TO, which must not be taken for a rollback by the handler.
    const oldValues = await connection.trace.ignoringRollbacks(() =>
      connection.readSettings(names),
    );
    // If the old values cannot be read, the session will be discarded after the COMMIT.
    if (oldValues) names.forEach((name, index) => changes.oldValues.set(name, oldValues[index]));
    else changes.hasUnknown = true;
    if (this.refusal) throw this.refusal; // The handler may have been abandoned meanwhile.
  }

  /**
   * After the handler has returned, throws unless its transaction can commit: no query was refused,
   * none is still open, and the transaction has neither failed (status E) nor ended.
   */
  async verify() {
    const { connection } = this;
    // pg rejects a failed query before the server reports the transaction's status. Wait for that.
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

    // With the guard (qlog.require_ack) on, the handler's own COMMIT cannot have saved changes, so
    // the job can fail and be retried. Without the guard, a retry could repeat committed changes,
    // so the job goes on, and commit() logs the mistake.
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
      this.log(
        `message ${ids[0]} has committed before its ack:`,
        new Error('a COMMIT must be a query of its own, or the work can happen twice'),
      );
    }
    const hasChanged = this.#hasChanged(connection);

    // A router commits an ack at once on another server, and the work would be lost if this COMMIT
    // then failed. So the work commits first, and the caller sends the ack afterwards.
    if (this.services.servers.extension.isRouter) {
      const committed = hasChanged ? this.#commitAndUndo(connection, []) : connection.own('COMMIT');
      return committed.then(() => false);
    }

    // The usual ack is strict: it fails if a message has left the lease. That is also the case if
    // the handler has called queue_ack itself, which must not fail the job.
    if (connection.trace.mayHaveAcked && !hasOutcomes(this.lease, ids)) {
      return this.#commitDespiteOwnAck(connection, ids);
    }
    return hasChanged
      ? this.#commitChangedSession(connection, ids)
      : this.#commitUnchangedSession(connection, () => this.#ackAndCommit(connection, ids));
  }

  /**
   * Commits the rows of a step with its record, in one round trip.
   * @param {Connection} connection
   * @param {(string | null)[]} values The arguments of job_step.
   */
  async commitStep(connection, values) {
    const { qualify } = this.services.servers.extension;
    const step = () => `${qualify('qlog_jobs.job_step')}(${values.map(literal).join(', ')})`;
    if (this.#hasChanged(connection)) {
      const statements = inSessionRole(sessionOf(connection), `SELECT ${step()}`);
      await this.#commitAndUndo(connection, [statements]);
      return;
    }
    await this.#commitUnchangedSession(connection, async () => {
      // A prepared statement is faster, but a pooler may not keep it.
      if (!connection.isDirect) return this.#selectAndCommit(connection, step(), []);
      const makeSql = () => qualify(PREPARED_STEP);
      const [user] = await connection.runAndCommit('qlog_pg_step', makeSql, values);
      return user;
    });
  }

  /**
   * Commits without an ack, which the guard allows only if the handler has changed no data.
   * @param {Connection} connection
   */
  async commitReads(connection) {
    if (this.#hasChanged(connection)) await this.#commitAndUndo(connection, []);
    else await this.#commitUnchangedSession(connection, () => this.#selectAndCommit(connection));
  }

  /**
   * The session's role or settings must be restored after the COMMIT if the server's replies
   * (trace.changed) or the handler's SQL (#changes) show a change, or if an earlier job of this
   * queue has made a change that neither showed (hidesChanges).
   * @param {Connection} connection
   */
  #hasChanged(connection) {
    return Boolean(connection.trace.changed || this.#changes || this.lease.policy.hidesChanges);
  }

  /**
   * Sends statements in one message, after a BEGIN if there was none. Returns their results.
   * @param {Connection} connection
   * @param {string[]} statements
   */
  async #sendInTransaction(connection, statements) {
    if (!this.mustBegin) return connection.own(statements.join('; '));
    const results = await connection.own(['BEGIN', ...statements].join('; '));
    return results.slice(1);
  }

  /**
   * Commits for a handler that may have called queue_ack itself. The strict ack then fails with
   * leaseLost, so it runs after a savepoint, from which the transaction can go on.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async #commitDespiteOwnAck(connection, ids) {
    await connection.own('SAVEPOINT qlog_ack');
    try {
      return await this.#commitChangedSession(connection, ids);
    } catch (error) {
      await connection.settle();
      // A failed ack leaves a failed transaction (status E), while a failed COMMIT leaves none.
      const ackHasFailed = connection.trace.status === 'E';
      if (!ackHasFailed || sqlstate(error) !== SQLSTATE.leaseLost) throw error;
    }
    await connection.own('ROLLBACK TO qlog_ack');
    return this.#commitRemainingAcks(connection, ids);
  }

  /**
   * Acknowledges the messages that the handler has not acknowledged itself, and commits. Throws
   * without a commit if a message has left the lease for any other reason.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async #commitRemainingAcks(connection, ids) {
    const { servers } = this.services;
    const ack = (/** @type {boolean} */ strict) =>
      servers.extension.qualify(ackCall(this.lease, ids, { strict }));
    await connection.own(inSessionRole(sessionOf(connection), `SELECT ${ack(false)}`));
    // A second connection does not see this transaction's uncommitted acks. So its strict ack,
    // which is rolled back, fails if the lease has really lost a message. BRIEFLY limits its wait
    // for locks.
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
    const afterAck = this.afterAck ? `; SELECT ${this.afterAck} WHERE ${IS_WRITABLE}` : '';
    const statements = inSessionRole(sessionOf(connection), ack + afterAck);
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
      // RESET_SESSION also turns off the guard (qlog.require_ack), which the next job needs.
      const guardAgain = connection.guard ? [GUARD_ON] : [];
      return this.#sendInTransaction(connection, [
        ...before,
        'COMMIT',
        RESET_SESSION,
        ...guardAgain,
      ]);
    }
    // Behind a pooler, a RESET would also remove what the pooler has set. So only the role and the
    // settings that the handler has changed get their old values back.
    const keepRole = `SELECT ${roleAfterCommit(sessionOf(connection))}`;
    const undo = this.#changes?.undo() ?? [];
    const results = await this.#sendInTransaction(connection, [
      ...before,
      keepRole,
      'COMMIT',
      ...undo,
    ]);
    // The name or the old value of a changed setting is unknown, so undo() has sent a BEGIN
    // instead. A pooler discards a session whose client closes within a transaction.
    if (this.#changes?.hasUnknown) connection.close();
    return results;
  }

  /**
   * Commits without restoring the session, as no change of it was seen. An SQL function may still
   * have made a change. If that shows, policy.hidesChanges sends all later jobs of this queue
   * through #commitAndUndo().
   * @param {Connection} connection
   * @param {() => Promise<string>} commit Returns the current_user before the COMMIT.
   */
  async #commitUnchangedSession(connection, commit) {
    const { policy } = this.lease;
    try {
      const user = await commit();
      // A function has changed the role, which this connection must not bring to the next job.
      if (user !== connection.session?.user) {
        policy.hidesChanges = true;
        connection.close();
      }
      return true;
    } catch (error) {
      // A changed role, READ ONLY or DEALLOCATE ALL has made the ack fail. The job loses no attempt
      // (blameless), and its next run commits through #commitChangedSession().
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
    const { servers, settings } = this.services;
    const ack =
      connection.isDirect && !this.afterAck && preparedAck(this.lease, ids, settings.group);
    if (ack) {
      const makeSql = () => servers.extension.qualify(ack.sql);
      const [user] = await connection.runAndCommit(ack.name, makeSql, ack.values);
      return user;
    }
    const afterAck = this.afterAck ? [`SELECT ${this.afterAck}`] : [];
    return this.#selectAndCommit(connection, this.#strictAck(ids), afterAck);
  }

  /**
   * Evaluates an expression and commits, in one round trip. Returns the current_user.
   * @param {Connection} connection
   * @param {string} expression
   * @param {string[]} further Statements between the two.
   * @returns {Promise<string>}
   */
  async #selectAndCommit(connection, expression = 'NULL', further = []) {
    const columns = [expression, 'current_user AS user'];
    // A pooler passes the session to other clients after the COMMIT, so this expression restores
    // the role in case an SQL function has changed it.
    if (!connection.isDirect) columns.push(roleAfterCommit(sessionOf(connection)));
    const select = `SELECT ${columns.join(', ')}`;
    const [selected] = await this.#sendInTransaction(connection, [select, ...further, 'COMMIT']);
    return selected.rows[0].user;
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
    connection.onLost = undefined;
    this.returnToPool(connection);
  }

  /** @param {Connection} connection */
  returnToPool(connection) {
    this.services.pool.release(connection);
  }

  /**
   * Undoes the work, and returns the connection to the pool.
   * @param {Error} [abandonedFor] Is given if the handler is still running.
   */
  async rollBack(abandonedFor) {
    const { connection } = this;
    // From now on, each query of the handler fails with the error in `refusal`. An abandoned
    // handler is told why it was abandoned. Otherwise an earlier error stays, because it says more
    // than ENDED, which only says that the job is over.
    this.refusal = abandonedFor ?? this.refusal ?? ENDED;
    if (!connection) return;

    // Wait for the server to report the state of the transaction. That is pointless if an abandoned
    // handler's statement may still run, or if the handler has opened a cursor or a stream
    // (trace.streamed), which can keep the connection busy for ever.
    if (!abandonedFor && !connection.trace.streamed) await connection.settle();

    // If the handler has changed a setting (trace.changed) and sent a COMMIT of its own, no
    // ROLLBACK undoes the setting, and the next job would inherit it.
    const keepsSettings = this.isAtomic && connection.trace.committed && connection.trace.changed;
    // The connection is not reused if its handler may still be at work on it, or has changed it.
    if (abandonedFor || connection.busy || keepsSettings) {
      connection.onLost = undefined;
      await connection.cancelAndDestroy(this.refusal);
    } else if (connection.trace.status !== 'I') {
      await connection.own('ROLLBACK').catch(() => connection.close());
    }
    // If the connection was cut because the server did not answer, the job loses no attempt.
    if (connection.silenced) this.blameless = true;
    this.release();
  }
}

module.exports = { ENDED, Transaction, abortedBy, sessionOf };
