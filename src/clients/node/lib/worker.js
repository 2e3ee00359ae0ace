// The worker loop. index.d.ts describes its public members.
'use strict';

const { setMaxListeners } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { inspect, types } = require('node:util');
const { Connection, queryOnce } = require('./connection');
const { Reject, Snooze } = require('./errors');
const { findExtension } = require('./extension');
const { keepRenewing } = require('./renewal');

/** @typedef {import('..').Message} Message */
/** @typedef {string | import('pg').ClientConfig} Config */

// The lease id travels as text, in case the application parses bigint into a Number.
const POP = `SELECT queue, message_id, partition, attempt, payload, payload_bytes, headers, dedup_id, pushed_at, lease_id::text,
                    extract(epoch FROM leased_until - clock_timestamp())::float8 AS seconds
             FROM qlog.queue_pop(queues => $1, batch => $2, consumer_group => $3, lease => $4, fair => $5)`;
const WAIT = 'CALL qlog.queue_wait(queues => $1, wait => $2, consumer_group => $3)';
const RENEW = 'SELECT extract(epoch FROM qlog.queue_renew($1, $2) - clock_timestamp())::float8 AS seconds';
const ACK = 'SELECT qlog.queue_ack($1, $2, strict => true)';
const RELEASE = 'SELECT qlog.queue_release($1, $2, delay => $3)';
const REJECT = 'SELECT qlog.queue_reject($1, $2, reason => $3)';
const NACK = 'SELECT qlog.queue_nack($1, $2, reason => $3)';

// retry_after is NULL for a queue that has a retry_delay, which leaves the wait to the queue.
const NACK_AND_BACK_OFF = `SELECT qlog.queue_nack($1, $2, reason => $3, retry_after => (
  SELECT least($4::interval * 2 ^ least($5::int - 1, 20), coalesce(options->>'retry_delay_max', '1 h')::interval)
  FROM qlog.qlog_queues WHERE queue = $6 AND options->'retry_delay' IS NULL))`;

/**
 * Both ids come from the server. As literals, they let several statements share a round trip.
 * @type {(message: Message, strict: boolean) => string}
 */
const ackCall = (message, strict) => `qlog.queue_ack(${message.lease_id}, '{${message.message_id}}', strict => ${strict})`;

/**
 * Fails if the message is no longer ours, and changes nothing.
 * @param {Message} message
 */
const trialAck = (message) => `BEGIN; SELECT ${ackCall(message, true)}; ROLLBACK`;

/**
 * Follows an atomic handler. Its SET ROLE is suspended for the ack, and holds again for deferred triggers.
 * If the handler has committed and left a read-only transaction, acked is null, and the ack must follow its commit.
 * @type {(message: Message, strict: boolean, committed: boolean) => string}
 */
const closingAck = (message, strict, committed) => `
  SELECT set_config('qlog_pg.role', current_setting('role'), true), set_config('role', NULL, true);
  SELECT CASE WHEN current_setting('transaction_read_only') = 'off' OR NOT ${committed}
              THEN ${ackCall(message, strict)} END AS acked;
  SELECT set_config('role', current_setting('qlog_pg.role'), true)`;

const LEASE_LOST = 'QL001';
const CONFLICTS = ['40001', '40P01'];
const TOO_MANY_WAITERS = '53400';
const PERMANENT = /^(22|42|54)/; // a bad argument, a missing queue or privilege, a fixed limit

/** @type {(error: any) => string} */
const stateOf = (error) => error?.code;

/** @type {(error: any) => string} */
const reasonOf = (error) => (typeof error === 'string' ? error : String(error?.message || inspect(error))).replaceAll('\0', '');

class Worker {
  #configs;
  #queues;
  #handler;
  #options;
  #stop = new AbortController();
  /** @type {import('./extension').Extension} */
  #extension = { qualify: (sql) => sql, isRouter: false };
  #server = 0; // the index of the config in use
  #failures = 0;
  #usesSavepoint = true;
  /** @type {Promise<unknown>} */
  #lastWait = Promise.resolve();

  /**
   * @param {Config | Config[]} config
   * @param {string | string[]} queues
   * @param {import('..').Handler} handler
   * @param {import('..').WorkerOptions} [options]
   */
  constructor(config, queues, handler, {
    concurrency = 1,
    batch = concurrency === 1 ? 10 : 1, // A batch would wait for one handler while others are idle.
    group, lease, fair, wait = '2 s', atomic = true, retryDelay = '1 s', renew = true, log = console.warn,
  } = {}) {
    if (typeof handler !== 'function') throw new TypeError(`the handler must be a function, not ${typeof handler}`);
    if (types.isGeneratorFunction(handler)) throw new TypeError('the handler is a generator function, so a call would not run it');
    if (!Number.isInteger(concurrency) || concurrency < 1) throw new RangeError(`concurrency must be a whole number from 1 on, not ${concurrency}`);
    if (typeof retryDelay === 'number' && retryDelay !== 0) throw new TypeError(`retryDelay needs a unit, as in '${retryDelay} ms'`);
    this.#configs = [config].flat();
    this.#queues = [queues].flat();
    this.#handler = handler;
    this.#options = { batch: atomic ? batch : 1, group, lease, fair, wait, atomic, concurrency, retryDelay: retryDelay || '0', renew, log };
    setMaxListeners(0, this.#stop.signal);
  }

  stop() {
    this.#stop.abort();
  }

  stopOnSignals() {
    const onSignal = () => {
      process.off('SIGTERM', onSignal).off('SIGINT', onSignal);
      this.stop();
    };
    process.on('SIGTERM', onSignal).on('SIGINT', onSignal);
  }

  async run() {
    const { concurrency } = this.#options;
    const loops = Array.from({ length: concurrency }, () => this.#serve());
    if (concurrency > 1) await Promise.all(loops).catch(() => this.#stop.abort()); // The other handlers end first.
    await Promise.allSettled(loops);
    await Promise.all(loops);
  }

  get #stopping() {
    return this.#stop.signal.aborted;
  }

  /** @param {number} milliseconds */
  #pause(milliseconds) {
    return sleep(milliseconds, null, { signal: this.#stop.signal }).catch(() => {});
  }

  /**
   * Throws the error if it is permanent. Otherwise moves on from the server that gave it, and makes a growing pause.
   * @param {unknown} error
   * @param {number} server
   */
  async #backOff(error, server) {
    if (PERMANENT.test(stateOf(error))) throw error;
    this.#options.log('trying again:', error);
    if (server === this.#server) this.#server = (server + 1) % this.#configs.length;
    this.#failures = Math.min(this.#failures + 1, 6);
    await this.#pause(50 * 2 ** this.#failures * (1 + Math.random()));
  }

  async #serve() {
    while (!this.#stopping) {
      const server = this.#server;
      const client = new Connection(this.#configs[server]);
      try {
        await client.connect();
        await client.query('SELECT $1::interval', [this.#options.retryDelay]); // A bad value must not wait for the first failure.
        this.#extension = await findExtension(client);
        while (!this.#stopping) {
          await this.#step(client, server);
          this.#failures = 0;
        }
      } catch (error) {
        client.close();
        await this.#backOff(error, server);
        continue;
      }
      client.close();
    }
  }

  /**
   * @param {Connection} client
   * @param {number} server
   */
  async #step(client, server) {
    const { batch, group, lease, fair, renew } = this.#options;
    const { rows } = await client.query(this.#extension.qualify(POP), [this.#queues, batch, group, lease, fair]);
    if (rows.length === 0) return this.#wait(client);
    this.#server = server; // It is the primary, whatever the errors of other connections have suggested.
    const endRenewal = renew ? this.#keepLease(rows[0].lease_id, Number(rows[0].seconds)) : undefined;
    try {
      for (const message of rows) {
        delete message.seconds;
        if (this.#stopping || client.lost) return await this.#send(client, RELEASE, [message.lease_id, null, null]);
        await this.#handle(client, message).catch((error) => this.#answer(client, message, error));
      }
    } finally {
      endRenewal?.();
    }
  }

  /**
   * Each renewal has a connection of its own, because the handler's is in use, and most leases need none.
   * @param {string} id
   * @param {number} seconds
   */
  #keepLease(id, seconds) {
    const { lease, log } = this.#options;
    let server = this.#server;
    const renew = async () => (await queryOnce(this.#configs[server], this.#extension.qualify(RENEW), [id, lease]))[0].seconds;
    return keepRenewing(seconds, renew, (error) => {
      log(`could not renew lease ${id}:`, error);
      server = (server + 1) % this.#configs.length;
    });
  }

  /**
   * One connection waits at a time, so that an idle worker does not fill a pooler.
   * @param {Connection} client
   */
  async #wait(client) {
    const wait = this.#lastWait.then(async () => {
      try {
        if (!this.#stopping) await client.query(this.#extension.qualify(WAIT), [this.#queues, this.#options.wait, this.#options.group]);
      } catch (error) {
        if (stateOf(error) !== TOO_MANY_WAITERS) throw error;
        await this.#pause(1000);
      }
    });
    this.#lastWait = wait.catch(() => {});
    await wait;
  }

  /**
   * @param {Connection} client
   * @param {Message} message
   */
  async #handle(client, message) {
    const { atomic } = this.#options;
    const { qualify, isRouter } = this.#extension;
    const key = [message.lease_id, [message.message_id]];

    // The trial skips a message that a nack has given back with an earlier one of its partition. The router cannot roll an ack back.
    // The real ack follows the handler, so that not even a COMMIT in the handler acknowledges unfinished work.
    // The release of the savepoint undoes a SET TRANSACTION READ ONLY, and fails in any other transaction.
    const savepoint = this.#usesSavepoint;
    const begin = savepoint ? 'BEGIN; SAVEPOINT qlog_handler' : 'BEGIN';
    if (atomic) await client.query(isRouter ? begin : qualify(`${trialAck(message)}; ${begin}`));
    await client.runToEnd(() => this.#handler(client, { ...message }), atomic);
    if (!atomic) return this.#send(client, ACK, key);
    const release = savepoint && !client.committed ? 'RELEASE qlog_handler;' : '';
    const { rows: [{ acked }] } = (await client.query(release + qualify(closingAck(message, isRouter, client.committed)))).at(-2);

    // The handler may have settled the message itself. Other connections then still find it in the lease.
    if (String(acked) === '0') await queryOnce(this.#configs[this.#server], qualify(trialAck(message)), []);
    await client.query('COMMIT');
    if (acked === null) await this.#send(client, ACK, key);
  }

  /**
   * Reports a failure, and answers its message.
   * @param {Connection} client
   * @param {Message} message
   * @param {unknown} error
   */
  async #answer(client, message, error) {
    const { log, retryDelay } = this.#options;
    const key = [message.lease_id, [message.message_id]];
    const exportsSnapshot = this.#usesSavepoint && Object(error).routine === 'ExportSnapshot'; // which is refused below a savepoint
    const blameless = exportsSnapshot || CONFLICTS.includes(stateOf(error));

    if (exportsSnapshot) this.#usesSavepoint = false;
    await client.rollBack();
    if (error instanceof Snooze) return this.#send(client, RELEASE, [...key, error.delay]);
    log(`message ${message.message_id} ${blameless || stateOf(error) === LEASE_LOST ? 'will be delivered again' : 'failed'}:`, error);
    if (blameless) return this.#send(client, RELEASE, [...key, null]);
    if (error instanceof Reject) return this.#send(client, REJECT, [...key, reasonOf(error)]);
    // A nack does nothing to a message that is no longer ours.
    if (this.#extension.isRouter) return this.#send(client, NACK, [...key, reasonOf(error)]);
    return this.#send(client, NACK_AND_BACK_OFF, [...key, reasonOf(error), retryDelay, message.attempt, message.queue]);
  }

  /**
   * Sends an answer, on new connections if the client's is lost. The message would otherwise wait for the end of its lease,
   * and run again. A worker that is stopping makes one more try.
   * @param {Connection} client
   * @param {string} statement
   * @param {unknown[]} values
   */
  async #send(client, statement, values) {
    const sql = this.#extension.qualify(statement);
    for (let tries = 1; ; tries++) {
      const server = this.#server;
      try {
        await (tries === 1 && !client.lost ? client.query(sql, values) : queryOnce(this.#configs[server], sql, values));
        return;
      } catch (error) {
        if (stateOf(error) === LEASE_LOST || (this.#stopping && tries > 1)) throw error;
        await this.#backOff(error, server);
      }
    }
  }
}

module.exports = { Worker };
