// Finding the running calls whose messages are no longer ours, and signalling their handlers.
// That happens if somebody deletes or reschedules a message, or if its lease ends.
'use strict';

const { BRIEFLY, ackCall } = require('../db/acks');
const { isPermanent } = require('../rules/errors');
const { idsOf } = require('../rules/lease');
const { monotonicMs, sleep } = require('../time/clock');

/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../call/call').Call} Call */

const HELD = `
  SELECT lease_id, sum(messages) AS count FROM qlog.qlog_leases
  WHERE lease_id = ANY ($1::bigint[]) GROUP BY 1`;
const LEASED = `
  SELECT message_id FROM qlog.qlog_messages
  WHERE queue = $1 AND consumer_group = $2 AND message_id = ANY ($3::uuid[]) AND state = 'leased'`;

const PERIOD_MS = 1000;
const AGE_MIN_MS = 500; // Quick jobs cost no statement.

class Cancels {
  #services;
  #statements;
  #slots;
  /** @type {WeakSet<Call>} Those whose handlers have acknowledged their own messages. */
  #acknowledged = new WeakSet();

  /**
   * @param {import('./run').Services} services
   * @param {import('../db/own_statements').OwnStatements} statements
   * @param {{ calls: Call[] }} slots
   */
  constructor(services, statements, slots) {
    this.#services = services;
    this.#statements = statements;
    this.#slots = slots;
  }

  /** The calls that may yet have to be cancelled. */
  get #calls() {
    return this.#slots.calls.filter((call) => call.isActive && !this.#acknowledged.has(call));
  }

  /** @param {Lease} lease */
  #callsOf(lease) {
    return this.#calls.filter(({ lane }) => lane.lease === lease);
  }

  /**
   * Cancels the calls of a lease that the run has given up.
   * @param {Lease} lease
   */
  afterGivingUp(lease) {
    for (const call of this.#callsOf(lease)) call.cancel();
  }

  /**
   * Cancels the calls of a lease that has ended on the server, unless their own acks have ended it.
   * @param {Lease} lease
   */
  afterEnd(lease) {
    for (const call of this.#callsOf(lease)) {
      // If the server cannot be asked, a cancel is right: the lease has ended.
      this.#cancelUnlessAcknowledged(call).catch(() => call.cancel());
    }
  }

  /** Checks the running calls each second, until the run has ended. */
  async loop() {
    const { ended, log, servers } = this.#services;
    while (!ended.aborted) {
      // Calls younger than AGE_MIN_MS are left out, so that quick jobs cost no statement.
      const now = monotonicMs();
      const calls = this.#calls.filter((call) => now > call.startedAt + AGE_MIN_MS);
      try {
        // The check needs the table qlog_messages. Without it, as through a router, a call is
        // cancelled only when a renewal finds that its lease has ended.
        if (calls.length > 0 && !servers.extension.isRouter) await this.#checkLeases(calls);
      } catch (error) {
        if (!ended.aborted) log('could not look for cancelled jobs:', error);
        // A missing privilege, say, would fail each second. Jobs can run without this check.
        if (isPermanent(error)) return;
      }
      await sleep(PERIOD_MS, { ref: false });
    }
  }

  /**
   * Compares the size of each lease with what the server holds. Only a lease that has shrunk needs
   * a look at its messages.
   * @param {Call[]} calls
   */
  async #checkLeases(calls) {
    const leases = [...new Set(calls.map(({ lane }) => lane.lease))];
    const expected = new Map(leases.map((lease) => [lease, lease.size - lease.answered]));
    const rows = await this.#statements.query(HELD, [leases.map(({ id }) => id)]);
    const heldById = new Map(rows.map((row) => [row.lease_id, Number(row.count)]));
    for (const [lease, unanswered] of expected) {
      const held = heldById.get(lease.id);
      // If the server no longer lists the lease, doubt() asks for a renewal at once. That confirms
      // the end of the lease, and cancels its calls through afterEnd().
      if (held === undefined) lease.doubt();
      else if (held < unanswered) await this.#checkMessages(lease);
    }
  }

  /**
   * Looks for the calls of a lease of which no message is leased any more.
   * @param {Lease} lease
   */
  async #checkMessages(lease) {
    const calls = this.#callsOf(lease);
    const ids = calls.flatMap(({ messages }) => idsOf(messages));
    const group = this.#services.settings.group ?? '';
    const rows = await this.#statements.query(LEASED, [lease.policy.name, group, ids]);
    const leased = new Set(rows.map((row) => row.message_id));
    for (const call of calls) {
      const hasMessageLeft = idsOf(call.messages).some((id) => leased.has(id));
      // A batch goes on as long as one of its messages is ours.
      if (!hasMessageLeft) await this.#cancelUnlessAcknowledged(call);
    }
  }

  /**
   * A handler that acknowledges its message before the work wants that done at most once, and a
   * cancel would lose it. The server remembers acks, so a repeated one counts the messages that
   * were acknowledged, but not those that were deleted.
   * @param {Call} call None of its messages is in the lease any more.
   */
  async #cancelUnlessAcknowledged(call) {
    const ack = ackCall(call.lane.lease, idsOf(call.messages), { strict: false });
    const trial = `BEGIN; SELECT ${ack} AS count FROM ${BRIEFLY}; ROLLBACK`;
    const [{ count }] = await this.#statements.query(trial, []);
    if (count > 0) this.#acknowledged.add(call);
    else call.cancel();
  }
}

module.exports = { Cancels };
