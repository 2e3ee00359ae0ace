// The transaction of the class Worker. It lends the connection itself to the handler, which may
// then even end the transaction.
// An atomic handler runs in the transaction of the ack, and any other before it.
'use strict';

const { isDeepStrictEqual } = require('node:util');
const { builtins } = require('pg').types;
const { ackCall, ackUnlessReadOnly } = require('../db/acks');
const { mayRound, parse } = require('../db/json');
const { inSessionRole, textOf } = require('../db/session');
const { Transaction } = require('../db/transaction');

/** @typedef {import('../db/connection').Connection} Connection */

const COLUMN_TYPES = Object.entries({
  payload: builtins.JSON,
  payload_bytes: builtins.BYTEA,
  headers: builtins.JSON,
  pushed_at: builtins.TIMESTAMPTZ,
});

/**
 * Returns the value of a JSON text with its large integers exact, unless the application has set a
 * parser of its own. That shows in another result than JSON.parse gives.
 * @param {string} text
 * @param {unknown} parsed By the client's parser.
 */
function madeExact(text, parsed) {
  const wasRounded = mayRound(text) && isDeepStrictEqual(parsed, JSON.parse(text));
  return wasRounded ? parse(text) : parsed;
}

/**
 * Returns the message that a handler gets. Its columns are parsed as the client would parse them.
 * @param {Connection} client
 * @param {any} row Of the pop, as text.
 * @param {import('../db/json').LargeIntegers} largeIntegers
 */
function toMessage(client, row, largeIntegers) {
  const message = { ...row };
  for (const [name, type] of COLUMN_TYPES) {
    if (row[name] === null) continue;
    const parsed = client.getTypeParser(type)(row[name]);
    const mustBeExact = type === builtins.JSON && largeIntegers === 'bigint';
    message[name] = mustBeExact ? madeExact(row[name], parsed) : parsed;
  }
  return message;
}

class Loan extends Transaction {
  /** @type {{ atomic: boolean, usesSavepoint: boolean }} Those of workerMode(). */
  #mode = Object(this.services).mode;
  #hasSavepoint = false;

  /**
   * Calls the handler with a connection and a message.
   * @param {import('../..').Handler} handler
   * @param {any} row Of the pop, as text.
   */
  async lend(handler, row) {
    const client = await this.connect();
    // A handler that is not atomic may have done all its work before it loses the connection.
    client.onLost = undefined;
    const message = toMessage(client, row, this.services.settings.largeIntegers);
    this.#hasSavepoint = this.#mode.usesSavepoint;
    if (this.#mode.atomic) await this.#begin(client, row.message_id);
    // The call may have been abandoned meanwhile.
    if (this.refusal) throw this.refusal;
    // The trace must show only what the handler does, and not the ROLLBACK of #begin()'s trial ack.
    client.trace.reset();
    // The client reports each query to this.queries, so that the job can wait for all of them.
    client.borrower = this.queries;
    return handler(client, message);
  }

  /**
   * Begins the transaction, or fails if the message is no longer ours. The real ack follows the
   * handler, so that not even a COMMIT in the handler acknowledges unfinished work.
   * @param {Connection} client
   * @param {string} id
   */
  async #begin(client, id) {
    // The release of the savepoint will undo a SET TRANSACTION READ ONLY, and fail if the handler
    // has begun another transaction.
    const begin = this.#hasSavepoint ? 'BEGIN; SAVEPOINT qlog_handler' : 'BEGIN';
    // The trial ack checks that the message is still in our lease, and is rolled back. A router
    // would commit it at once, so there the check is left out.
    const { isRouter } = this.services.servers.extension;
    try {
      await client.own(isRouter ? begin : `${this.#trialAck([id])}; ${begin}`);
    } catch (error) {
      // The handler has not run, so a lost connection costs no attempt.
      this.blameless = client.lost;
      throw error;
    }
  }

  /**
   * Returns statements that fail if a message is no longer ours, and change nothing.
   * @param {string[]} ids
   */
  #trialAck(ids) {
    return `BEGIN; SELECT ${this.#ack(ids, { strict: true })}; ROLLBACK`;
  }

  /**
   * Returns a call of queue_ack.
   * @param {string[]} ids
   * @param {{ strict: boolean }} options
   */
  #ack(ids, options) {
    return this.services.servers.extension.qualify(ackCall(this.lease, ids, options));
  }

  /**
   * A handler that is not atomic may begin and end transactions, but must not leave one open.
   * @param {Connection} client
   */
  verifyNotEnded(client) {
    if (this.#mode.atomic) super.verifyNotEnded(client);
    else if (client.trace.status === 'T') throw new Error('the handler left a transaction open');
  }

  /** @type {Transaction['commit']} */
  commit(client, ids) {
    return this.#mode.atomic ? this.#commitWithAck(client, ids) : this.#ackAlone(client, ids);
  }

  /**
   * Acknowledges after a handler that had no transaction. Returns false if that fails, so that the
   * Answerer repeats it on another connection.
   * @param {Connection} client
   * @param {string[]} ids
   */
  async #ackAlone(client, ids) {
    try {
      await client.own(`SELECT ${this.#ack(ids, { strict: true })}`);
      return true;
    } catch {
      // The connection goes back to the pool, so the server must be ready for the next query.
      await client.settle();
      return false;
    }
  }

  /**
   * Returns false if the ack must follow, because the handler has committed and then begun a
   * read-only transaction.
   * @param {Connection} client
   * @param {string[]} ids
   */
  async #commitWithAck(client, ids) {
    const { servers } = this.services;
    // If the handler has committed, the savepoint has gone with that transaction.
    const release = this.#hasSavepoint && !client.trace.committed ? 'RELEASE qlog_handler;' : '';

    // A strict ack fails if the message has left the lease. The handler may have answered the
    // message itself, so the ack is strict only through a router, where no trial ack is possible.
    const ack = this.#ack(ids, { strict: servers.extension.isRouter });
    const sql = ackUnlessReadOnly(ack, `NOT ${client.trace.committed}`);
    const results = await client.own(release + textOf(inSessionRole(client, [{ sql }])));
    // inSessionRole() puts one statement after the ack. `acked` is the number of acknowledged
    // messages, or null if a read-only transaction has skipped the ack.
    const { acked } = results.at(-2).rows[0];

    // Either the handler has answered the message in this transaction, or the lease is lost. Only
    // in the first case does another connection still find the message in the lease. In the second,
    // its trial ack throws, and nothing commits.
    if (acked === '0') {
      const other = await servers.connect();
      await other.own(this.#trialAck(ids)).finally(() => other.close());
    }
    await client.own('COMMIT');
    return acked !== null;
  }

  /** What these handlers set stays with their connection. */
  cleanUp() {}

  /** @type {Transaction['rollBack']} */
  rollBack(abandonedFor) {
    // pg_export_snapshot() fails after a savepoint. If that was the handler's error, the job loses
    // no attempt (blameless), and this Worker runs all later handlers without the savepoint.
    if (
      this.#hasSavepoint &&
      Object(this.connection?.trace.sqlError).routine === 'ExportSnapshot'
    ) {
      this.#mode.usesSavepoint = false;
      this.blameless = true;
    }
    return super.rollBack(abandonedFor);
  }
}

module.exports = { Loan };
