// Answering messages outside the transactions of handlers, and renewing leases until all their messages are answered.
'use strict';

const { setImmediate: nextTurn, setTimeout: sleep } = require('node:timers/promises');
const { failureText, isPermanent, reasonOf, stateOf } = require('../rules/errors');
const { Link } = require('../db/own_statements');
const { recordingAcks } = require('./recording');

/** @typedef {import('../rules/backlog').Lease} Lease */
/** @typedef {import('../rules/backlog').Lane} Lane */
/** @typedef {import('./popping').Delivery} Delivery */
/** @typedef {{ lane: Lane, id: string }} Ack */

// A message that somebody has locked, or a lease whose commit waits for a standby, must not hold up the others.
const BRIEFLY = "set_config('lock_timeout', '100', true)";

const ACK = `SELECT a.id, qlog.queue_ack(a.id, a.ids::uuid[]) AS count FROM ${BRIEFLY}, unnest($1::bigint[], $2::text[]) AS a (id, ids)`;
const RENEW = `SELECT a.id, 1000 * extract(epoch FROM qlog.queue_renew(a.id, a.time) - clock_timestamp()) AS ms
               FROM ${BRIEFLY}, unnest($1::bigint[], $2::interval[]) AS a (id, time)`;
const RELEASE = `SELECT qlog.queue_release($1, $2, delay => $3) FROM ${BRIEFLY}`;
const REJECT = `SELECT qlog.queue_reject($1, $2, reason => $3) AS count FROM ${BRIEFLY}`;
const NACK = `SELECT qlog.queue_nack($1, $2, reason => $3) AS count FROM ${BRIEFLY}`;

// retry_after is NULL for a queue that has a retry_delay, which leaves the wait to the queue.
const NACK_AND_BACK_OFF = `SELECT qlog.queue_nack($1, $2, reason => $3, retry_after => (
  SELECT least($4::interval * 2 ^ least($5::int - 1, 20), coalesce((options->>'retry_delay_max')::interval, greatest('1 h', $4::interval)))
         * (1 - random() * coalesce((options->>'retry_jitter')::int, 0) / 100)
  FROM qlog.qlog_queues WHERE queue = $6 AND options->'retry_delay' IS NULL)) AS count FROM ${BRIEFLY}`;

const LOCKED = '55P03';
const ACK_REPEATED = 'QL002';
const TRIES = 5;

/**
 * The time that a lease needs to outlast a stall of the event loop, or 0 if its usual time will do.
 * The limit keeps the messages of a dead worker from waiting too long.
 * @type {(lease: Lease, stallMs: number) => number}
 */
const stretched = ({ queue }, stallMs) =>
  stallMs > 0 && 2 * stallMs > queue.leaseMs
    ? Math.ceil(Math.min(2 * stallMs, 10 * queue.leaseMs))
    : 0;

class Answers {
  /** The acks that are not yet committed. */
  pending = 0;
  /** @type {Set<Lease>} Those with a message that is not yet answered. */
  leases = new Set();
  #settings;
  #servers;
  #run;
  #spare; // for renewals while the link is busy
  /** @type {Ack[]} */
  #acks = [];
  #flushing = false;
  #renewing = false;
  /** @type {(() => void)[]} */
  #waiters = [];

  /**
   * @param {import('./run').Services} services
   * @param {import('./run').Run} run
   */
  constructor(services, run) {
    this.#settings = services.settings;
    this.#servers = services.servers;
    this.#run = run;
    this.link = new Link(services, true);
    this.#spare = new Link(services, true);
  }

  /**
   * Waits for a condition that an answer brings about.
   * @param {() => boolean} condition
   */
  async until(condition) {
    while (!condition())
      await new Promise((resolve) => {
        this.#waiters.push(() => resolve(undefined));
      });
  }

  /**
   * Notes that messages need no further answer.
   * @param {Lease} lease
   * @param {number} count
   */
  note(lease, count) {
    lease.answered += count;
    if (lease.answered === lease.size) this.leases.delete(lease);
    if (this.#waiters.length > 0) for (const wake of this.#waiters.splice(0)) wake();
  }

  /**
   * Acknowledges messages soon, together with all others that have ended by then.
   * @param {Lane} lane
   * @param {Delivery[]} messages
   */
  ack(lane, messages) {
    for (const { message_id: id } of messages) this.#acks.push({ lane, id });
    lane.unacked += messages.length;
    this.pending += messages.length;
    if (!this.#flushing) this.#flush();
  }

  /**
   * Gives messages back without counting an attempt.
   * @param {Lease} lease
   * @param {Delivery[]} messages
   * @param {string} [delay]
   */
  async release(lease, messages, delay) {
    if (messages.length > 0)
      await this.#answer(lease, messages, (key) => this.#send(RELEASE, [...key, delay]));
  }

  /**
   * A delay that the server refuses counts as a failure.
   * @param {Lease} lease
   * @param {Delivery[]} messages
   * @param {unknown} delay
   */
  snooze(lease, messages, delay) {
    return this.#answer(lease, messages, (key) =>
      this.#send(RELEASE, [...key, delay]).catch((error) => {
        if (!isPermanent(error)) throw error;
        this.#settings.log(failureText(lease.queue.name, messages[0]), error);
        return this.#nack(key, lease, messages, error);
      }),
    );
  }

  /**
   * @param {Lease} lease
   * @param {Delivery} message
   * @param {unknown} error
   */
  reject(lease, message, error) {
    return this.#answer(lease, [message], async (key) => {
      const [{ count }] = await this.#send(REJECT, [...key, reasonOf(error)]);
      if (count > 0) this.#logDeath(lease, message, error);
    });
  }

  /**
   * A nack does nothing to a message that is no longer ours.
   * @param {Lease} lease
   * @param {Delivery} message
   * @param {unknown} error
   */
  nack(lease, message, error) {
    return this.#answer(lease, [message], (key) => this.#nack(key, lease, [message], error));
  }

  /**
   * Renews the leases of which a third has passed.
   * @param {number} now
   * @param {number} stallMs How long the event loop may be blocked.
   */
  tick(now, stallMs = 0) {
    if (this.#renewing || !this.#settings.renew) return;
    const dueAt = (/** @type {Lease} */ lease) =>
      lease.renewAt ??
      Math.min(lease.timeAt(1 / 3), lease.timeAt(1) - (stretched(lease, stallMs) * 2) / 3);
    const due = [...this.leases].filter((lease) => !lease.lost && now >= dueAt(lease));
    if (due.length === 0) return;
    this.#renewing = true;
    this.#renew(due, stallMs).finally(() => {
      this.#renewing = false;
    });
  }

  /**
   * @param {Lease[]} leases
   * @param {number} stallMs
   */
  async #renew(leases, stallMs) {
    const start = performance.now();
    const times = leases
      .map((lease) => stretched(lease, stallMs))
      .map((ms) => (ms > 0 ? `${ms} ms` : this.#settings.lease));
    try {
      const rows = await (this.link.load === 0 ? this.link : this.#spare).query(RENEW, [
        leases.map(({ id }) => id),
        times,
      ]);
      const left = new Map(rows.map(({ id, ms }) => [id, ms]));
      for (const lease of leases) {
        if (left.get(lease.id) === null) this.#run.lose(lease);
        else
          Object.assign(lease, {
            renewedAt: start,
            renewAt: undefined,
            lastsMs: Number(left.get(lease.id)),
          });
      }
    } catch (error) {
      if (leases.length > 1) {
        for (const lease of leases) await this.#renew([lease], stallMs);
        return;
      }
      if (stateOf(error) !== LOCKED && !this.#run.ended)
        this.#settings.log(`could not renew lease ${leases[0].id}:`, error);
      leases[0].renewAt =
        performance.now() + Math.min(1000, leases[0].timeAt(1 / 6) - leases[0].renewedAt);
    }
  }

  async #flush() {
    this.#flushing = true;
    while (this.#acks.length > 0) {
      await nextTurn();
      const acks = this.#acks;
      this.#acks = [];
      await this.#sendAcks(acks);
    }
    this.#flushing = false;
  }

  /**
   * One statement acknowledges them all. If it fails, halving finds the message at fault, which is then tried apart from later acks.
   * @param {Ack[]} acks
   */
  async #sendAcks(acks, apart = false) {
    /** @type {Map<Lease, string[]>} */
    const byLease = new Map();
    for (const {
      lane: { lease },
      id,
    } of acks)
      if (!byLease.get(lease)?.push(id)) byLease.set(lease, [id]);

    // It is cheaper not to name the messages, which is safe if all others are known to be acknowledged.
    const [sql, values] = acks.some(({ lane, id }) => lane.lease.records.has(id))
      ? recordingAcks(byLease, this.#settings.group)
      : [
          ACK,
          [
            [...byLease.keys()].map(({ id }) => id),
            [...byLease].map(([lease, ids]) =>
              lease.acked + ids.length === lease.size ? null : `{${ids}}`,
            ),
          ],
        ];
    try {
      const rows = await (apart ? this.#send(sql, values) : this.link.query(sql, values)).catch(
        (error) => {
          if (stateOf(error) !== ACK_REPEATED || byLease.size > 1) throw error;

          // The ack has committed with its outcomes, but the reply was lost.
          return [...byLease].map(([{ id }, ids]) => ({ id, count: ids.length }));
        },
      );
      const counts = new Map(rows.map(({ id, count }) => [id, Number(count)]));
      for (const [lease, ids] of byLease) {
        lease.acked += ids.length;
        const missing = ids.length - Number(counts.get(lease.id));
        if (missing <= 0) continue;
        this.#settings.log(
          `lease ${lease.id} no longer held ${missing} of its finished messages:`,
          new Error('they were deleted, or will be delivered again'),
        );
        lease.renewAt = 0; // to see whether the lease is lost
      }
    } catch (error) {
      if (!apart && !isPermanent(error) && !this.link.givenUp) {
        if (acks.length === 1) return void this.#sendAcks(acks, true);
        await this.#sendAcks(acks.slice(0, acks.length >> 1));
        await this.#sendAcks(acks.slice(acks.length >> 1));
        return undefined;
      }
      this.#settings.log(
        `could not acknowledge ${acks.length} messages, which will be delivered again:`,
        error,
      );
      for (const { lane } of acks) lane.broken = true;
      for (const lease of byLease.keys()) this.#run.lose(lease);
    }
    for (const { lane, id } of acks) {
      lane.unacked--;
      lane.lease.records.delete(id);
    }
    this.pending -= acks.length;
    for (const [lease, ids] of byLease) this.note(lease, ids.length);
    return this.#run.wake();
  }

  /**
   * If an answer cannot be given, its messages return when the lease ends.
   * @param {Lease} lease
   * @param {Delivery[]} messages
   * @param {(key: unknown[]) => Promise<unknown>} send
   */
  async #answer(lease, messages, send) {
    try {
      await send([lease.id, messages.map(({ message_id: id }) => id)]);
    } catch (error) {
      this.#settings.log(
        `could not answer message ${messages[0].message_id}, which will be delivered again:`,
        error,
      );
    }
    this.note(lease, messages.length);
  }

  /**
   * @param {unknown[]} key
   * @param {Lease} lease
   * @param {Delivery[]} messages
   * @param {unknown} error
   */
  async #nack(key, lease, messages, error) {
    const [{ count }] = await (this.#servers.extension.isRouter
      ? this.#send(NACK, [...key, reasonOf(error)])
      : this.#send(NACK_AND_BACK_OFF, [
          ...key,
          reasonOf(error),
          this.#settings.retryDelay,
          messages[0].attempt,
          lease.queue.name,
        ]));
    for (const message of messages)
      if (count > 0 && lease.queue.isLast(message.attempt)) this.#logDeath(lease, message, error);
  }

  /**
   * @param {Lease} lease
   * @param {Delivery} message
   * @param {unknown} error
   */
  #logDeath({ queue }, { message_id: id, attempt }, error) {
    const reason = reasonOf(error).split('\n  at ')[0].replaceAll('\n', ', ');
    if (!this.#settings.isWorker)
      this.#settings.log(
        `message ${id} is dead: queue "${queue.name}", attempt ${attempt}: ${reason}`,
        error,
        'error',
      );
  }

  /**
   * Tries a statement a few times, or for as long as it meets a lock. Other statements pass it meanwhile.
   * @param {string} sql
   * @param {unknown[]} values
   */
  async #send(sql, values) {
    for (let tries = 1, pause = 50; ; pause = Math.min(2 * pause, 1000)) {
      try {
        return await this.link.query(sql, values);
      } catch (error) {
        if (
          isPermanent(error) ||
          this.link.givenUp ||
          (stateOf(error) !== LOCKED && tries++ === TRIES)
        )
          throw error;
      }
      await sleep(pause);
    }
  }
}

module.exports = { Answers };
