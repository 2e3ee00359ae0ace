// How much a run pops, and from which queues.
//
// It always pops for its free slots. If jobs are quick, it also pops ahead as many as it will start
// within the horizon, so that no slot waits for a round trip.
'use strict';

/** @typedef {import('./lease').Policy} Policy */

const HORIZON_MS = 50;
const AHEAD_MAX = 2000;
const POP_MAX = 1000;
const WAITING_BYTES_MAX = 8 << 20;
const UNACKED_MAX = 4000;
const MANY_COMMITS = 10; // within one horizon

/** Counts the calls that took less than a horizon, in the current horizon and in the last. */
class Throughput {
  #quick = 0;
  #lastQuick = 0;
  #commits = 0;
  #lastCommits = 0;
  #beganAt;

  /** @param {number} now */
  constructor(now) {
    this.#beganAt = now;
  }

  /** How many messages may wait for a slot. A single quick call proves nothing. */
  get ahead() {
    const quick = Math.max(this.#quick, this.#lastQuick);
    return quick < 2 ? 0 : Math.min(quick, AHEAD_MAX);
  }

  /**
   * Should the slots work on different leases? A server before 1.3 commits the answers to one lease
   * in turn, so transactions share a sync only if they come from different leases.
   */
  get spreadsLeases() {
    return Math.max(this.#commits, this.#lastCommits) >= MANY_COMMITS;
  }

  /**
   * @param {number} tookMs How long a call of a handler has taken.
   * @param {boolean} committedInTurn It had a transaction, on a server before 1.3.
   */
  count(tookMs, committedInTurn) {
    if (tookMs >= HORIZON_MS) return;
    this.#quick++;
    if (committedInTurn) this.#commits++;
  }

  /** Messages had to go back, so the count has promised too much. */
  distrust() {
    this.#quick = 0;
    this.#lastQuick = 0;
  }

  /**
   * Ends one period of counting calls, which should have lasted HORIZON_MS, and begins the next.
   * @param {number} now
   */
  tick(now) {
    // If the period was more than 20 % too long, its counts would overstate the rate of jobs, and
    // are scaled down.
    const scale = Math.min(1, (1.2 * HORIZON_MS) / (now - this.#beganAt));
    this.#lastQuick = Math.floor(this.#quick * scale);
    this.#lastCommits = this.#commits * scale;
    this.#quick = 0;
    this.#commits = 0;
    this.#beganAt = now;
  }
}

/**
 * @typedef {object} Load What a run has in hand.
 * @property {number} concurrency
 * @property {number} freeSlots
 * @property {number} unacked The acks that are not yet committed.
 * @property {{ messages: number, bytes: number, batches: number }} waiting For a slot.
 * @property {{ ahead: number, spreadsLeases: boolean }} throughput
 */

/**
 * Returns how many messages the free slots can take. Handlers must not outrun their acks.
 * @param {Load} load
 */
function roomInSlots({ freeSlots, unacked }) {
  return unacked > UNACKED_MAX ? 0 : freeSlots;
}

/**
 * Returns how many messages to pop now, if they may wait for a slot.
 * @param {Load} load
 */
function roomAhead({ concurrency, freeSlots, unacked, waiting, throughput }) {
  // Handlers must not outrun their acks.
  if (unacked > UNACKED_MAX) return 0;

  // throughput.ahead is how many messages may wait for a slot, and a step is one pop's share of
  // them. With two leases, one is popped while the other is worked off. With spreadsLeases, each
  // slot gets a lease, because a server before 1.3 runs the commits of one lease in turn.
  const leases = throughput.spreadsLeases ? Math.max(concurrency, 2) : 2;
  const step = Math.ceil(throughput.ahead / leases);
  // A further step must fit among the waiting messages. None is popped while a batch waits.
  const hasRoom =
    waiting.messages + step <= throughput.ahead &&
    waiting.bytes < WAITING_BYTES_MAX &&
    waiting.batches === 0;
  return Math.min(Math.max(freeSlots, hasRoom ? step : 0), POP_MAX);
}

/**
 * Returns how many messages to pop now.
 * @param {Load} load
 * @param {Policy[]} policies
 */
function roomFor(load, policies) {
  // Without retries, a message that waits here would become a dead letter if the process died.
  const mayWait = policies.every((policy) => policy.retryLimit > 0);
  return mayWait ? roomAhead(load) : roomInSlots(load);
}

/**
 * Returns the size of a pop from a group of queues.
 * @param {Policy[]} group
 * @param {number} wanted
 * @param {number} limit
 */
function popSize(group, wanted, limit) {
  const [first] = group; // The queues of a group agree in their batch and their places.
  // Without a queue, the pop only serves to get the server's error.
  if (!first) return 1;
  // A batch comes whole, however few slots are free.
  if (first.batch) return first.batch;
  // `places` is how many more calls the queue's own concurrency allows.
  return Math.min(Math.max(wanted, 1), limit, first.places);
}

/**
 * Divides the queues into groups that one pop can name, and keeps their order. A pop has one size,
 * so only neighbours with the same batch and without a concurrency of their own go together.
 * @param {Policy[]} policies
 */
function popGroups(policies) {
  /** @type {Policy[][]} */
  const groups = [];
  for (const policy of policies) {
    const group = groups.at(-1);
    const fits =
      group !== undefined &&
      group[0].batch === policy.batch &&
      group[0].concurrency === Infinity &&
      policy.concurrency === Infinity;
    if (fits) group.push(policy);
    else groups.push([policy]);
  }
  return groups;
}

module.exports = { HORIZON_MS, Throughput, popGroups, popSize, roomInSlots, roomFor };
