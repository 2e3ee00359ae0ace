// Acknowledging the messages of handlers that had no transaction, many in one statement.
// A lane counts its acks that are under way, as its next transaction must not commit before them.
'use strict';

const { ackMany } = require('../db/acks');
const { halves } = require('../rules/answers');
const { SQLSTATE, sqlstate } = require('../rules/errors');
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
  #listeners;
  /** @type {Ack[]} */
  #outbox = [];
  #isFlushing = false;

  /**
   * @param {import('./run').Services} services
   * @param {import('../db/own_statements').OwnStatements} statements
   * @param {object} listeners
   * @param {(lease: Lease, count: number) => void} listeners.onAnswered For each lease, when acks
   *   have been committed or given up.
   * @param {() => void} listeners.onAcked Once after that.
   * @param {(lease: Lease) => void} listeners.onLost The acks of this lease were given up.
   */
  constructor(services, statements, listeners) {
    this.#services = services;
    this.#statements = statements;
    this.#listeners = listeners;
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
      await this.#sendAcks(acks, (sql, values) => this.#statements.query(sql, values));
    } catch (error) {
      // If the error is permanent, or the run has stopped reconnecting, halving would not help. A
      // single ack is retried in the background, so that later acks do not wait for it.
      if (this.#statements.isHopeless(error)) this.#giveUp(acks, error);
      else if (acks.length === 1) this.#ackAlone(acks);
      else for (const half of halves(acks)) await this.#ackTogether(half);
    }
  }

  /**
   * Keeps trying the ack of a message that has failed by itself, as one that somebody has locked.
   * @param {Ack[]} acks
   */
  async #ackAlone(acks) {
    try {
      await this.#sendAcks(acks, (sql, values) => this.#statements.queryPatiently(sql, values));
    } catch (error) {
      this.#giveUp(acks, error);
    }
  }

  /**
   * Acknowledges messages in one statement, or throws its error.
   * @param {Ack[]} acks
   * @param {(sql: string, values: unknown[]) => Promise<any[]>} send
   */
  async #sendAcks(acks, send) {
    const idsByLease = groupByLease(acks);
    const { sql, values } = ackMany(idsByLease, this.#services.settings.group);
    try {
      this.#reportMissing(idsByLease, await send(sql, values));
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
    for (const lease of idsByLease.keys()) this.#listeners.onLost(lease);
    this.#finishAcks(acks, idsByLease);
  }

  /**
   * Notes that these acks are no longer under way, whether they have succeeded or not.
   * @param {Ack[]} acks
   * @param {IdsByLease} idsByLease The same acks.
   */
  #finishAcks(acks, idsByLease) {
    for (const { lane, id } of acks) {
      lane.unacked--;
      // The result was only kept for this ack, which stores it.
      lane.lease.outcomes.delete(id);
    }
    this.unacked -= acks.length;
    for (const [lease, ids] of idsByLease) this.#listeners.onAnswered(lease, ids.length);
    this.#listeners.onAcked();
  }
}

module.exports = { Acker };
