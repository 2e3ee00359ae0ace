// The SQL of steps, sleeps and waits, whose records the extension qlog_jobs keeps.
// Each of its functions commits only while the job's lease has the message.
'use strict';

const { Reject, SQLSTATE, sqlstate } = require('../rules/errors');
const { FIND, toExtension } = require('./extension');
const { GUARD_OFF } = require('./session');
const { literal, literalToQualify } = require('./sql_text');

/** @typedef {import('./transaction').Transaction} Transaction */

/**
 * What is stored of a step, a sleep or an event.
 * @typedef {object} Entry
 * @property {'done' | 'waiting' | 'timed out'} state
 * @property {string | null} result As JSON.
 */

/** @typedef {Entry & { kind: string, name: string }} NamedEntry */

const STEP = { name: 'qlog_pg_step', sql: 'SELECT qlog_jobs.job_step($1, $2, $3, $4)' };
// A sleep or a wait must see an event that has just committed, whatever the session's default.
const READ_COMMITTED = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED';
const STEPS_MISSING =
  'steps need version 1.4 of the extension qlog_jobs; as a superuser, run: ' +
  'CREATE EXTENSION qlog_jobs, or ALTER EXTENSION qlog_jobs UPDATE';

/**
 * Returns the error for a write that a replay of the handler would repeat.
 * @param {string} label Names the step, sleep or wait that follows the write.
 */
function strayWrite(label) {
  return new Reject(
    `the handler has written outside a step, before ${label}, and a retry would repeat that; ` +
      'move the write into a step, or after the last one',
  );
}

/**
 * Returns the answer to a suspended call, as one of the runner's own statements.
 * @param {import('../rules/lease').Lease} lease
 * @param {string} id
 * @param {string} name Of the sleep or the wait.
 */
function suspendStatement(lease, id, name) {
  const suspend = `qlog_jobs.job_suspend(${lease.id}, '${id}', ${literalToQualify(name)})`;
  return `${READ_COMMITTED}; SELECT ${GUARD_OFF}, ${suspend}`;
}

/** The records of one job. No method keeps a connection, unless it fails. */
class Journal {
  #servers;
  #leaseId;

  /**
   * @param {import('./servers').Servers} servers
   * @param {import('../rules/lease').Lease} lease
   * @param {string} id Of the message.
   */
  constructor(servers, lease, id) {
    this.#servers = servers;
    this.#leaseId = lease.id;
    this.id = id;
  }

  /**
   * Ends what the handler has done outside any step. The guard lets that pass if it has only read.
   * @param {Transaction} transaction
   * @param {string} label Names what comes next.
   */
  async endOutside(transaction, label) {
    if (transaction.connection && transaction.isAtomic) {
      await transaction.commitAfter(transaction.connection, []).catch((error) => {
        throw sqlstate(error) === SQLSTATE.ackMissing ? strayWrite(label) : error;
      });
    }
    transaction.release();
  }

  /**
   * Returns all records, with one query.
   * @param {Transaction} transaction
   * @returns {Promise<NamedEntry[]>}
   */
  async resume(transaction) {
    const servers = this.#servers;
    if (servers.extension.isRouter) throw new Error('steps do not work through a router');
    // The extension may have been created since the runner connected.
    if (!servers.extension.hasJobs) servers.extension = toExtension(await transaction.ask(FIND));
    if (!servers.extension.hasJobs) throw new Error(STEPS_MISSING);
    const records = `SELECT kind, name, state, result FROM ${this.#call('job_resume')}`;
    return transaction.ask(records).catch((cause) => {
      const isOlder = sqlstate(cause) === SQLSTATE.unknownFunction;
      throw isOlder ? new Error(STEPS_MISSING, { cause }) : cause;
    });
  }

  /**
   * Commits the rows of a step with its record.
   * @param {Transaction} transaction
   * @param {string} name
   * @param {string | null} result As JSON.
   */
  async commitStep(transaction, name, result) {
    const connection = transaction.connection ?? (await transaction.connect());
    const { qualify } = this.#servers.extension;
    const values = [this.#leaseId, this.id, name, result];
    await transaction.commitAfter(connection, [{ ...STEP, qualify, values }]);
    transaction.release();
  }

  /**
   * Undoes the rows of a step that has failed.
   * @param {Transaction} transaction
   */
  undoStep(transaction) {
    return transaction.rollBack();
  }

  /**
   * Stores the deadline of a sleep, unless it has one, and tells whether that has passed.
   * @param {Transaction} transaction
   * @param {string} name
   * @param {string | Date} until A duration or a time.
   * @returns {Promise<Entry>}
   */
  async sleep(transaction, name, until) {
    const deadline =
      typeof until === 'string'
        ? `delay => ${literal(until)}`
        : `until => ${literal(until.toISOString())}`;
    const sleep = this.#call('job_sleep', literal(name), deadline);
    const [{ over }] = await transaction.ask(`${READ_COMMITTED}; SELECT ${sleep} AS over`);
    return { state: over === 't' ? 'done' : 'waiting', result: null };
  }

  /**
   * Returns an event, or stores that the job waits for it, or that the wait has timed out.
   * @param {Transaction} transaction
   * @param {string} name
   * @param {string | undefined} timeout
   * @returns {Promise<Entry>}
   */
  async waitFor(transaction, name, timeout) {
    const wait = this.#call('job_wait_for', literal(name), literal(timeout));
    const [entry] = await transaction.ask(`${READ_COMMITTED}; SELECT state, result FROM ${wait}`);
    return entry;
  }

  /**
   * Lets the ack delete the records. So it needs a transaction, even if the handler has begun none.
   * @param {Transaction} transaction
   */
  async forgetWithAck(transaction) {
    if (!transaction.connection) await transaction.connect();
    transaction.afterAck = this.#call('job_forget_steps');
  }

  /**
   * Returns the call of a function of qlog_jobs for this job.
   * @param {string} name
   * @param {string[]} further The arguments after the lease and the message, as SQL.
   */
  #call(name, ...further) {
    const values = [this.#leaseId, `'${this.id}'`, ...further];
    return `${this.#servers.extension.qualify(`qlog_jobs.${name}`)}(${values.join(', ')})`;
  }
}

module.exports = { Journal, strayWrite, suspendStatement };
