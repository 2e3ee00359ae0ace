// A queue that a worker serves: its handler, and the options on the server that matter to the worker.
'use strict';

const OPTIONS = `SELECT queue, coalesce(options->>'ordered', 'false') AS ordered, coalesce(options->>'partition_concurrency', '0') AS concurrency,
                        coalesce(options->>'retry_limit', '3') AS retries,
                        1000 * extract(epoch FROM coalesce($2::interval, (options->>'lease')::interval, '60 s')) AS lease,
                        1000 * extract(epoch FROM coalesce((options->>'retry_delay')::interval, $3::interval)) AS delay
                 FROM qlog.qlog_queues WHERE queue = ANY ($1)`;

class Queue {
  /** Its handlers change the role or the settings where the worker cannot see it. */
  guardsAcks = false;
  /** Its lanes that wait for a slot or have one. */
  lanes = 0;

  // Until the options are read, these are the values that are safe with any.
  leaseMs = 1000;
  retryLimit = 0;
  retryDelayMs = 1000;
  #known = false;
  #ordersDefault = true;
  #ordersNamed = true;

  /**
   * @param {string} name
   * @param {import('../run/run').Handling} handling
   */
  constructor(name, { handler, batch, timeout, parse, outcomes, concurrency = Infinity }) {
    this.name = name;
    this.handler = handler;
    this.batch = batch;
    this.timeout = timeout;
    this.parse = parse;
    this.outcomes = outcomes;
    this.concurrency = concurrency;
  }

  /** How many more lanes it may have. */
  get places() {
    return this.concurrency - this.lanes;
  }

  /** @param {number} attempt */
  isLast(attempt) {
    return this.#known && attempt > this.retryLimit;
  }

  /** @param {Record<string, string>} row A row of OPTIONS. */
  learn({ ordered, concurrency, retries, lease, delay }) {
    this.#ordersDefault = ordered === 'true';
    this.#ordersNamed = concurrency === '0';
    this.retryLimit = Number(retries) < 0 ? Infinity : Number(retries);
    this.leaseMs = Number(lease);
    this.retryDelayMs = Number(delay);
    this.#known = true;
  }

  /** @param {string} partition */
  orders(partition) {
    return partition === '' ? this.#ordersDefault : this.#ordersNamed;
  }
}

module.exports = { Queue, OPTIONS };
