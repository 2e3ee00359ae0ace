// The messages that a worker has popped and not yet started, and how many more it should pop.
'use strict';

const { parseMessages } = require('../db/json');

/** @typedef {import('../run/popping').Delivery} Delivery */
/** @typedef {import('./lease').Queue} Queue */

const HORIZON_MS = 50; // The worker pops ahead what it will start in this time.
const STALE_MS = 250; // After this time, another worker is likely to start a message sooner.
const MOST_AHEAD = 2000;
const MOST_BYTES = 8 << 20;
const BUSY_POOL = 10; // This many transactions within the horizon would wait for each other in one lease.

/** Messages that one slot works off in order: those of a key, a batch, or a single one. */
class Lane {
  /** The acks of its messages that are not yet committed. */
  unacked = 0;
  /** One of them was given up. */
  broken = false;
  /** @type {Set<string> | undefined} The ordered partitions whose later messages have gone back with a failed one. */
  halted;
  /** Its messages that have failed since the last success. */
  nacksInRow = 0;
  /** @type {Delivery[][] | undefined} While its batch is tried in halves, those that are to be put off. */
  failedParts;

  /**
   * @param {Lease} lease
   * @param {Delivery[]} messages
   */
  constructor(lease, messages) {
    this.lease = lease;
    this.messages = messages;
  }
}

class Lease {
  /** @type {Lane[]} Those that wait for a slot. */
  lanes = [];
  /** The lanes that have a slot. */
  running = 0;
  acked = 0;
  /** The messages that have had their answer, of whatever kind. */
  answered = 0;
  /** @type {Map<string, import('../run/recording').JobRecord>} The outcomes that wait for their ack, by message id. */
  records = new Map();
  lost = false;
  poppedAt = performance.now();
  renewedAt = this.poppedAt;
  /** @type {number | undefined} Its time, once a renewal has told it. */
  lastsMs;
  /** @type {number | undefined} Replaces the usual time of the next renewal. */
  renewAt;
  /** @type {string | undefined} The messages of a batch, as they were popped. */
  json;
  /** @type {Map<string, Delivery> | undefined} */
  #originals;
  #handedOut = false;

  /**
   * @param {string} id
   * @param {Queue} queue
   * @param {number} size
   * @param {number} bytes
   */
  constructor(id, queue, size, bytes) {
    this.id = id;
    this.queue = queue;
    this.size = size;
    this.bytes = bytes;
  }

  /**
   * Returns the messages for a call of the handler. The halves of a batch get copies, because the failed call may have changed the payloads.
   * @param {Delivery[]} messages
   */
  handOut(messages) {
    if (this.json === undefined || !this.#handedOut) {
      this.#handedOut = true;
      return messages;
    }
    const originals = (this.#originals ??= new Map(
      parseMessages(this.json).map((message) => [message.message_id, message]),
    ));
    return /** @type {Delivery[]} */ (
      structuredClone(messages.map(({ message_id: id }) => originals.get(id)))
    );
  }

  /**
   * The time at which this part of the lease has passed.
   * @param {number} part
   */
  timeAt(part) {
    return this.renewedAt + part * (this.lastsMs ?? this.queue.leaseMs);
  }

  /** @param {number} now */
  isStale(now) {
    return now - this.poppedAt > STALE_MS;
  }
}

class Backlog {
  /** @type {Lease[]} Those with waiting lanes, oldest first. */
  #leases = [];
  #messages = 0;
  #bytes = 0;
  #batches = 0;
  #concurrency;

  // The jobs that ended in this horizon and in the last, of those that took less than one. Slow jobs are popped for free slots only.
  #quick = 0;
  #lastQuick = 0;
  #commits = 0;
  #lastCommits = 0;
  #horizonAt = performance.now();

  /** @param {number} concurrency */
  constructor(concurrency) {
    this.#concurrency = concurrency;
  }

  /** The messages that may wait. */
  get ahead() {
    const quick = Math.max(this.#quick, this.#lastQuick);
    return quick < 2 ? 0 : Math.min(quick, MOST_AHEAD);
  }

  /** An older server commits the answers to one lease in turn. So transactions share a sync only if they come from different leases. */
  get #spreads() {
    return Math.max(this.#commits, this.#lastCommits) >= BUSY_POOL;
  }

  /**
   * How many messages to pop now.
   * @param {number} free The slots without work.
   */
  wanted(free) {
    const { ahead } = this;
    const step = Math.ceil(ahead / (this.#spreads ? Math.max(this.#concurrency, 2) : 2));
    const fits = this.#messages + step <= ahead && this.#bytes < MOST_BYTES && this.#batches === 0;
    return Math.min(Math.max(free, fits ? step : 0), MOST_AHEAD / 2);
  }

  /**
   * @param {Lease} lease
   * @param {Delivery[]} messages In the order of the pop, which is partition by partition.
   */
  add(lease, messages) {
    const { queue, lanes } = lease;
    if (queue.batch) {
      lanes.push(new Lane(lease, messages));
      this.#batches++;
    } else {
      /** @type {Map<string, Lane>} */
      const keys = new Map();
      for (const message of messages) {
        const ordered = queue.orders(message.partition);
        const lane = ordered ? keys.get(message.partition) : undefined;
        if (lane) lane.messages.push(message);
        else lanes.push(new Lane(lease, [message]));
        if (ordered && !lane) keys.set(message.partition, lanes[lanes.length - 1]);
      }
    }
    queue.lanes += lanes.length;
    this.#leases.push(lease);
    this.#messages += messages.length;
    this.#bytes += lease.bytes;
  }

  /** Returns the next lane to start. */
  take() {
    let lease = this.#leases[0];
    if (!lease) return undefined;
    if (lease.running > 0 && this.#spreads) {
      for (const other of this.#leases) if (other.running < lease.running) lease = other;
    }
    const lane = /** @type {Lane} */ (lease.lanes.shift());
    this.#forget(lease, [lane]);
    return lane;
  }

  /**
   * Removes waiting lanes, and returns them.
   * @param {(lease: Lease) => boolean} ofLease
   * @param {(lane: Lane) => boolean} which
   */
  remove(ofLease, which = () => true) {
    return this.#leases.filter(ofLease).flatMap((lease) => {
      const removed = lease.lanes.filter(which);
      if (removed.length === 0) return [];
      lease.lanes = lease.lanes.filter((lane) => !which(lane));
      lease.queue.lanes -= removed.length;
      this.#forget(lease, removed);
      this.#quick = this.#lastQuick = 0; // It was too much.
      return removed;
    });
  }

  /**
   * @param {number} milliseconds How long a call of a handler has taken.
   * @param {boolean} committed It had a transaction, on such an older server.
   */
  count(milliseconds, committed) {
    if (milliseconds >= HORIZON_MS) return;
    this.#quick++;
    if (committed) this.#commits++;
  }

  /**
   * Begins a new horizon.
   * @param {number} now
   */
  tick(now) {
    const scale = Math.min(1, (1.2 * HORIZON_MS) / (now - this.#horizonAt)); // The tick may be late.
    this.#lastQuick = Math.floor(this.#quick * scale);
    this.#lastCommits = this.#commits * scale;
    this.#quick = this.#commits = 0;
    this.#horizonAt = now;
  }

  /**
   * @param {Lease} lease
   * @param {Lane[]} lanes They have left it.
   */
  #forget(lease, lanes) {
    for (const lane of lanes) this.#messages -= lane.messages.length;
    if (lease.lanes.length > 0) return;
    this.#leases.splice(this.#leases.indexOf(lease), 1);
    this.#bytes -= lease.bytes;
    if (lease.queue.batch) this.#batches--;
  }
}

module.exports = { Backlog, Lease, Lane, HORIZON_MS };
