// The loop that pops and waits, on a connection of its own.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { HORIZON_MS, Lease } = require('../rules/backlog');
const { isPermanent, stateOf } = require('../rules/errors');
const { parseMessages } = require('../db/json');
const { Link } = require('../db/own_statements');
const { OPTIONS, Queue } = require('../rules/lease');
const { findSuspect } = require('./suspects');

/**
 * A message as queue_next gives it.
 * @typedef {{ queue: string, message_id: string, partition: string, attempt: number, payload?: any, payload_bytes?: any,
 *             headers?: any, dedup_id?: string, pushed_at: any, error?: unknown }} Delivery
 * @typedef {{ id: string, messages: Delivery[], bytes: number, json?: string }} Popped
 * @typedef {(link: Link, values: unknown[]) => Promise<Popped | undefined>} Pop Takes the arguments of queue_next, without the wait.
 */

// The names are literals, so that pg_stat_activity and the console show what an idle worker waits for. The escape keeps qualify() off them.
/** @type {(names: string[]) => string} */
const listOf = (names) =>
  `ARRAY[${names
    .map(
      (name) =>
        `E'${String(name)
          .replace(/['\\]/g, '$&$&')
          .replace(/(?<=qlog(_jobs)?)\./g, '\\.')}'`,
    )
    .join(', ')}]::text[]`;
/** @type {(names: string[]) => string} */
const nextCall = (names) =>
  `CALL qlog.queue_next(queues => ${listOf(names)}, batch => $1, consumer_group => $2, lease => $3, fair => $4, max_bytes => $5, wait => $6)`;
/** @type {(names: string[]) => string} */
const waitCall = (names) =>
  `CALL qlog.queue_wait(queues => ${listOf(names)}, wait => $1, consumer_group => $2)`;

// A bad value must not wait for its first use.
const DURATIONS =
  'SELECT $1::interval, $2::interval, 1000 * extract(epoch FROM $3::interval) AS wait';

const TOO_MANY_WAITERS = '53400';
const LONGEST_WAIT_MS = 2000; // A longer one would look like silence.
const POP_BYTES = 2 << 20;
const BATCH_BYTES = 16 << 20;

class Feed {
  /** When the last pop has ended. */
  poppedAt = -Infinity;
  #settings;
  #servers;
  #pool;
  #run;
  #link;
  /** @type {Map<string, Queue>} */
  #queues = new Map();
  /** @type {Queue[][]} One pop has one size, so it can name only neighbours with the same batch, and without a concurrency. */
  #groups = [];
  #waitMs = NaN;
  #optionsDue = 0;
  /** @type {(() => void) | undefined} */
  #resume;
  /** @type {Queue[]} While the loop rests, only a place in one of these is worth a pop. */
  #awaited = [];
  /** @type {Queue | undefined} Its last pop had a suspect. */
  #suspected;

  /**
   * @param {import('./run').Services} services
   * @param {import('./run').Run} run
   */
  constructor(services, run) {
    const { settings, servers, pool } = services;
    this.#settings = settings;
    this.#servers = servers;
    this.#pool = pool;
    this.#run = run;
    this.#link = new Link(services, false);
    for (const [name, handling] of settings.queues) {
      const queue = this.#queues.get(name) ?? new Queue(name, handling);
      const group = this.#groups.at(-1);
      this.#queues.set(name, queue);
      if (
        group &&
        group[0].batch === queue.batch &&
        Math.min(group[0].concurrency, queue.concurrency) === Infinity
      )
        group.push(queue);
      else this.#groups.push([queue]);
    }
    if (this.#groups.length === 0) this.#groups.push([]); // The server says what is wrong.
  }

  /** Ends when the worker stops, and throws permanent errors. */
  async loop() {
    const { stopping } = this.#run;
    for (let retry; !stopping.aborted;) {
      try {
        if (Number.isNaN(this.#waitMs)) await this.#prepare();
        else if (this.#wanted() === 0) await this.#rest();
        else await this.#round();
        retry = undefined;
      } catch (error) {
        if (isPermanent(error)) throw error;
        if (stopping.aborted) return;
        if (stateOf(error) === TOO_MANY_WAITERS)
          await sleep(1000, null, { signal: stopping }).catch(() => {});
        else await (retry ??= this.#servers.retries())(error);
      }
    }
  }

  /** Call this whenever the worker may want more messages, or stops. */
  wake() {
    if (!this.#resume) return;
    const hasPlace = this.#awaited.length === 0 || this.#awaited.some(({ places }) => places > 0);
    if ((hasPlace && this.#wanted() > 0) || this.#run.stopping.aborted) this.#resume();
  }

  /**
   * @param {Queue[]} awaited
   * @param {number} [milliseconds] The longest rest.
   */
  #rest(awaited = [], milliseconds = undefined) {
    return new Promise((resolve) => {
      const timer = milliseconds && setTimeout(() => this.#resume?.(), milliseconds);
      this.#awaited = awaited;
      this.#resume = () => {
        clearTimeout(timer);
        this.#resume = undefined;
        resolve(undefined);
      };
    });
  }

  async #prepare() {
    const { retryDelay, lease, wait } = this.#settings;
    const [row] = await this.#link.once(DURATIONS, [retryDelay, lease, wait]);
    await this.#readOptions();
    this.#waitMs = Math.min(Number(row.wait ?? Infinity), LONGEST_WAIT_MS);
  }

  /** Without retries, no message may wait in the worker, whose death would be its end. */
  #wanted() {
    let popsAhead = true;
    for (const queue of this.#queues.values()) popsAhead &&= queue.retryLimit > 0;
    return this.#run.wanted(popsAhead);
  }

  /** How long the next statement may wait for messages. */
  #wait() {
    let limit = Infinity;

    // If the server fills up meanwhile, the renewals need this connection in time.
    if (!this.#settings.sharesPool && !this.#run.idle)
      for (const { leaseMs } of this.#queues.values()) limit = Math.min(limit, leaseMs / 6);

    // What is wanted beyond the free slots follows from a rate, which is soon out of date.
    if (this.#run.backlog.ahead > 0 || this.#pool.reserve?.shared) limit = 0;
    return `${Math.min(this.#waitMs, Math.max(Math.round(limit), HORIZON_MS))} ms`;
  }

  /** Pops once from the first group that has messages, or waits for some. */
  async #round() {
    const { fair, group, pop, sharesPool } = this.#settings;
    const groups = this.#groups;
    const wait = this.#wait();
    const suspected = this.#suspected;
    this.#suspected = undefined;
    if (suspected && suspected.places > 0) return void (await this.#pop([suspected], '0', 1));

    const full = [...this.#queues.values()].filter(({ places }) => places <= 0);
    if (groups.length === 1 && !pop)
      return void (await (full.length > 0 ? this.#rest(full) : this.#pop(groups[0], wait)));

    if (fair) groups.push(...groups.splice(0, 1));
    for (const queues of groups)
      if (
        !full.includes(queues[0]) &&
        ((await this.#pop(queues, '0')) || this.#run.stopping.aborted)
      )
        return undefined;

    // A wait on the server would not end when a full queue gets a place.
    if (full.length > 0)
      return void (await (full.every(({ places }) => places <= 0) && this.#rest(full, HORIZON_MS)));
    if (sharesPool && this.#run.wanted(false) === 0) return void (await this.#rest()); // The wait would take a handler's connection.
    return void (await this.#link.once(waitCall(this.#settings.queues.map(([name]) => name)), [
      wait,
      group,
    ]));
  }

  /**
   * Returns false if the queues have nothing.
   * @param {Queue[]} queues
   * @param {string} wait
   */
  async #pop(queues, wait, most = Infinity) {
    const { group, lease: time, fair, pop, popLimit, sharesPool, isWorker } = this.#settings;
    const batch = queues[0]?.batch;
    const size = Math.min(
      most,
      batch ?? Math.min(Math.max(this.#wanted(), 1), popLimit, queues[0]?.places ?? 1),
    );
    const values = [
      queues.map(({ name }) => name),
      size,
      group,
      time,
      fair,
      batch ? BATCH_BYTES : POP_BYTES,
    ];
    const popped = await (pop ? pop(this.#link, values) : this.#next([...values, wait]));
    this.poppedAt = performance.now();
    if (!popped) return false;

    const { id, messages, bytes, json } = popped;
    const lease = new Lease(
      id,
      /** @type {Queue} */ (this.#queues.get(messages[0].queue)),
      messages.length,
      bytes,
    );
    if (batch) lease.json = json;

    // Several messages need the options to be put in order, and a retry to know if it is the last.
    // Any other need not wait for them, unless its handler takes the connection.
    // But no lease may wait here for the connection of a handler, because nobody would renew it or give it back.
    const needsOptions = sharesPool
      ? !this.#pool.exhausted
      : messages.length > 1 || messages[0].attempt > Math.min(1, lease.queue.retryLimit);
    if (needsOptions && lease.poppedAt > this.#optionsDue) await this.#readOptions();
    const suspect =
      this.#servers.hasMessagesTable &&
      !isWorker &&
      (await findSuspect(this.#link, lease.queue, group ?? '', messages));
    lease.poppedAt = performance.now();
    if (suspect) {
      this.#suspected = lease.queue;
      await this.#run.isolate(lease, messages, suspect);
    } else {
      this.#run.accept(lease, messages);
    }
    if (!needsOptions && lease.poppedAt > this.#optionsDue) await this.#readOptions();
    return true;
  }

  /** @param {any[]} values */
  async #next([names, ...values]) {
    const [{ lease_id: id, messages }] = await this.#link.once(nextCall(names), values);
    return id === null
      ? undefined
      : { id, messages: parseMessages(messages), bytes: messages.length, json: messages };
  }

  /** The view may be slow with many queues, and fails behind a router that lacks a node. Then the last values stay. */
  async #readOptions() {
    const { lease, retryDelay } = this.#settings;
    const start = performance.now();
    try {
      for (const row of await this.#link.once(OPTIONS, [
        [...this.#queues.keys()],
        lease,
        retryDelay,
      ]))
        this.#queues.get(row.queue)?.learn(row);
    } catch (error) {
      if (!this.#servers.extension.isRouter && !isPermanent(error))
        this.#settings.log('could not read the options of the queues:', error);
    }
    this.#optionsDue = start + Math.min(Math.max(1000, 20 * (performance.now() - start)), 10000);
  }
}

module.exports = { Feed };
