// Answering messages outside the transactions of handlers.
'use strict';

const { BRIEFLY } = require('../db/acks');
const { suspendStatement } = require('../db/journal');
const { OwnStatements } = require('../db/own_statements');
const {
  LONG_JOB_ADVICE,
  isPermanent,
  mentionsBigInt,
  outgrowsTransaction,
  fullReason,
} = require('../rules/errors');
const { idsOf } = require('../rules/lease');
const { Acker } = require('./acking');
const { Deaths } = require('./deaths');
const { failureText, logAbout } = require('../call/log');

/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../rules/lease').Message} Message */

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

const BIGINT_ADVICE =
  'the message has a large integer, which arrives as a BigInt; ' +
  "with the option largeIntegers: 'number' it is a Number";

/**
 * It knows which leases are held, and sends nacks, rejects and releases one by one. Acks go through
 * its Acker. None of its methods fails: a message whose answer is given up returns to its queue
 * when the lease ends.
 */
class Answerer {
  /** @type {Set<Lease>} Those with a message that is not yet answered. */
  leases = new Set();
  #services;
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
    this.statements = new OwnStatements(services, { isUrgent: true });
    this.deaths = new Deaths(services);
    this.acker = new Acker(services, this.statements, {
      ...listeners,
      onAnswered: (lease, count) => this.#noteAnswered(lease, count),
    });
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
      // A permanent error means that the delay is wrong. Any other is not the job's fault.
      if (!isPermanent(error)) throw error;
      const log = logAbout(this.#services.log, lease, messages);
      log(failureText(lease.policy.name, messages[0]), error);
      return this.#sendNack(lease, messages, error);
    });
    return this.#answer(lease, messages, sent);
  }

  /**
   * Like release(), until a sleep or a wait is over.
   * @param {Lease} lease
   * @param {Message} message
   * @param {string} name Of the sleep or the wait.
   */
  suspend(lease, message, name) {
    const statement = suspendStatement(lease, message.message_id, name);
    return this.#answer(lease, [message], this.statements.queryPatiently(statement, []));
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
      const log = logAbout(this.#services.log, lease, messages);
      log(`could not answer message ${id}, which will be delivered again:`, error);
    }
    this.#noteAnswered(lease, messages.length);
  }

  /**
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {unknown} delay
   */
  #sendRelease(lease, messages, delay) {
    return this.statements.queryPatiently(RELEASE, [lease.id, idsOf(messages), delay]);
  }

  /**
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  async #sendReject(lease, message, error) {
    const values = [lease.id, [message.message_id], this.#reason(message, error)];
    const [{ count }] = await this.statements.queryPatiently(REJECT, values);
    const wasStillOurs = count > 0;
    if (wasStillOurs) this.#reportDeath(lease, message, error);
  }

  /**
   * Sends a nack, and reports the messages that die of it.
   * @param {Lease} lease
   * @param {Message[]} messages
   * @param {unknown} error
   */
  async #sendNack(lease, messages, error) {
    const { servers, settings } = this.#services;
    const values = [lease.id, idsOf(messages), this.#reason(messages[0], error)];
    const backoff = [settings.retryDelay, messages[0].attempt, lease.policy.name];

    // NACK_AND_BACK_OFF computes the retry delay from the queue's options in qlog_queues. Through a
    // router, that view needs all nodes to be up, so the plain NACK leaves the delay to the queue.
    const [{ count }] = servers.extension.isRouter
      ? await this.statements.queryPatiently(NACK, values)
      : await this.statements.queryPatiently(NACK_AND_BACK_OFF, [...values, ...backoff]);
    const wereStillOurs = count > 0;
    // If they were deleted or their lease has ended, the nack has done nothing, and none has died.
    if (!wereStillOurs) return;
    for (const message of messages) {
      if (lease.policy.isLast(message.attempt)) this.#reportDeath(lease, message, error);
    }
  }

  /**
   * Returns the reason to store. It names the way out if the job's transaction or a BigInt seems to
   * be the cause.
   * @param {Message} message
   * @param {unknown} error
   */
  #reason(message, error) {
    const { mode, settings } = this.#services;
    if (mode.advisesOnLongJobs && outgrowsTransaction(error))
      return fullReason(error, LONG_JOB_ADVICE);
    const diedOfBigInt =
      settings.largeIntegers === 'bigint' && mentionsBigInt(error) && mode.hasBigInt(message);
    return fullReason(error, diedOfBigInt ? BIGINT_ADVICE : undefined);
  }

  /**
   * Tells the log and the hook of a new dead letter. The mode of the class Worker turns this off.
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  #reportDeath(lease, message, error) {
    if (!this.#services.mode.reportsDeaths) return;
    const { message_id: id, attempt } = message;
    const queue = lease.policy.name;
    // The log gets the reason in one line.
    const [withoutStack] = this.#reason(message, error).split('\n  at ');
    const reason = withoutStack.replaceAll('\n', ', ');
    const text = `message ${id} is dead: queue "${queue}", attempt ${attempt}: ${reason}`;
    logAbout(this.#services.log, lease, [message])(text, error, 'error');
    this.deaths.report(lease, message, error);
  }
}

module.exports = { Answerer };
