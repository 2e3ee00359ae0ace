// The connections for a runner's own statements. These renew the leases, so on a full server they
// go before those of the handlers.
//
// A server is full if it refuses more connections. A connection is trusted if it is not lost, not
// suspected of silence, and leads to the primary.
'use strict';

const { isFull, isRefusedLogin } = require('../rules/errors');
const { monotonicMs, sleep } = require('../time/clock');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {{ resolve(connection: Connection): void, reject(error: unknown): void }} Waiter */

const SHARE_MS = 5000; // longer than the pause between two tries of the handlers to connect
const PAUSE_MS = 150;
const LAST_TRIES = 5; // The server needs a moment to notice a closed connection.

/**
 * It usually opens a connection for each statement that finds none idle. A full server puts it in
 * one of three other states:
 * - shared: for a while, statements take turns on the connections that it has;
 * - shrinking: it is shared, and also keeps just one connection, so that a handler can get one;
 * - starved: it has none, so the handlers must give one up.
 */
class OwnPool {
  isStarved = false;
  #sharedUntil = 0;
  #isShrinking = false;
  #isOpening = false;
  /** How often a starved pool will still try to connect. */
  #triesLeft = 0;
  /** @type {Set<Connection>} */
  #busy = new Set();
  /** @type {Connection[]} */
  #idle = [];
  /** @type {Waiter[]} */
  #waiters = [];

  /**
   * @param {import('./servers').Servers} servers
   * @param {import('./pool').Pool} handlersPool
   */
  constructor(servers, handlersPool) {
    this.servers = servers;
    this.handlersPool = handlersPool;
  }

  /** Statements take turns, so none may take long. */
  get isShared() {
    return monotonicMs() < this.#sharedUntil;
  }

  /** It has no connection that can be used. */
  get isEmpty() {
    return ![...this.#busy, ...this.#idle].some((connection) => this.servers.trusts(connection));
  }

  /** @returns {Promise<Connection>} */
  acquire() {
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      this.#serveWaiters();
    });
  }

  /** @param {Connection} connection */
  release(connection) {
    this.#busy.delete(connection);
    // After shrink(), and until the time of sharing is over, this pool needs just one connection.
    // If it has another, closing this connection lets a handler connect to the full server.
    const isSurplus = this.#isShrinking && this.isShared && !this.isEmpty;
    if (isSurplus) connection.close();
    else this.#idle.push(connection);
    this.#serveWaiters();
  }

  /** Opens a connection if it has none. */
  async ensureOne() {
    if (this.isEmpty) this.release(await this.acquire());
  }

  /** Keeps just one connection for a while, to make room for the handlers. */
  shrink() {
    this.#isShrinking = true;
    this.#sharedUntil = monotonicMs() + SHARE_MS;
    for (const connection of this.#idle.splice(0)) this.release(connection);
  }

  /** Hands out idle connections, and opens a new one if somebody still waits. */
  #serveWaiters() {
    while (this.#waiters.length > 0 && this.#idle.length > 0) {
      const connection = /** @type {Connection} */ (this.#idle.pop());
      if (this.servers.trusts(connection)) {
        this.#busy.add(connection);
        this.#waiters.shift()?.resolve(connection);
      } else {
        connection.close();
      }
    }
    if (this.#waiters.length === 0 || this.#isOpening) return;
    // isShared means that the server has lately refused a connection. The waiters then
    // take turns on the existing connections, unless no usable connection is left.
    if (!this.isShared || this.isEmpty) this.#openOne();
  }

  /** Tries once to open a connection. The waiters may meanwhile get a released one instead. */
  async #openOne() {
    this.#isOpening = true;
    try {
      this.#idle.push(await this.servers.connect());
      // The server had room for a connection, so this pool need no longer close its spare ones.
      this.#isShrinking = false;
    } catch (error) {
      const canShare = !this.isEmpty && (isFull(error) || isRefusedLogin(error));
      if (canShare) this.#sharedUntil = monotonicMs() + SHARE_MS;
      else if (isFull(error)) await this.#makeRoom(error);
      else this.#rejectWaiters(error);
    }
    this.#isOpening = false;
    // It stays starved only if #serveWaiters() is going to try again.
    this.isStarved &&= this.isEmpty && this.#waiters.length > 0;
    this.#serveWaiters();
  }

  /**
   * A full server has left it no connection, so the handlers must give one up. It tries for as long
   * as they have one, and a few times more.
   * @param {unknown} error
   */
  async #makeRoom(error) {
    if (this.handlersPool.size > 0) this.#triesLeft = LAST_TRIES;
    else if (!this.isStarved || --this.#triesLeft === 0) return this.#rejectWaiters(error);
    this.isStarved = true;
    this.handlersPool.closeIdle();
    return sleep(PAUSE_MS);
  }

  /** @param {unknown} error */
  #rejectWaiters(error) {
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }
}

module.exports = { OwnPool };
