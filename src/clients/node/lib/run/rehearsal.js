// For an application's test: one call of a handler, in a savepoint on the test's own connection,
// without a queue.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { randomUUID } = require('node:crypto');
const { parse, toBuffer, toJson } = require('../db/json');
const { withJsonParameters } = require('../db/parameters');
const { encodeResults } = require('../db/results');
const { GUARD_OFF } = require('../db/session');
const { statementsFromEnd, strayEnd } = require('../db/sql_text');
const { Lane } = require('../rules/backlog');
const { SQLSTATE, sqlstate } = require('../rules/errors');
const { Lease, Policy } = require('../rules/lease');
const { checkCount, refuseUnknown } = require('../rules/settings');
const { monotonicMs } = require('../time/clock');
const { Call } = require('./call');
const { Clock } = require('./time_limits');

/** @typedef {import('../..').JobOptions} JobOptions */
/** @typedef {import('pg').ClientBase} Client */

/** Stands in for the Connection of a job, and keeps the handler from ending the transaction. */
class TestConnection {
  /** The part of a Trace that can be known here. It serves one handler, so it needs no reset. */
  trace = {
    status: 'T',
    rolledBack: false,
    sqlError: /** @type {unknown} */ (undefined),
    reset() {},
  };
  /** The session is the test's own, so no setting needs to be saved for other clients. */
  isDirect = true;
  #client;

  /** @param {Client} client The test's own. */
  constructor(client) {
    this.#client = client;
  }

  /** @param {import('pg').Submittable} stream */
  query(stream) {
    return this.#client.query(stream);
  }

  /**
   * Sends a query of the handler, and follows the state of the transaction.
   * @param {any} config
   * @param {any} values
   */
  async send(config, values) {
    // job.db turns the handler's own transactions into savepoints. What still ends a transaction
    // here, a ROLLBACK without a BEGIN or an end within a longer text, would end the test's
    // transaction. So that query and all later queries are refused.
    const endsTransaction = config === 'ROLLBACK' || statementsFromEnd(config.text ?? config) > 0;
    if (endsTransaction) this.trace.rolledBack = true;
    if (this.trace.rolledBack) throw strayEnd();

    // The test's transaction has already begun, so the handler's isolation level is dropped.
    const query =
      typeof config === 'string' ? config.replace(/^SET TRANSACTION ISOLATION[^;]*/i, '') : config;
    try {
      const result = await this.#client.query(...withJsonParameters(query, values));
      this.trace.status = 'T';
      return result;
    } catch (error) {
      // An error of the server aborts the transaction. The first one is kept as the cause.
      const isFromServer = Boolean(Object(error).severity);
      // An error of the server aborts the transaction (status E). Later statements only report
      // inFailedTransaction, which must not replace the first error as the cause.
      if (isFromServer && sqlstate(error) !== SQLSTATE.inFailedTransaction) {
        this.trace.status = 'E';
        this.trace.sqlError = error;
      }
      throw error;
    }
  }
}

/**
 * Returns a message as a pop would bring it. The payload and the headers go through JSON.
 * @param {string} queue
 * @param {unknown} payload
 * @param {Omit<JobOptions, 'isLastAttempt'>} options
 * @param {import('../db/json').LargeIntegers} largeIntegers
 * @returns {import('../rules/lease').Message}
 */
function toMessage(queue, payload, options, largeIntegers) {
  const { attempt = 1, headers = null, partition = '', dedupId, ...unknown } = options;
  refuseUnknown(unknown);
  const isBinary = ArrayBuffer.isView(payload);
  return {
    queue,
    message_id: randomUUID(),
    partition: String(partition),
    attempt: checkCount('attempt', attempt),
    payload: isBinary ? null : parse(toJson(payload), largeIntegers),
    payload_bytes: isBinary ? `\\x${toBuffer(payload).toString('hex')}` : null,
    headers: parse(toJson(headers), largeIntegers),
    dedup_id: dedupId?.toString(),
    pushed_at: new Date(),
  };
}

/**
 * Returns a lane with one message, in a lease that no server knows.
 * @param {import('../rules/settings').Settings} settings
 * @param {string} queue
 * @param {unknown} payload
 * @param {JobOptions} options
 */
function toLane(settings, queue, payload, { isLastAttempt = false, ...options }) {
  const handling = settings.queues.find(({ name }) => name === queue)?.handling;
  if (!handling) throw new TypeError(`the runner has no handler for queue '${queue}'`);
  const policy = new Policy(queue, { ...handling, timeoutMs: undefined });
  // No server tells the queue's retry limit here, so the test says whether the attempt is the last.
  policy.isLast = () => isLastAttempt;
  const lease = new Lease('0', policy, { size: 1, bytes: 0 }, monotonicMs());
  return new Lane(lease, [toMessage(queue, payload, options, settings.largeIntegers)]);
}

/**
 * Makes a savepoint, and before it a transaction if the test has none. Returns the statements that
 * end them.
 * @param {Client} client
 */
async function beginSavepoint(client) {
  try {
    await client.query('SAVEPOINT qlog_job');
    return { keep: 'RELEASE qlog_job', undo: 'ROLLBACK TO qlog_job; RELEASE qlog_job' };
  } catch (error) {
    if (sqlstate(error) !== SQLSTATE.noTransaction) throw error;
    await client.query('BEGIN; SAVEPOINT qlog_job');
    // There is no ack, so GUARD_OFF lets this COMMIT pass even if qlog.require_ack is on.
    return { keep: `RELEASE qlog_job; SELECT ${GUARD_OFF}; COMMIT`, undo: 'ROLLBACK' };
  }
}

/**
 * Calls the handler with the message of a lane, in a savepoint. Returns its result.
 * @param {import('./run').Plan} plan
 * @param {Client} client
 * @param {Lane} lane
 */
async function callInSavepoint({ settings, mode, log }, client, lane) {
  // Of a run's services, a call needs only these, and its pool has just the test's client.
  const pool = { acquire: async () => new TestConnection(client), release() {} };
  const scope = new AsyncResource('qlog');
  const services = { settings, mode, log, pool, scope, servers: {}, clock: new Clock() };
  const call = new Call(/** @type {any} */ (services), lane, lane.messages, monotonicMs());

  const { keep, undo } = await beginSavepoint(client);
  try {
    await call.run();
    encodeResults(lane.lease.policy, call.result, 1); // It throws if a runner would reject the job.
    await client.query(keep);
    return call.result;
  } catch (error) {
    await client.query(undo).catch(() => {});
    throw error;
  }
}

/**
 * Does what Runner.runJob promises.
 * @param {import('./run').Plan} plan
 * @param {any} db A client or a pool.
 * @param {string} queue
 * @param {unknown} payload
 * @param {JobOptions} options
 */
async function rehearse(plan, db, queue, payload, options) {
  if (typeof db?.query !== 'function' || typeof db.connect !== 'function') {
    throw new TypeError('the first argument must be a client or a pool of pg');
  }
  const lane = toLane(plan.settings, queue, payload, options);
  // Only a pool of pg has this member.
  const isPool = 'totalCount' in db;
  const client = isPool ? await db.connect() : db;
  try {
    return await callInSavepoint(plan, client, lane);
  } finally {
    if (isPool) client.release();
  }
}

module.exports = { rehearse };
