// The connections that handlers borrow. Unlike pg.Pool, it lets them wait through a failover or a full server.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { isFull } = require('../rules/errors');
const { Reserve } = require('./own_pool');

/** @typedef {import('./connection').Connection} Connection */

class Pool {
  #servers;
  #room; // how many more connections may be opened
  #limit;
  #opening = 0;
  #scope = new AsyncResource('qlog'); // A socket would otherwise keep the context of the job that has opened it.
  /** @type {Connection[]} */
  #idle = [];
  /** @type {{ resolve: (connection: Connection) => void, reject: (error: unknown) => void }[]} */
  #waiters = [];

  /**
   * @param {import('./servers').Servers} servers
   * @param {number} size
   * @param {boolean} ofWorker The class Worker has no connections of its own, and its handlers may commit.
   */
  constructor(servers, size, ofWorker = false) {
    this.#servers = servers;
    this.#room = this.#limit = size;
    /** @type {Reserve | undefined} */
    this.reserve = ofWorker ? undefined : new Reserve(servers, this);
  }

  /** The connections that are open. */
  get size() {
    return this.#limit - this.#room - this.#opening;
  }

  get exhausted() {
    return this.#idle.length === 0 && this.#room === 0;
  }

  /**
   * @param {boolean} [first] Goes before those that are waiting.
   * @returns {Promise<Connection>}
   */
  acquire(first) {
    return new Promise((resolve, reject) => {
      this.#waiters[first ? 'unshift' : 'push']({ resolve, reject });
      this.#serve();
    });
  }

  /** @param {Connection} connection Outside any transaction, or lost. */
  release(connection) {
    this.#idle.push(connection);
    if (this.reserve?.starved) this.closeIdle();
    this.#serve();
  }

  closeIdle() {
    this.#room += this.#idle.length;
    for (const connection of this.#idle.splice(0)) connection.close();
  }

  #serve() {
    for (let connection; this.#waiters.length > 0 && (connection = this.#idle.pop());) {
      if (this.#servers.trusts(connection)) {
        this.#waiters.shift()?.resolve(connection);
      } else {
        connection.close();
        this.#room++;
      }
    }
    while (this.#room > 0 && this.#opening < this.#waiters.length)
      this.#scope.runInAsyncScope(this.#open, this);
  }

  async #open() {
    const retry = this.#servers.retries();
    let connection;
    this.#room--;
    this.#opening++;
    try {
      while (!connection && this.#waiters.length > 0)
        connection = await this.#connect().catch(retry);
    } catch (error) {
      for (const { reject } of this.#waiters.splice(0)) reject(error);
    }
    this.#opening--;
    if (connection) this.release(connection);
    else this.#room++;
  }

  async #connect() {
    let connection;
    await this.reserve?.fill();
    try {
      connection = await this.#servers.connect();
      if (this.reserve && this.#servers.hasGuard) await connection.requireAcks();
      return connection;
    } catch (error) {
      connection?.close();
      if (isFull(error) && this.size === 0) this.reserve?.shrink();
      throw error;
    }
  }
}

module.exports = { Pool };
