// The worker loop for qlog, on node-postgres. See doc/howto/node.md.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('pg');

// The lease id travels as text, in case the application parses bigint into a Number.
const POP = `SELECT queue, message_id, partition, attempt, payload, payload_bytes, headers, dedup_id, pushed_at, lease_id::text
             FROM queue_pop(queues => $1, batch => $2, consumer_group => $3, lease => $4, fair => $5)`;
const WAIT = 'CALL queue_wait(queues => $1, wait => $2, consumer_group => $3)';
const ACK = 'SELECT queue_ack($1, $2, strict => true)';

const NOT_ITS_FAULT = ['QL001', '40001', '40P01']; // a lost lease, or a conflict between transactions
const TOO_MANY_WAITERS = '53400';
const PERMANENT = /^(22|42|54)/; // a bad argument, a missing queue or privilege, a fixed limit

const keyOf = (message) => [message.lease_id, [message.message_id]];

/** Throw this in a handler to make the message a dead letter without retries. */
class Reject extends Error {}

/** Throw this in a handler to put the message off without using up an attempt. */
class Snooze extends Error {
  /** @param {string} delay An interval such as '5 min'. */
  constructor(delay) {
    super(`snoozed for ${delay}`);
    this.delay = delay;
  }
}

/** Handles one message at a time on a connection of its own. */
class Worker {
  #config;
  #queues;
  #handler;
  #options;
  #stop = new AbortController();

  /**
   * @param {string|object} config For pg.Client; {} uses the PG* environment variables.
   * @param {string|string[]} queues One name, or several with the most urgent first.
   * @param {(client: Client, message: object) => Promise<void>} handler
   * @param {object} [options] batch, group, lease and fair are as in queue_pop; group is its consumer_group.
   * @param {string} [options.wait] The length of one wait, and so the time that an idle worker needs to stop.
   * @param {boolean} [options.atomic] true runs the handler in the transaction of the ack. false runs it before
   *   the ack, outside any transaction, and pops one message at a time.
   * @param {(text: string, error: unknown) => void} [options.log]
   */
  constructor(config, queues, handler, { batch = 10, group, lease, fair, wait = '2 s', atomic = true, log = console.warn } = {}) {
    this.#config = config;
    this.#queues = [queues].flat();
    this.#handler = handler;
    this.#options = { batch: atomic ? batch : 1, group, lease, fair, wait, atomic, log };
  }

  /** Lets run() return after the current message. */
  stop() {
    this.#stop.abort();
  }

  /** Works until stop() is called. Reconnects after errors, unless they are permanent. */
  async run() {
    let failures = 0;
    while (!this.#stopping) {
      const client = new Client(this.#config);
      // Without a listener, a lost connection would end the process. The next query fails instead.
      client.on('error', () => {});
      try {
        await client.connect();
        while (!this.#stopping) {
          await this.#step(client);
          failures = 0;
        }
      } catch (error) {
        if (PERMANENT.test(error.code)) throw error;
        this.#options.log('trying again:', error);
        failures = Math.min(failures + 1, 6);
      } finally {
        // Some versions of pg never settle this promise if the connection is already lost.
        client.end().catch(() => {});
      }
      await this.#pause(50 * 2 ** failures * (1 + Math.random()));
    }
  }

  get #stopping() {
    return this.#stop.signal.aborted;
  }

  #pause(milliseconds) {
    return sleep(milliseconds, null, { signal: this.#stop.signal }).catch(() => {});
  }

  async #step(client) {
    const { batch, group, lease, fair } = this.#options;
    const { rows } = await client.query(POP, [this.#queues, batch, group, lease, fair]);
    if (rows.length === 0) await this.#wait(client);
    for (const message of rows) {
      if (this.#stopping) {
        await client.query('SELECT queue_release($1)', [message.lease_id]);
        break;
      }
      await this.#handle(client, message).catch((error) => this.#answer(client, message, error));
    }
  }

  async #wait(client) {
    try {
      await client.query(WAIT, [this.#queues, this.#options.wait, this.#options.group]);
    } catch (error) {
      if (error.code !== TOO_MANY_WAITERS) throw error;
      await this.#pause(1000);
    }
  }

  async #handle(client, message) {
    if (!this.#options.atomic) {
      await this.#handler(client, message);
      await client.query(ACK, keyOf(message));
      return;
    }
    await client.query('BEGIN');
    try {
      // The ack takes effect at COMMIT. Calling it first skips a message that is no longer ours.
      await client.query(ACK, keyOf(message));
      await this.#handler(client, message);
    } catch (error) {
      await client.query('ROLLBACK');
      throw error;
    }
    await client.query('COMMIT');
  }

  // Answers a message whose handling has failed.
  #answer(client, message, error) {
    const key = keyOf(message);
    if (error instanceof Snooze) return client.query('SELECT queue_release($1, $2, delay => $3)', [...key, error.delay]);
    if (NOT_ITS_FAULT.includes(error?.code)) {
      this.#options.log(`message ${message.message_id} will be delivered again:`, error);
      return client.query('SELECT queue_release($1, $2)', key);
    }
    this.#options.log(`message ${message.message_id} failed:`, error);
    const reason = String(error?.message || error).replaceAll('\0', '');
    const answer = error instanceof Reject ? 'queue_reject' : 'queue_nack';
    return client.query(`SELECT ${answer}($1, $2, reason => $3)`, [...key, reason]);
  }
}

module.exports = { Worker, Reject, Snooze };
