// The mode of the class Worker. It has one connection for each handler and no other, and leaves out
// what came with the class Runner.
'use strict';

const { mayRound } = require('../db/json');
const { roomInSlots } = require('../rules/pop_size');
const { Mode } = require('../run/mode');
const { Loan } = require('./loan');

/** @typedef {import('../db/connection').Connection} Connection */
/** @typedef {import('../db/pool').Pool} Pool */
/** @typedef {import('../db/servers').Servers} Servers */

// JSON has the time in ISO form under any DateStyle.
const POP = `
  SELECT queue, message_id, partition, attempt, payload, payload_bytes, headers, dedup_id,
         translate(to_json(pushed_at)::text, 'T"', ' ') AS pushed_at, lease_id
  FROM qlog.queue_pop(
    queues => $1, batch => $2, consumer_group => $3, lease => $4, fair => $5, max_bytes => $6)`;

/** Takes the place of the OwnPool: a Worker's own statements borrow the handlers' connections. */
class BorrowedConnections {
  isStarved = false;
  isShared = false;
  #servers;
  #pool;
  /** @type {Set<Connection>} Those that were opened for one statement. */
  #extra = new Set();

  /**
   * @param {Servers} servers
   * @param {Pool} pool
   */
  constructor(servers, pool) {
    this.#servers = servers;
    this.#pool = pool;
  }

  /** @param {boolean} isUrgent If the handlers use all connections, it gets an extra one. */
  async acquire(isUrgent) {
    // An answer or a renewal cannot wait for a slow handler, so it gets an extra connection.
    if (!(isUrgent && this.#pool.exhausted)) return this.#pool.acquire(true);
    const connection = await this.#servers.connect();
    this.#extra.add(connection);
    return connection;
  }

  /** @param {Connection} connection */
  release(connection) {
    if (this.#extra.delete(connection)) connection.close();
    else this.#pool.release(connection);
  }

  /** It keeps no connection, so the handlers need not wait for one. */
  async ensureOne() {}

  /** It keeps no connection that it could give up. */
  shrink() {}
}

class WorkerMode extends Mode {
  popCanWait = false;
  stretchesLeases = false;
  findsCancels = false;
  isolatesSuspects = false;
  recordsOutcomes = false;
  reportsDeaths = false;
  advisesOnLongJobs = false;
  connectsAhead = false;
  /** A handler runs below a savepoint, until one has needed to do without. */
  usesSavepoint = true;

  /** @param {{ atomic: boolean, renew: boolean, popMax: number }} options */
  constructor({ atomic, renew, popMax }) {
    super();
    /** The handler runs in the transaction of the ack. */
    this.atomic = atomic;
    this.renewsLeases = renew;
    this.popMax = popMax;
  }

  /** @type {Mode['newOwnPool']} */
  newOwnPool(servers, pool) {
    return new BorrowedConnections(servers, pool);
  }

  /** The guard stays off, because these handlers may commit. */
  async prepare() {}

  /** @type {Mode['transaction']} */
  transaction(services, lease) {
    return new Loan(services, lease, this);
  }

  /**
   * Pops rows of text, which the Loan gives to the type parsers of the application.
   * @type {Mode['pop']}
   */
  async pop(statements, { queues, size, group, lease, fair, maxBytes }) {
    const messages = await statements.once(POP, [queues, size, group, lease, fair, maxBytes]);
    if (messages.length === 0) return undefined;
    let bytes = 0;
    for (const message of messages) {
      bytes += (message.payload ?? message.payload_bytes).length;
      message.attempt = Number(message.attempt);
    }
    return { leaseId: messages[0].lease_id, messages, bytes };
  }

  /** @type {Mode['hasBigInt']} */
  hasBigInt({ payload, headers }) {
    return mayRound(payload ?? '') || mayRound(headers ?? ''); // These are still text.
  }

  /** A renewal does not need the connection that waits, so there is no limit. */
  longestWaitMs() {
    return Infinity;
  }

  /**
   * The wait takes the connection of a handler, so a slot must be free.
   * @type {Mode['mayWait']}
   */
  mayWait(load) {
    return roomInSlots(load) > 0;
  }

  /**
   * Later, the handlers may have all connections. But if they already have, the lease must not wait
   * for one, because nobody would renew it or give it back.
   * @type {Mode['readsOptionsFirst']}
   */
  readsOptionsFirst(_lease, _messages, pool) {
    return !pool.exhausted;
  }
}

module.exports = { WorkerMode };
