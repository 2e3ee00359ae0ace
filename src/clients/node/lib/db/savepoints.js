// Turning the transactions that a handler begins into a savepoint, so that their changes still
// commit with the ack. With `atomic: false` they stay transactions, which overlap in the same way.
'use strict';

const { withoutComments } = require('./sql_text');

const BEGIN = /^\s*(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b([a-z\s,]*);?\s*$/i;
const COMMIT = /^\s*(?:commit|end)(?:\s+(?:work|transaction))?\s*;?\s*$/i;
const ROLLBACK = /^\s*(?:rollback|abort)(?:\s+(?:work|transaction))?\s*;?\s*$/i;
const TO_SAVEPOINT = /^\s*rollback\s/i;
const SAVEPOINT = /^\s*savepoint\s/i;
const RELEASE = /^\s*release\s/i;
const CONTROL = /^\s*(?:begin|start|commit|end|rollback|abort)\b/i;
const WORTH_A_LOOK = /^\s*(?:begin|start|commit|end|rollback|abort|savepoint|release|\/\*|--)/i;

const NOT_ALONE =
  'in a job, BEGIN, COMMIT and ROLLBACK must be queries of their own, without AND CHAIN';
const OVERLAPS =
  'a transaction of the handler was rolled back ' +
  'while other queries of the job were using the connection';

/**
 * The first BEGIN makes the savepoint, and the client that has sent it is its owner. Transactions
 * that overlap with it share that savepoint, and the last COMMIT releases it. Once it covers work
 * that is not the owner's, nobody may roll it back.
 */
class Savepoints {
  /** The number of the handler's transactions that have not ended. */
  open = 0;
  /** The number of savepoints that it has made outside those, and has not left. */
  bare = 0;
  coversOthers = false;
  /** @type {object | undefined} */
  #owner;
  #transaction;

  /** @param {{ isAtomic: boolean, refuse(error: Error): Error }} transaction The job's. */
  constructor(transaction) {
    this.#transaction = transaction;
  }

  /**
   * Sees each query of a job. Returns what to send in the place of one that begins or ends a
   * transaction, and undefined for any other. A text that would break the transaction fails the
   * job, even if the handler catches the error.
   * @param {object} client Who sends the query.
   * @param {unknown} text
   */
  translate(client, text) {
    // The owner is the client whose BEGIN made the savepoint. All clients of job.db share one
    // connection, so a rollback to the savepoint would now undo another client's query too.
    if (client !== this.#owner) this.coversOthers = true;
    // Most queries begin neither with a word like BEGIN or COMMIT, nor with an SQL comment that
    // could hide such a word.
    if (typeof text !== 'string' || !WORTH_A_LOOK.test(text)) return undefined;

    const sql = withoutComments(text);
    const begin = BEGIN.exec(sql);
    if (begin) return this.#begin(client, begin[1].trim());
    if (COMMIT.test(sql)) return this.#commit();
    if (ROLLBACK.test(sql)) return this.#rollBack();
    if (this.#transaction.isAtomic && this.open === 0) this.#countBare(sql);
    // A ROLLBACK TO is sent as it is. Any other text that begins with a CONTROL word, such as
    // COMMIT AND CHAIN, cannot be translated, and could end the job's transaction.
    if (TO_SAVEPOINT.test(sql)) {
      this.#refuseToUndoOthers();
    } else if (this.#transaction.isAtomic && CONTROL.test(sql)) {
      throw this.#transaction.refuse(new Error(NOT_ALONE));
    }
    return undefined;
  }

  /** @param {string} sql It may make or leave a savepoint. */
  #countBare(sql) {
    if (SAVEPOINT.test(sql)) this.bare++;
    else if (this.bare > 0 && (RELEASE.test(sql) || TO_SAVEPOINT.test(sql))) this.bare--;
  }

  /**
   * Returns the SQL that replaces a handler's BEGIN: a savepoint within the job's transaction.
   * @param {object} client
   * @param {string} modes What follows the BEGIN, such as an isolation level.
   */
  #begin(client, modes) {
    this.open++;
    // An earlier BEGIN is still open, so this transaction shares its savepoint. Only its modes are
    // left to send, and without modes the query is empty.
    if (this.open > 1) {
      this.coversOthers = true;
      return modes === '' ? '' : `SET TRANSACTION ${modes}`;
    }
    this.#owner = client;
    this.coversOthers = false;
    if (!this.#transaction.isAtomic) return `BEGIN ${modes}`;

    // PostgreSQL refuses to set the isolation level after a savepoint, so the level goes first.
    // READ ONLY goes last, so that it ends with the savepoint, and the ack can still write.
    const statements = ['SAVEPOINT qlog_handler'];
    const level = modes.replace(/read\s+(only|write)|,/gi, ' ').trim();
    if (level) statements.unshift(`SET TRANSACTION ${level}`);
    if (/read\s+only/i.test(modes)) statements.push('SET TRANSACTION READ ONLY');
    return statements.join('; ');
  }

  /** Any COMMIT but the last becomes an empty query. */
  #commit() {
    if (this.open === 0) return this.#transaction.isAtomic ? '' : 'COMMIT';
    this.open--;
    if (this.open > 0) return '';
    if (this.#transaction.isAtomic) return 'RELEASE qlog_handler';
    // In a failed transaction, a COMMIT would silently roll back the work of the others.
    return this.coversOthers ? 'SELECT; COMMIT' : 'COMMIT';
  }

  /** Without a BEGIN before it, a ROLLBACK ends the job's transaction, and the job fails. */
  #rollBack() {
    this.#refuseToUndoOthers();
    if (this.open === 0) return 'ROLLBACK';
    this.open = 0;
    return this.#transaction.isAtomic
      ? 'ROLLBACK TO qlog_handler; RELEASE qlog_handler'
      : 'ROLLBACK';
  }

  /**
   * Throws if a rollback now would also undo queries of other clients of job.db, which believe that
   * their work has succeeded.
   */
  #refuseToUndoOthers() {
    if (this.open > 0 && this.coversOthers) throw this.#transaction.refuse(new Error(OVERLAPS));
  }
}

module.exports = { Savepoints };
