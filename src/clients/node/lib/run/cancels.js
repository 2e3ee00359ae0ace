// Finding the running calls whose messages are no longer ours.
'use strict';

const { isPermanent } = require('../rules/errors');
const { idsOf } = require('../rules/lease');
const { monotonicMs, sleep } = require('../time/timers');

/** @typedef {import('../db/own_statements').OwnStatements} OwnStatements */
/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('./call').Call} Call */

const HELD = `
  SELECT lease_id, sum(messages) AS count FROM qlog.qlog_leases
  WHERE lease_id = ANY ($1::bigint[]) GROUP BY 1`;
const LEASED = `
  SELECT message_id FROM qlog.qlog_messages
  WHERE queue = $1 AND consumer_group = $2 AND message_id = ANY ($3::uuid[]) AND state = 'leased'`;

const PERIOD_MS = 1000;
const YOUNG_MS = 500; // Quick jobs cost no statement.

/**
 * Cancels the calls of a lease of which no message is leased any more.
 * @param {OwnStatements} statements
 * @param {string} group
 * @param {Lease} lease
 * @param {Call[]} calls
 */
async function checkMessages(statements, group, lease, calls) {
  const ids = calls.flatMap(({ messages }) => idsOf(messages));
  const rows = await statements.query(LEASED, [lease.policy.name, group, ids]);
  const leased = new Set(rows.map((row) => row.message_id));
  for (const call of calls) {
    if (!idsOf(call.messages).some((id) => leased.has(id))) call.cancel();
  }
}

/**
 * Compares the size of each lease with what the server holds. Only a lease that has shrunk needs a
 * look at its messages.
 * @param {OwnStatements} statements
 * @param {string} group
 * @param {Call[]} calls
 */
async function checkLeases(statements, group, calls) {
  const leases = [...new Set(calls.map(({ lane }) => lane.lease))];
  const expected = new Map(leases.map((lease) => [lease, lease.size - lease.answered]));
  const rows = await statements.query(HELD, [leases.map(({ id }) => id)]);
  const heldById = new Map(rows.map((row) => [row.lease_id, Number(row.count)]));
  for (const [lease, unanswered] of expected) {
    const held = heldById.get(lease.id);
    if (held === undefined) {
      lease.doubt(); // The renewal finds the loss, and cancels the calls.
    } else if (held < unanswered) {
      const itsCalls = calls.filter(({ lane }) => lane.lease === lease);
      await checkMessages(statements, group, lease, itsCalls);
    }
  }
}

/**
 * Checks the running calls each second, until the run has ended.
 * @param {import('./run').Services} services
 * @param {OwnStatements} statements
 * @param {{ calls: Call[] }} slots
 */
async function watchForCancels({ ended, log, servers, settings }, statements, slots) {
  while (!ended.aborted) {
    const now = monotonicMs();
    const calls = slots.calls.filter((call) => call.isActive && now > call.startedAt + YOUNG_MS);
    try {
      if (calls.length > 0 && servers.features.hasMessagesTable) {
        await checkLeases(statements, settings.group ?? '', calls);
      }
    } catch (error) {
      if (!ended.aborted) log('could not look for cancelled jobs:', error);
      if (isPermanent(error)) return;
    }
    await sleep(PERIOD_MS, { ref: false });
  }
}

module.exports = { watchForCancels };
