// The connections for a runner's own statements. They renew the leases, so on a full server they go before those of the handlers.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { isFull } = require('../rules/errors');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {{ readonly size: number, closeIdle(): void }} Rival The pool of the handlers. */

const SHARE_MS = 5000; // longer than the pause between two tries of the handlers to connect
const PAUSE_MS = 150;
const LAST_TRIES = 5; // The server needs a moment to notice a closed connection.

class Reserve {
  /** It has no connection, and the server refuses one. */
  starved = false;
  #servers;
  #rival;
  /** @type {Set<Connection>} */
  #busy = new Set();
  /** @type {Connection[]} */
  #idle = [];
  /** @type {{ resolve: (connection: Connection) => void, reject: (error: unknown) => void }[]} */
  #waiters = [];
  #opening = false;
  #sharedUntil = 0;
  #shrinks = false;

  /**
   * @param {import('./servers').Servers} servers
   * @param {Rival} rival
   */
  constructor(servers, rival) {
    this.#servers = servers;
    this.#rival = rival;
  }

  /** The server is full, so statements take turns, and none may take long. */
  get shared() {
    return performance.now() < this.#sharedUntil;
  }

  get #isEmpty() {
    return ![...this.#busy, ...this.#idle].some((connection) => this.#servers.trusts(connection));
  }

  /** @returns {Promise<Connection>} */
  acquire() {
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      this.#serve();
    });
  }

  /** @param {Connection} connection */
  release(connection) {
    this.#busy.delete(connection);
    if (this.#shrinks && this.shared && !this.#isEmpty) connection.close();
    else this.#idle.push(connection);
    this.#serve();
  }

  /** Makes sure that it has a connection. */
  async fill() {
    if (this.#isEmpty) this.release(await this.acquire());
  }

  /** Keeps just one connection for a while, to make room for the handlers. */
  shrink() {
    this.#shrinks = true;
    this.#sharedUntil = performance.now() + SHARE_MS;
    for (const connection of this.#idle.splice(0)) this.release(connection);
  }

  #serve() {
    for (let connection; this.#waiters.length > 0 && (connection = this.#idle.pop());) {
      if (this.#servers.trusts(connection)) {
        this.#busy.add(connection);
        this.#waiters.shift()?.resolve(connection);
      } else {
        connection.close();
      }
    }
    if (this.#waiters.length > 0 && !this.#opening && (!this.shared || this.#isEmpty)) this.#open();
  }

  /** A waiter takes whichever comes first: this connection, or one that is released. */
  async #open() {
    this.#opening = true;
    try {
      this.#idle.push(await this.#connect());
      this.#shrinks = false;
    } catch (error) {
      if (isFull(error) && !this.#isEmpty) this.#sharedUntil = performance.now() + SHARE_MS;
      else for (const { reject } of this.#waiters.splice(0)) reject(error);
    }
    this.#opening = this.starved = false;
    this.#serve();
  }

  /** Keeps trying for the first connection while the handlers have one that they can give up. */
  async #connect() {
    for (let tries = 0; ; await sleep(PAUSE_MS)) {
      try {
        return await this.#servers.connect();
      } catch (error) {
        if (this.#rival.size > 0) tries = LAST_TRIES;
        if (!isFull(error) || !this.#isEmpty || tries-- === 0) throw error;
        this.starved = true;
        this.#rival.closeIdle();
      }
    }
  }
}

module.exports = { Reserve };
