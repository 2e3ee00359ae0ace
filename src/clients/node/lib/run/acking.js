// Acknowledging the messages of handlers that had no transaction, many in one statement.
// A lane counts its acks that are under way, as its next transaction must not commit before them.
'use strict';

const { ackMany } = require('../db/acks');
const { halves } = require('../rules/answers');
const { Blameless, SQLSTATE, sqlstate } = require('../rules/errors');
const { nextTurn } = require('../time/clock');

/** @typedef {import('../db/acks').IdsByLease} IdsByLease */
/** @typedef {import('../rules/backlog').Lane} Lane */
/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../rules/lease').Message} Message */
/** @typedef {{ lane: Lane, id: string }} Ack */

/** @param {Ack[]} acks */
function groupByLease(acks) {
  /** @type {IdsByLease} */
  const idsByLease = new Map();
  for (const { lane, id } of acks) {
    const ids = idsByLease.get(lane.lease);
    if (ids) ids.push(id);
    else idsByLease.set(lane.lease, [id]);
  }
  return idsByLease;
}

/** An ack waits in the outbox while a statement is under way, and goes with the next one. */
class Acker {
  /** The number of acks that are not yet committed. */
  unacked = 0;
  #services;
  #statements;
  #answerer;
  /** @type {Ack[]} */
  #outbox = [];
  #isFlushing = false;

  /**
   * @param {import('./run').Services} services
   * @param {import('./answering').Answerer} answerer
   */
  constructor(services, answerer) {
    this.#services = services;
    this.#statements = answerer.statements;
    this.#answerer = answerer;
  }

  /**
   * Earlier jobs of a lane may have acks that are not yet committed. If a later job committed first
   * and the process crashed, those jobs would run again after it, out of order.
   * @param {Lane} lane
   */
  async untilEarlierAcked(lane) {
    await this.#answerer.until(() => lane.unacked === 0);
    if (lane.lostAck) throw new Blameless('an earlier job of its key could not be acknowledged');
  }

  /**
   * Acknowledges messages soon, together with all others that have ended by then.
   * @param {Lane} lane
   * @param {Message[]} messages
   */
  ack(lane, messages) {
    for (const message of messages) this.#outbox.push({ lane, id: message.message_id });
    lane.unacked += messages.length;
    this.unacked += messages.length;
    if (!this.#isFlushing) this.#flush();
  }

  /** Sends the collected acks, until no new ones have come. */
  async #flush() {
    this.#isFlushing = true;
    while (this.#outbox.length > 0) {
      await nextTurn(); // The jobs that end in this turn of the event loop join the statement.
      await this.#ackTogether(this.#outbox.splice(0));
    }
    this.#isFlushing = false;
  }

  /**
   * Tries the acks in one statement. If that fails, halving finds the message at fault.
   * @param {Ack[]} acks
   */
  async #ackTogether(acks) {
    try {
      await this.#sendAcks(acks, 'query');
    } catch (error) {
      // If the error is permanent, or the run has stopped reconnecting, halving would not help.
      if (this.#statements.isHopeless(error)) {
        this.#giveUp(acks, error);
      } else if (acks.length > 1) {
        for (const half of halves(acks)) await this.#ackTogether(half);
      } else {
        // Somebody may have locked this message, and later acks must not wait for it.
        this.#sendAcks(acks, 'queryPatiently').catch((last) => this.#giveUp(acks, last));
      }
    }
  }

  /**
   * Acknowledges messages in one statement, or throws its error.
   * @param {Ack[]} acks
   * @param {'query' | 'queryPatiently'} how
   */
  async #sendAcks(acks, how) {
    const idsByLease = groupByLease(acks);
    const { sql, values } = ackMany(idsByLease, this.#services.settings.group);
    try {
      this.#reportMissing(idsByLease, await this.#statements[how](sql, values));
    } catch (error) {
      // ackRepeated means that an earlier try has committed this ack, and only its reply was lost,
      // so it counts as a success. With several leases, the error does not say which lease it is
      // about, so it is thrown, and the caller tries again in halves.
      const isRepeated = sqlstate(error) === SQLSTATE.ackRepeated && idsByLease.size === 1;
      if (!isRepeated) throw error;
    }
    for (const [lease, ids] of idsByLease) lease.acked += ids.length;
    this.#finishAcks(acks, idsByLease);
  }

  /**
   * Logs each lease of which the server has acknowledged fewer messages than it was asked to.
   * @param {IdsByLease} idsByLease
   * @param {{ id: string, count: string }[]} rows
   */
  #reportMissing(idsByLease, rows) {
    const counts = new Map(rows.map(({ id, count }) => [id, Number(count)]));
    for (const [lease, ids] of idsByLease) {
      const missing = ids.length - Number(counts.get(lease.id));
      if (missing <= 0) continue;
      this.#services.log(
        `lease ${lease.id} no longer held ${missing} of its finished messages:`,
        new Error('they were deleted, or will be delivered again'),
        undefined,
        { queue: lease.policy.name },
      );
      // The whole lease may have ended. This makes its renewal due, which finds that out.
      lease.doubt();
    }
  }

  /**
   * Gives up acks, and with them their leases.
   * @param {Ack[]} acks
   * @param {unknown} error
   */
  #giveUp(acks, error) {
    const idsByLease = groupByLease(acks);
    this.#services.log(
      `could not acknowledge ${acks.length} messages, which will be delivered again:`,
      error,
    );
    // These jobs will run again, so the later jobs of their lanes must not commit before them.
    for (const { lane } of acks) lane.lostAck = true;
    for (const lease of idsByLease.keys()) this.#answerer.listeners.onLost(lease);
    this.#finishAcks(acks, idsByLease);
  }

  /**
   * Notes that these acks are no longer under way, whether they have succeeded or not.
   * @param {Ack[]} acks
   * @param {IdsByLease} idsByLease The same acks.
   */
  #finishAcks(acks, idsByLease) {
    for (const { lane } of acks) lane.unacked--;
    this.unacked -= acks.length;
    for (const [lease, ids] of idsByLease) this.#answerer.noteAnswered(lease, ids);
    this.#answerer.listeners.onAcked();
  }
}

module.exports = { Acker };
