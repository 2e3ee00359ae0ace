// The transaction of one call of a handler. It can tell whether the handler's work is whole, and commits it with the ack.
'use strict';

const { setImmediate: nextTurn } = require('node:timers/promises');
const { stateOf } = require('../rules/errors');
const { recordingAck } = require('../run/recording');
const { strayEnd } = require('./sql_text');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {import('../run/run').Services} Services */
/** @typedef {import('../rules/backlog').Lease} Lease */

const ACK_REFUSED = ['42501', '25006', '26000']; // as after SET ROLE, SET TRANSACTION READ ONLY or DEALLOCATE ALL
const PREPARED_ACK = 'SELECT current_user, qlog.queue_ack($1::bigint, $2::uuid[], strict => true)';
const ENDED = new Error('the job has ended, and its db takes no more queries');

/**
 * The ids come from the server. As literals, they let several statements share a round trip.
 * Even a whole lease is named, or a strict ack would not miss a message that was rescheduled.
 * @type {(lease: Lease, ids: string[], strict: boolean) => string}
 */
const ackCall = (lease, ids, strict) =>
  `qlog.queue_ack(${lease.id}, '{${ids}}', strict => ${strict})`;

/**
 * The handler's SET ROLE is suspended for the ack, and holds again for deferred triggers. acked is null if the condition is false.
 * @type {(ack: string, condition: string) => string}
 */
const guardedAck = (ack, condition) => `
  SELECT set_config('qlog_pg.role', current_setting('role'), true), set_config('role', NULL, true);
  SELECT CASE WHEN current_setting('transaction_read_only') = 'off' OR ${condition} THEN ${ack} END AS acked;
  SELECT set_config('role', current_setting('qlog_pg.role'), true)`;

/**
 * The result of a query. It knows whether anybody has asked for it, because `await` calls then() of a subclass.
 * @extends {Promise<unknown>}
 */
class Outcome extends Promise {
  awaited = false;

  /** @type {Promise<unknown>['then']} */
  then(onResult, onError) {
    this.awaited = true;
    return super.then(onResult, onError);
  }

  static get [Symbol.species]() {
    return Promise;
  }
}

class Transaction {
  /** @type {Connection | undefined} */
  connection;
  /** @type {Error | undefined} Why the transaction takes no more queries, and cannot commit. */
  refusal;
  /** The failure was not the job's fault. */
  blameless = false;
  #pending = 0;
  #onIdle = () => {};
  /** @type {{ outcome: Outcome, error: unknown }[]} */
  #failures = [];
  #waitedMs = 0;
  #waitsSince = 0;

  /**
   * @param {Services} services
   * @param {Lease} lease
   */
  constructor(services, lease) {
    this.services = services;
    this.lease = lease;
  }

  /** The time spent waiting for a connection. */
  get waitedMs() {
    return this.#waitsSince > 0 ? this.services.clock.read() - this.#waitsSince : this.#waitedMs;
  }

  /** Borrows the connection. */
  async connect() {
    this.#waitsSince = this.services.clock.read();
    const connection = await this.services.pool.acquire().catch((error) => {
      this.blameless = true;
      throw (this.refusal ??= error);
    });
    this.#waitedMs = this.waitedMs;
    this.#waitsSince = 0;
    if (this.refusal) {
      this.services.pool.release(connection);
      throw this.refusal;
    }
    connection.watch();
    return (this.connection = connection);
  }

  /**
   * Notes a query that is under way, and returns what the handler gets for it.
   * @param {Promise<unknown>} result
   */
  track(result) {
    const outcome = new Outcome((resolve, reject) => result.then(resolve, reject));
    const end = () => {
      if (--this.#pending === 0) this.#onIdle();
    };
    this.#pending++;
    outcome.then(end, (error) => {
      this.#failures.push({ outcome, error });
      end();
    });
    outcome.awaited = false;
    return outcome;
  }

  /** Follows the handler. Waits for the queries under way and for those that follow from them, and returns a failure that nobody has seen. */
  async drain() {
    const early = this.#failures.length;
    do {
      if (this.#pending > 0)
        await new Promise((resolve) => {
          this.#onIdle = () => resolve(undefined);
        });
      await nextTurn();
    } while (this.#pending > 0);
    return this.#failures.find(({ outcome }, index) => index >= early || !outcome.awaited);
  }

  /** Throws unless the work is whole. */
  async verify() {
    const { connection } = this;
    if (connection?.busy) await connection.settle();
    if (this.refusal) throw this.refusal;
    if (!connection) return;
    const cause = connection.sqlError;
    if (connection.busy) throw new Error('the handler left a cursor, a stream or a query open');
    if (connection.status === 'E')
      throw new Error(
        `the handler caught an SQL error, which aborted its transaction: ${cause?.message}`,
        { cause },
      );
    this.verifyEnd(connection);
  }

  /** @param {Connection} connection */
  verifyEnd({ rolledBack, committed, guard, sqlError: cause }) {
    // Without the guard, the COMMIT may have kept changes, which a retry would repeat.
    if (committed && guard) throw strayEnd();
    if (rolledBack)
      throw new Error(
        `the handler rolled its transaction back${cause ? `: ${cause.message}` : ''}`,
        { cause },
      );
  }

  /**
   * Commits. Returns false if the ack must follow, as after a read-only transaction.
   * @param {Connection} connection
   * @param {string[]} ids
   */
  async commit(connection, ids) {
    const { lease } = this;
    const { qualify, isRouter } = this.services.servers.extension;
    const guarded = connection.changed || lease.queue.guardsAcks;
    if (connection.committed) {
      this.services.settings.log(
        `message ${ids[0]} has committed before its ack:`,
        new Error('a COMMIT must be a query of its own, or the work can happen twice'),
      );
    }

    // The same message resets the session, because a pooler passes it on after the COMMIT.
    const commit = guarded
      ? `COMMIT; RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL; SELECT ${connection.session?.restore}`
      : 'COMMIT';

    // The router commits an ack at once, and the work would be lost if the COMMIT then failed.
    if (isRouter) return connection.own(commit).then(() => false);

    const records = ids.some((id) => lease.records.has(id));
    const ack = () =>
      records ? recordingAck(this.services, lease, ids) : qualify(ackCall(lease, ids, true));
    if (guarded)
      return (
        (
          await connection.own(
            `${guardedAck(ack(), 'pg_current_xact_id_if_assigned() IS NOT NULL')}; ${commit}`,
          )
        )[1].rows[0].acked !== null
      );
    try {
      // A function may have changed the role unseen. Then the later jobs of this queue take the longer way.
      const role =
        connection.session?.pid && !records
          ? (await connection.commitAfter(qualify(PREPARED_ACK), [lease.id, `{${ids}}`]))[0]
          : (await connection.own(`SELECT ${ack()}, current_user AS role; ${commit}`))[0].rows[0]
              .role;
      if (role !== connection.session?.role) {
        lease.queue.guardsAcks = true;
        connection.close();
      }
      return true;
    } catch (error) {
      if (ACK_REFUSED.includes(stateOf(error))) lease.queue.guardsAcks = this.blameless = true;
      throw error;
    }
  }

  /** Refuses further queries. */
  seal() {
    this.refusal ??= ENDED;
  }

  /** Returns the connection after a commit. */
  release() {
    const { connection } = this;
    if (!connection) return;
    connection.borrower = this.connection = undefined;
    this.services.pool.release(connection);
  }

  /**
   * Undoes the work, and returns the connection.
   * @param {Error} [interruption] Why the handler is abandoned while it runs.
   */
  async rollBack(interruption) {
    const { connection } = this;
    this.refusal = interruption ?? this.refusal ?? ENDED;
    if (!connection) return;
    if (!interruption && !connection.streamed) await connection.settle();

    // Settings outlive the rollback if the handler has committed them.
    if (interruption || connection.busy || (connection.committed && connection.changed))
      await connection.cancelAndDestroy(this.refusal);
    else if (connection.status !== 'I')
      await connection.own('ROLLBACK').catch(() => connection.close());
    this.blameless ||= connection.silenced;
    this.release();
  }
}

module.exports = { ENDED, Transaction, ackCall, guardedAck };
