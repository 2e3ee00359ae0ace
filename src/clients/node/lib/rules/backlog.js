// The messages that a run has popped and not yet started, and which of them starts next.
'use strict';

/** @typedef {import('./lease').Lease} Lease */
/** @typedef {import('./lease').Message} Message */

/** Calls that one slot makes in order: for an ordered partition, a batch, or a single message. */
class Lane {
  /** The number of its acks that are not yet committed. */
  unacked = 0;
  /** One of its acks was given up, so its later jobs must not commit. */
  lostAck = false;
  /** @type {Set<string> | undefined} The ordered partitions in which a message has gone back. */
  halted;
  /** The number of its messages that have failed since the last success. */
  nacksInARow = 0;
  #hasStarted = false;

  /**
   * @param {Lease} lease
   * @param {Message[]} messages
   */
  constructor(lease, messages) {
    this.lease = lease;
    this.messages = messages;
  }

  /** Removes the messages of the next call, and returns them. */
  takeNext() {
    this.#hasStarted = true;
    return this.messages.splice(0, this.lease.policy.batch ?? 1);
  }

  /**
   * Notes that messages have gone back to the server. Later ones must not overtake them.
   * @param {Message[]} messages
   */
  haltAfter(messages) {
    for (const { partition } of messages) {
      if (!this.lease.policy.orders(partition)) continue;
      this.halted ??= new Set();
      this.halted.add(partition);
    }
  }

  /**
   * Should the remaining messages go back to the server, and not start?
   * @param {number} now
   * @param {number} freeSlots
   */
  mustGoBack(now, freeSlots) {
    if (this.lease.lost || this.lease.refusesAny(this.messages)) return true;
    const mayHaveExpired = now > this.lease.timeAt(1);

    // A lane that has just got its slot runs at least one call, so that it makes progress even
    // under a very short lease. But if the process has stood still, another worker may have it.
    if (!this.#hasStarted) return mayHaveExpired && this.lease.isStale(now);

    // A lease is stale if it was popped a while ago. If no slot is free either, the rest of this
    // lane would keep the messages of others from being popped.
    const holdsUpOthers = this.lease.isStale(now) && freeSlots === 0;
    // `halted` is set once an ordered message has gone back. The rest must not overtake its retry.
    return this.halted !== undefined || mayHaveExpired || holdsUpOthers;
  }
}

/**
 * Divides a pop into lanes: one for a batch, or else one for each ordered partition, and one for
 * each other message.
 * @param {Lease} lease
 * @param {Message[]} messages
 */
function lanesOf(lease, messages) {
  if (lease.policy.batch) return [new Lane(lease, messages)];
  const lanes = [];
  /** @type {Map<string, Lane>} */
  const byPartition = new Map();
  for (const message of messages) {
    const isOrdered = lease.policy.orders(message.partition);
    const existing = isOrdered ? byPartition.get(message.partition) : undefined;
    if (existing) {
      existing.messages.push(message);
    } else {
      const lane = new Lane(lease, [message]);
      lanes.push(lane);
      if (isOrdered) byPartition.set(message.partition, lane);
    }
  }
  return lanes;
}

class Backlog {
  /** What waits for a slot. The bytes of a lease count until its last lane has left. */
  waiting = { messages: 0, bytes: 0, batches: 0 };
  /** @type {Lease[]} Those with waiting lanes, oldest first. */
  #leases = [];

  /**
   * @param {Lease} lease
   * @param {Message[]} messages In the order of the pop.
   */
  add(lease, messages) {
    lease.lanes = lanesOf(lease, messages);
    lease.policy.lanes += lease.lanes.length;
    this.#leases.push(lease);
    this.waiting.messages += messages.length;
    this.waiting.bytes += lease.bytes;
    if (lease.policy.batch) this.waiting.batches++;
  }

  /** Removes the first lane of the oldest lease, and returns it. */
  take() {
    const lane = this.#leases[0]?.lanes.shift();
    if (lane) this.#subtract(lane.lease, [lane]);
    return lane;
  }

  /**
   * Removes waiting lanes that will not start, and returns them.
   * @param {(lease: Lease) => boolean} ofLease Chooses the leases.
   * @param {(lane: Lane) => boolean} which Chooses among their lanes.
   */
  remove(ofLease, which = () => true) {
    const all = [];
    for (const lease of this.#leases.filter(ofLease)) {
      const removed = lease.lanes.filter(which);
      if (removed.length === 0) continue;
      lease.lanes = lease.lanes.filter((lane) => !which(lane));
      lease.policy.lanes -= removed.length;
      this.#subtract(lease, removed);
      all.push(...removed);
    }
    return all;
  }

  /**
   * Updates the counts after lanes have left a lease.
   * @param {Lease} lease
   * @param {Lane[]} lanes
   */
  #subtract(lease, lanes) {
    for (const lane of lanes) this.waiting.messages -= lane.messages.length;
    // The rest is counted for the lease as a whole, until its last lane has left.
    if (lease.lanes.length > 0) return;
    this.#leases.splice(this.#leases.indexOf(lease), 1);
    this.waiting.bytes -= lease.bytes;
    if (lease.policy.batch) this.waiting.batches--;
  }
}

module.exports = { Backlog, Lane };
