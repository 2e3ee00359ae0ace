// For an application's test: one call of a handler, in a savepoint on the test's own connection, without a queue.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { randomUUID } = require('node:crypto');
const { Lane, Lease } = require('../rules/backlog');
const { Clock } = require('./time_limits');
const { stateOf } = require('../rules/errors');
const { parse } = require('../db/json');
const { checkCount } = require('../rules/settings');
const { bytes, json } = require('../producer');
const { Queue } = require('../rules/lease');
const { encodeResults } = require('./recording');
const { statementsFromEnd, strayEnd } = require('../db/sql_text');
const { Task } = require('./call');

const NO_TRANSACTION = '25P01';
const IN_FAILED_TRANSACTION = '25P02';

/** Stands in for the Connection of a job, and keeps the handler from ending the test's transaction. */
class Borrowed {
  status = 'T';
  rolledBack = false;
  /** @type {unknown} */
  sqlError;
  #client;

  /** @param {import('pg').ClientBase} client */
  constructor(client) {
    this.#client = client;
  }

  watch() {}

  /** @param {import('pg').Submittable} stream */
  query(stream) {
    return this.#client.query(stream);
  }

  /**
   * @param {any} config
   * @param {any} values
   */
  async send(config, values) {
    this.rolledBack ||= config === 'ROLLBACK' || statementsFromEnd(config.text ?? config) > 0;
    if (this.rolledBack) throw strayEnd();
    try {
      // The test's transaction already has its isolation level.
      const result = await this.#client.query(
        typeof config === 'string'
          ? config.replace(/^SET TRANSACTION ISOLATION[^;]*/i, '')
          : config,
        values,
      );
      this.status = 'T';
      return result;
    } catch (error) {
      if (Object(error).severity && stateOf(error) !== IN_FAILED_TRANSACTION)
        [this.status, this.sqlError] = ['E', error];
      throw error;
    }
  }
}

/**
 * @param {import('./run').Settings} settings
 * @param {string} name
 * @param {unknown} payload
 * @param {import('../..').JobOptions} options
 */
function toLane(
  { queues },
  name,
  payload,
  { attempt = 1, isLastAttempt = false, headers = null, partition = '', dedupId, ...unknown },
) {
  const handling = new Map(queues).get(name);
  if (!handling) throw new TypeError(`the runner has no handler for queue '${name}'`);
  if (Object.keys(unknown).length > 0)
    throw new TypeError(`unknown options: ${Object.keys(unknown).join(', ')}`);
  const queue = Object.assign(new Queue(name, { ...handling, timeout: undefined }), {
    isLast: () => isLastAttempt,
  });
  return new Lane(new Lease('0', queue, 1, 0), [
    {
      queue: name,
      message_id: randomUUID(),
      partition: String(partition),
      attempt: checkCount('attempt', attempt),
      headers: parse(json(headers)),
      dedup_id: dedupId?.toString(),
      pushed_at: new Date(),
      ...(ArrayBuffer.isView(payload)
        ? { payload_bytes: `\\x${bytes(payload).toString('hex')}` }
        : { payload: parse(json(payload)) }),
    },
  ]);
}

/**
 * @param {import('pg').ClientBase} client
 * @param {() => Promise<unknown>} work
 */
async function inSavepoint(client, work) {
  const nested = await client.query('SAVEPOINT qlog_job').then(
    () => true,
    (error) => {
      if (stateOf(error) !== NO_TRANSACTION) throw error;
      return client.query('BEGIN; SAVEPOINT qlog_job').then(() => false);
    },
  );
  try {
    await work();
    await client.query(nested ? 'RELEASE qlog_job' : 'RELEASE qlog_job; COMMIT');
  } catch (error) {
    await client
      .query(nested ? 'ROLLBACK TO qlog_job; RELEASE qlog_job' : 'ROLLBACK')
      .catch(() => {});
    throw error;
  }
}

/**
 * @param {import('./run').Settings} settings
 * @param {any} db A client or a pool.
 * @param {string} queue
 * @param {unknown} payload
 * @param {import('../..').JobOptions} options
 */
async function rehearse(settings, db, queue, payload, options) {
  if (typeof db?.query !== 'function' || typeof db.connect !== 'function')
    throw new TypeError('the first argument must be a client or a pool of pg');
  const lane = toLane(settings, queue, payload, options);
  const client = 'totalCount' in db ? await db.connect() : db;
  const pool = { acquire: async () => new Borrowed(client), release() {} };
  const services = /** @type {any} */ ({
    settings,
    servers: {},
    pool,
    clock: new Clock(),
    scope: new AsyncResource('qlog'),
  });
  const task = new Task(services, lane, lane.messages, performance.now());
  await inSavepoint(client, () => task.run().then(() => encodeResults(task))).finally(
    () => client !== db && client.release(),
  );
  return task.result;
}

module.exports = { rehearse };
