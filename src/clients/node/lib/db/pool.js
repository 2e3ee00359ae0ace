// The connections that handlers borrow. Unlike pg.Pool, it lets them wait through a failover or a
// full server.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { Blameless, SQLSTATE, isFull, isPermanent } = require('../rules/errors');
const { monotonicMs } = require('../time/clock');
const { OwnPool } = require('./own_pool');
const { prepareForJobs } = require('./session');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {import('./own_pool').Waiter} Waiter */
/** @typedef {import('./servers').Servers} Servers */

const LOCKED_OUT_AFTER_MS = 5000; // A full server usually has room again sooner.

/** Each of its places is unused, or has a connection that is being opened, idle or borrowed. */
class Pool {
  /** It has no connection and gets none, although the runner's own still work. */
  isLockedOut = false;
  /** @type {number | undefined} Since when that has been so. */
  #refusedSince;
  #servers;
  #places;
  #unused;
  #opening = 0;
  /** @type {Connection[]} */
  #idle = [];
  /** @type {Waiter[]} */
  #waiters = [];
  /** A socket would otherwise keep the AsyncLocalStorage of the job that has opened it. */
  #scope = new AsyncResource('qlog');

  /**
   * A place is the right to one connection, so `places` is the most that the pool will open.
   * @param {Servers} servers
   * @param {number} places
   */
  constructor(servers, places) {
    this.#servers = servers;
    this.#places = places;
    this.#unused = places;
    /** For the run's own statements, which go first. */
    this.ownPool = new OwnPool(servers, this);
  }

  /** The number of open connections. */
  get size() {
    return this.#places - this.#unused - this.#opening;
  }

  /** Whoever asks now must wait until a connection is released. */
  get exhausted() {
    return this.#idle.length === 0 && this.#unused === 0;
  }

  /** @returns {Promise<Connection>} */
  acquire() {
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      this.#serveWaiters();
    });
  }

  /** Throws unless a job could have a connection. */
  async verifyLogin() {
    this.release(await this.acquire());
  }

  /**
   * Would a job get this connection at once, if it were released now?
   * @param {Connection} connection
   */
  isWanted(connection) {
    return this.#waiters.length > 0 && !this.ownPool.isStarved && this.#servers.trusts(connection);
  }

  /** @param {Connection} connection Lost, or outside any transaction once its ending is over. */
  release(connection) {
    this.#idle.push(connection);
    if (this.ownPool.isStarved) this.closeIdle();
    this.#serveWaiters();
  }

  closeIdle() {
    this.#unused += this.#idle.length;
    for (const connection of this.#idle.splice(0)) connection.close();
  }

  /** Hands out idle connections, and opens new ones for those who still wait. */
  #serveWaiters() {
    while (this.#waiters.length > 0 && this.#idle.length > 0) {
      const connection = /** @type {Connection} */ (this.#idle.pop());
      // An idle connection may have been lost, or lead to a former primary.
      if (this.#servers.trusts(connection)) {
        this.#waiters.shift()?.resolve(connection);
      } else {
        connection.close();
        this.#unused++;
      }
    }
    // Start one connect for each waiter, as far as the pool's size allows. It runs outside the
    // async context of the asking job, or the socket would keep that job's AsyncLocalStorage.
    while (this.#unused > 0 && this.#opening < this.#waiters.length) {
      this.#scope.runInAsyncScope(this.#fillPlace, this);
    }
  }

  /**
   * Opens one more connection for the pool, and retries for as long as somebody waits. When retry()
   * throws, as at a stop, or the pool is locked out, all waiters fail with that error.
   */
  async #fillPlace() {
    const retry = this.#servers.retries();
    let connection;
    this.#unused--;
    this.#opening++;
    try {
      while (!connection && this.#waiters.length > 0) {
        connection = await this.#connect().catch((error) => retry(this.#afterRefusal(error)));
      }
    } catch (error) {
      for (const { reject } of this.#waiters.splice(0)) reject(error);
    }
    this.#opening--;
    if (connection) this.release(connection);
    else this.#unused++;
  }

  /**
   * Returns the error with which to try again, or throws if the jobs should go to other runners.
   * In an outage they stay, because nobody could run them, and no release would reach the server.
   * @param {any} cause
   */
  #afterRefusal(cause) {
    const now = monotonicMs();
    if (this.size > 0 || this.ownPool.isEmpty) this.#refusedSince = undefined;
    else this.#refusedSince ??= now;
    // The SQLSTATE of a missing privilege would make the error permanent.
    const refusal = Object.assign(new Blameless(`jobs get no connection: ${cause?.message}`), {
      code: SQLSTATE.loginRefused,
    });
    if (now > (this.#refusedSince ?? now) + LOCKED_OUT_AFTER_MS) {
      this.isLockedOut = true;
      throw refusal;
    }
    return isPermanent(cause) ? refusal : cause;
  }

  /**
   * Tries once to open a connection for handlers. ownPool gets a connection first, because it
   * renews the leases, and a nearly full server may have room for only one.
   */
  async #connect() {
    await this.ownPool.ensureOne();
    let connection;
    try {
      connection = await this.#servers.connect();
      await prepareForJobs(connection, this.#servers);
      this.#refusedSince = undefined;
      this.isLockedOut = false;
      return connection;
    } catch (error) {
      connection?.close();

      // The server refuses more connections, and the handlers have none. So ownPool closes all of
      // its connections but one, to make room for them.
      if (isFull(error) && this.size === 0) this.ownPool.shrink();
      throw error;
    }
  }
}

module.exports = { Pool };
