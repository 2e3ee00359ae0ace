// Answering messages outside the transactions of handlers.
'use strict';

const { BRIEFLY, ackMany } = require('../db/acks');
const { OwnStatements } = require('../db/own_statements');
const { halves } = require('../rules/answers');
const { answerPauseMs } = require('../rules/backoff');
const { SQLSTATE, isPermanent, mentionsBigInt, reasonOf, sqlstate } = require('../rules/errors');
const { idsOf } = require('../rules/lease');
const { nextTurn, sleep } = require('../time/timers');
const { failureText } = require('./log');

/** @typedef {import('../db/acks').IdsByLease} IdsByLease */
/** @typedef {import('../rules/backlog').Lane} Lane */
/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../rules/lease').Message} Message */
/** @typedef {{ lane: Lane, id: string }} Ack */

const RELEASE = `SELECT qlog.queue_release($1, $2, delay => $3) FROM ${BRIEFLY}`;
const REJECT = `SELECT qlog.queue_reject($1, $2, reason => $3) AS count FROM ${BRIEFLY}`;
const NACK = `SELECT qlog.queue_nack($1, $2, reason => $3) AS count FROM ${BRIEFLY}`;

// The runner's retryDelay ($4) doubles with each attempt ($5), up to the queue's limit, less its
// jitter. For a queue with its own retry_delay, retry_after is NULL, and the queue decides.
const NACK_AND_BACK_OFF = `
  SELECT qlog.queue_nack($1, $2, reason => $3, retry_after => (
    SELECT least($4::interval * 2 ^ least($5::int - 1, 20),
                 coalesce((options->>'retry_delay_max')::interval, greatest('1 h', $4::interval)))
           * (1 - random() * coalesce((options->>'retry_jitter')::int, 0) / 100)
    FROM qlog.qlog_queues WHERE queue = $6 AND options->'retry_delay' IS NULL)) AS count
  FROM ${BRIEFLY}`;

const MOST_TRIES = 5;
const BIGINT_ADVICE =
  'the message has a large integer, which arrives as a BigInt; ' +
  "with the option largeIntegers: 'number' it is a Number";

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

/**
 * It sends nacks, rejects and releases one by one, and collects acks, of which many share a
 * statement. None of its methods fails: a message whose answer is given up returns to its queue
 * when the lease ends.
 */
class Answerer {
  /** @type {Set<Lease>} Those with a message that is not yet answered. */
  leases = new Set();
  /** The number of acks that are not yet committed. */
  unacked = 0;
  #services;
  #listeners;
  /** @type {Ack[]} Those that wait for the next statement. */
  #outbox = [];
  #isFlushing = false;
  /** @type {(() => void)[]} */
  #waiters = [];

  /**
   * @param {import('./run').Services} services
   * @param {object} listeners
   * @param {() => void} listeners.onAcked Acks have been committed or given up.
   * @param {(lease: Lease) => void} listeners.onLost The acks of this lease were given up.
   */
  constructor(services, listeners) {
    this.#services = services;
    this.#listeners = listeners;
    this.statements = new OwnStatements(services, { isUrgent: true });
  }

  /**
   * Waits for a condition that an answer brings about.
   * @param {() => boolean} condition
   */
  async until(condition) {
    while (!condition()) {
      await new Promise((resolve) => {
        this.#waiters.push(() => resolve(undefined));
      });
    }
  }

  /**
   * Notes that messages of a lease need no further answer.
   * @param {Lease} lease
   * @param {number} count
   */
  #noteAnswered(lease, count) {
    lease.answered += count;
    if (lease.answered === lease.size) this.leases.delete(lease);
    if (this.#waiters.length === 0) return;
    for (const wake of this.#waiters.splice(0)) wake();
  }

  /**
   * Notes that the transaction of a handler has committed the ack of these messages.
   * @param {Lease} lease
   * @param {Message[]} messages
   */
  noteCommitted(lease, messages) {
    for (const message of messages) lease.outcomes.delete(message.message_id);
    lease.acked += messages.length;
    this.#noteAnswered(lease, messages.length);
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
      await this.#sendAcks(acks, (sql, values) => this.statements.query(sql, values));
    } catch (error) {
      if (this.#isHopeless(error)) this.#giveUp(acks, error);
      else if (acks.length === 1)
        this.#ackAlone(acks); // Later acks do not wait for it.
      else for (const half of halves(acks)) await this.#ackTogether(half);
    }
  }

  /**
   * Keeps trying the ack of a message that has failed by itself, as one that somebody has locked.
   * @param {Ack[]} acks
   */
  async #ackAlone(acks) {
    try {
      await this.#sendAcks(acks, (sql, values) => this.#sendPatiently(sql, values));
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
      // An earlier try has committed the ack with its outcomes, and only its reply was lost.
      // With several leases, the error does not say of which one that is true.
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
      );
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
      lane.lease.outcomes.delete(id);
    }
    this.unacked -= acks.length;
    for (const [lease, ids] of idsByLease) this.#noteAnswered(lease, ids.length);
    this.#listeners.onAcked();
  }

  /**
   * Gives messages back without counting an attempt.
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {string} [delay]
   */
  async release(lease, messages, delay) {
    if (messages.length === 0) return;
    await this.#answer(lease, messages, this.#sendRelease(lease, messages, delay));
  }

  /**
   * Like release(), for a delay that a handler has chosen. If the server refuses it, the job fails.
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {unknown} delay
   */
  snooze(lease, messages, delay) {
    const sent = this.#sendRelease(lease, messages, delay).catch((error) => {
      if (!isPermanent(error)) throw error;
      this.#services.log(failureText(lease.policy.name, messages[0]), error);
      return this.#sendNack(lease, messages, error);
    });
    return this.#answer(lease, messages, sent);
  }

  /**
   * Makes a message a dead letter.
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  reject(lease, message, error) {
    return this.#answer(lease, [message], this.#sendReject(lease, message, error));
  }

  /**
   * Counts an attempt of a message, which is then retried or dies.
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  nack(lease, message, error) {
    return this.#answer(lease, [message], this.#sendNack(lease, [message], error));
  }

  /**
   * Waits for the statement of an answer. Even if that fails, the messages count as answered.
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {Promise<unknown>} sent
   */
  async #answer(lease, messages, sent) {
    try {
      await sent;
    } catch (error) {
      const id = messages[0].message_id;
      this.#services.log(`could not answer message ${id}, which will be delivered again:`, error);
    }
    this.#noteAnswered(lease, messages.length);
  }

  /**
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {unknown} delay
   */
  #sendRelease(lease, messages, delay) {
    return this.#sendPatiently(RELEASE, [lease.id, idsOf(messages), delay]);
  }

  /**
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  async #sendReject(lease, message, error) {
    const values = [lease.id, [message.message_id], this.#reason(message, error)];
    const [{ count }] = await this.#sendPatiently(REJECT, values);
    const wasStillOurs = count > 0;
    if (wasStillOurs) this.#logDeath(lease, message, error);
  }

  /**
   * Sends a nack, and logs the messages that die of it.
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {unknown} error
   */
  async #sendNack(lease, messages, error) {
    const { servers, settings } = this.#services;
    const values = [lease.id, idsOf(messages), this.#reason(messages[0], error)];
    const backoff = [settings.retryDelay, messages[0].attempt, lease.policy.name];

    // Through a router, the look at the queue's options would need every node.
    const [{ count }] = servers.extension.isRouter
      ? await this.#sendPatiently(NACK, values)
      : await this.#sendPatiently(NACK_AND_BACK_OFF, [...values, ...backoff]);
    const wereStillOurs = count > 0;
    if (!wereStillOurs) return;
    for (const message of messages) {
      if (lease.policy.isLast(message.attempt)) this.#logDeath(lease, message, error);
    }
  }

  /**
   * Returns the reason to store. If a BigInt seems to be the cause, it names the way out.
   * @param {Message} message
   * @param {unknown} error
   */
  #reason(message, error) {
    const { mode, settings } = this.#services;
    const diedOfBigInt =
      settings.largeIntegers === 'bigint' && mentionsBigInt(error) && mode.hasBigInt(message);
    return reasonOf(error, diedOfBigInt ? BIGINT_ADVICE : undefined);
  }

  /**
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  #logDeath({ policy }, message, error) {
    if (!this.#services.mode.logsDeaths) return;
    const { message_id: id, attempt } = message;
    const [withoutStack] = this.#reason(message, error).split('\n  at ');
    const reason = withoutStack.replaceAll('\n', ', ');
    const text = `message ${id} is dead: queue "${policy.name}", attempt ${attempt}: ${reason}`;
    this.#services.log(text, error, 'error');
  }

  /**
   * No other try of the statement can succeed.
   * @param {unknown} error
   */
  #isHopeless(error) {
    return isPermanent(error) || Boolean(this.statements.givenUp);
  }

  /**
   * Tries a statement a few times, or for as long as it meets a lock. Other statements pass it
   * meanwhile.
   * @param {string} sql
   * @param {unknown[]} values
   */
  async #sendPatiently(sql, values) {
    let triesLeft = MOST_TRIES;
    for (let failures = 1; ; failures++) {
      try {
        return await this.statements.query(sql, values);
      } catch (error) {
        if (sqlstate(error) !== SQLSTATE.locked) triesLeft--;
        if (triesLeft === 0 || this.#isHopeless(error)) throw error;
      }
      await sleep(answerPauseMs(failures));
    }
  }
}

module.exports = { Answerer };
