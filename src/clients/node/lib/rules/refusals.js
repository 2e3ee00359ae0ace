// What a run holds back after a job has thrown Unavailable, or has paused its key.
//
// The server pauses the queue or the key only when it gets that job's answer. Until then nothing is
// popped. The messages that were popped before, and would call the same service, go back.
'use strict';

/** @typedef {import('./lease').Lease} Lease */
/** @typedef {import('./lease').Policy} Policy */

// Pops wait at most so long for an answer, as its message may be locked for long.
const ANSWER_PATIENCE_MS = 1000;
// As on the server, so many keys that are refused without a success in between show an outage.
const OUTAGE_KEYS = 3;

class Refusal {
  isAnswered = false;
  /** Refusals.add() sets this in an outage. Otherwise only the keys are meant. */
  isForQueue = false;
  #at;

  /**
   * @param {import('./answers').BackOff} backOff
   * @param {Lease} lease
   * @param {import('./lease').Message[]} messages
   * @param {number} now
   */
  constructor({ seconds, onlyPartition }, { policy }, messages, now) {
    this.#at = now;
    this.endsAt = now + 1000 * seconds;
    this.policy = policy;
    this.onlyPartition = onlyPartition;
    this.keys = messages.map(({ partition }) => partition);
  }

  /** @param {number} now */
  isOnItsWay(now) {
    return !this.isAnswered && now < this.#at + ANSWER_PATIENCE_MS;
  }

  /**
   * Notes in a lease which of its messages must not start.
   * @param {Lease} lease
   */
  mark(lease) {
    if (lease.policy !== this.policy) return;
    if (this.isForQueue) {
      lease.isRefused = true;
      return;
    }
    // The messages of the default partition share no key, so the server lets them go on.
    const held = this.keys.filter((key) => key !== '' || this.policy.orders(''));
    lease.refusedPartitions = new Set([...(lease.refusedPartitions ?? []), ...held]);
  }
}

/** The refusals that the server did not know when the last pop began. */
class Refusals {
  /** @type {Refusal[]} */
  #recent = [];
  /** @type {Map<Policy, Set<string>>} The keys of each queue, until a job succeeds. */
  #keysInARow = new Map();

  /** @param {Refusal} refusal */
  add(refusal) {
    this.#recent.push(refusal);
    if (refusal.onlyPartition) return;
    const inARow = this.#keysInARow.get(refusal.policy) ?? new Set();
    this.#keysInARow.set(refusal.policy, inARow);
    if (inARow.size < OUTAGE_KEYS) for (const key of refusal.keys) inARow.add(key);
    refusal.isForQueue = inARow.has('') || inARow.size >= OUTAGE_KEYS;
  }

  /** @param {Policy} policy */
  noteSuccess(policy) {
    this.#keysInARow.delete(policy);
  }

  /**
   * Might a pop still bring messages that the server is about to hold back?
   * @param {() => number} readClock It is asked only after a refusal, as this runs for every job.
   */
  delayPops(readClock) {
    return this.#recent.some((refusal) => refusal.isOnItsWay(readClock()));
  }

  /**
   * A pop begins. The server applies to it the refusals that it knows.
   * @param {() => number} readClock
   */
  notePop(readClock) {
    this.#recent = this.#recent.filter((refusal) => refusal.isOnItsWay(readClock()));
  }

  /**
   * Marks a new lease, whose pop may have overtaken an answer.
   * @param {Lease} lease
   */
  mark(lease) {
    for (const refusal of this.#recent) {
      // A pop can wait on the server, and what it brings after the end of the pause may run.
      if (lease.poppedAt < refusal.endsAt) refusal.mark(lease);
    }
  }
}

module.exports = { Refusal, Refusals };
