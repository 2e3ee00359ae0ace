// The class Worker: a Runner whose one handler gets a whole pg.Client for each message. index.d.ts describes its public members.
'use strict';

const { isDeepStrictEqual } = require('node:util');
const {
  types: { builtins },
} = require('pg');
const { checkUnit, milliseconds } = require('../time/durations');
const { mayRound, parse } = require('../db/json');
const { checkNames, findStrayGroup } = require('../rules/settings');
const { OVERRIDES, Runner, checkFunction, stopOnSignals } = require('../runner');
const { Job } = require('../run/call');
const { Transaction, ackCall, guardedAck } = require('../db/transaction');

/** @typedef {string | import('pg').ClientConfig} Config */
/** @typedef {import('../db/connection').Connection} Connection */
/** @typedef {{ atomic: boolean, usesSavepoint: boolean }} Mode */

const OPTIONS = [
  'concurrency',
  'batch',
  'group',
  'lease',
  'fair',
  'wait',
  'atomic',
  'retryDelay',
  'renew',
  'timeout',
  'shutdownTimeout',
  'log',
];

// JSON has the time in ISO form under any DateStyle.
const POP = `SELECT queue, message_id, partition, attempt, payload, payload_bytes, headers, dedup_id,
                    translate(to_json(pushed_at)::text, 'T"', ' ') AS pushed_at, lease_id
             FROM qlog.queue_pop(queues => $1, batch => $2, consumer_group => $3, lease => $4, fair => $5, max_bytes => $6)`;
const PARSED = Object.entries({
  payload: builtins.JSON,
  payload_bytes: builtins.BYTEA,
  headers: builtins.JSON,
  pushed_at: builtins.TIMESTAMPTZ,
});

/**
 * Pops rows, whose values go through the type parsers of the application.
 * @type {import('../run/popping').Pop}
 */
const pop = async (link, values) => {
  const messages = await link.once(POP, values);
  let bytes = 0;
  for (const message of messages) {
    bytes += (message.payload ?? message.payload_bytes).length;
    message.attempt = Number(message.attempt);
  }
  return messages.length > 0 ? { id: messages[0].lease_id, messages, bytes } : undefined;
};

/**
 * The default parser of JSON rounds large integers, so it is replaced. One that the application has set gives another result, and stays.
 * @param {(text: string) => unknown} parser
 * @param {number} type
 * @param {string} text
 */
function decode(parser, type, text) {
  const value = parser(text);
  return type === builtins.JSON && mayRound(text) && isDeepStrictEqual(value, JSON.parse(text))
    ? parse(text)
    : value;
}

/** Lends the connection itself to the handler, which may then end the transaction. */
class Loan extends Transaction {
  /** @type {Mode} */
  #mode = { atomic: true, usesSavepoint: true };
  #savepoint = false;

  /**
   * @param {Mode} mode
   * @param {import('../..').Handler} handler
   * @param {any} row
   */
  async lend(mode, handler, row) {
    const client = await this.connect();
    const { qualify, isRouter } = this.services.servers.extension;
    const message = { ...row };
    for (const [name, type] of PARSED)
      if (row[name] !== null) message[name] = decode(client.getTypeParser(type), type, row[name]);

    // The trial skips a message that is no longer ours. The router cannot roll an ack back.
    // The real ack follows the handler, so that not even a COMMIT in the handler acknowledges unfinished work.
    // The release of the savepoint undoes a SET TRANSACTION READ ONLY, and fails in any other transaction.
    this.#mode = mode;
    this.#savepoint = mode.usesSavepoint;
    const begin = this.#savepoint ? 'BEGIN; SAVEPOINT qlog_handler' : 'BEGIN';
    if (mode.atomic) {
      await client
        .own(isRouter ? begin : qualify(`${this.#trial([row.message_id])}; ${begin}`))
        .catch((error) => {
          this.blameless = client.lost;
          throw error;
        });
    }
    if (this.refusal) throw this.refusal;
    client.watch();
    client.borrower = this;
    return handler(client, message);
  }

  /**
   * Fails if the message is no longer ours, and changes nothing.
   * @param {string[]} ids
   */
  #trial(ids) {
    return `BEGIN; SELECT ${ackCall(this.lease, ids, true)}; ROLLBACK`;
  }

  /** @param {Connection} client */
  verifyEnd(client) {
    if (this.#mode.atomic) super.verifyEnd(client);
    else if (client.status === 'T') throw new Error('the handler left a transaction open');
  }

  /**
   * If the handler has committed and left a read-only transaction, the ack must follow its commit.
   * @param {Connection} client
   * @param {string[]} ids
   */
  async commit(client, ids) {
    const { servers } = this.services;
    const { qualify, isRouter } = servers.extension;

    // If this ack fails, it is repeated on another connection.
    if (!this.#mode.atomic)
      return client.own(qualify(`SELECT ${ackCall(this.lease, ids, true)}`)).then(
        () => true,
        () => client.settle().then(() => false),
      );

    const release = this.#savepoint && !client.committed ? 'RELEASE qlog_handler;' : '';
    const {
      rows: [{ acked }],
    } = (
      await client.own(
        release +
          guardedAck(qualify(ackCall(this.lease, ids, isRouter)), `NOT ${client.committed}`),
      )
    ).at(-2);

    // The handler may have settled the message itself. Other connections then still find it in the lease.
    if (acked === '0') {
      const other = await servers.connect();
      await other.own(qualify(this.#trial(ids))).finally(() => other.close());
    }
    await client.own('COMMIT');
    return acked !== null;
  }

  /** @param {Error} [interruption] */
  rollBack(interruption) {
    // A snapshot cannot be exported below a savepoint, so later handlers run without one.
    if (this.#savepoint && Object(this.connection?.sqlError).routine === 'ExportSnapshot') {
      this.#mode.usesSavepoint = false;
      this.blameless = true;
    }
    return super.rollBack(interruption);
  }
}

class Worker {
  #runner;

  /**
   * @param {Config | Config[]} config
   * @param {string | string[]} queues
   * @param {import('../..').Handler} handler
   * @param {import('../..').WorkerOptions} [options]
   */
  constructor(config, queues, handler, options = {}) {
    const {
      concurrency = 1,
      batch,
      group,
      lease,
      fair,
      wait = '2 s',
      atomic = true,
      retryDelay,
      renew = true,
      timeout,
      shutdownTimeout = null,
      log,
    } = options;
    checkFunction('the handler', handler);
    if (typeof retryDelay === 'number' && retryDelay !== 0)
      throw new TypeError(`retryDelay needs a unit, as in '${retryDelay} ms'`);
    checkNames('Worker', options, OPTIONS);
    checkUnit('wait', wait);

    // Several handlers, or one without a transaction, get a lease for each message, and may answer it without naming the message.
    const popLimit = atomic ? (batch ?? (concurrency === 1 ? 10 : 1)) : 1;
    const mode = { atomic, usesSavepoint: true };
    const handling = {
      timeout: milliseconds('timeout', timeout),
      handler: (/** @type {any} */ job) => {
        const task = Job.taskOf(job);
        return /** @type {Loan} */ (task.begin()).lend(mode, handler.bind(this), task.messages[0]);
      },
    };
    this.#runner = new Runner(
      config,
      {},
      {
        concurrency,
        poolSize: concurrency,
        group,
        lease,
        fair,
        retryDelay,
        shutdownTimeout,
        log,
        [OVERRIDES]: {
          queues: [queues].flat().map((name) => [String(name), handling]),
          wait,
          renew,
          pop,
          popLimit,
          sharesPool: true,
          isWorker: true,
          Transaction: Loan,
          strayGroup: group == null ? findStrayGroup(options, group) : undefined,
        },
      },
    );
  }

  run() {
    return this.#runner.run();
  }

  stop() {
    this.#runner.stop();
  }

  stopOnSignals() {
    stopOnSignals(this);
  }
}

module.exports = { Worker };
