// The SQL of acks, with and without outcomes.
'use strict';

const { monotonicMs } = require('../time/clock');
const { GUARD_IS_ON } = require('./session');
const { arrayText } = require('./sql_text');

/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../rules/lease').Outcome} Outcome */
/** @typedef {Map<Lease, string[]>} IdsByLease */

/**
 * For the FROM of a statement that must not wait for long: for a message that somebody has locked,
 * or for a lease whose commit waits for a standby.
 */
const BRIEFLY = "set_config('lock_timeout', '100', true)";

// The timeout is set in the condition, which runs before each ack, because a join is dear to plan.
const ACK_MANY = `
  SELECT a.id, qlog.queue_ack(a.id, a.ids, false) AS count
  FROM json_to_recordset($1) AS a (id bigint, ids uuid[]) WHERE ${BRIEFLY} IS NOT NULL`;

// For a single lease, this costs the server far less than the next statement.
const ACK_ONE_WITH_OUTCOMES = `
  SELECT $2::bigint AS id,
         qlog_jobs.job_ack_batch($1, $2, $3, $4, $5, $6, $7, $8, $9, false) AS count
  FROM ${BRIEFLY}`;

const ACK_MANY_WITH_OUTCOMES = `
  SELECT a.id,
         CASE a.plain WHEN '{}' THEN 0 ELSE qlog.queue_ack(a.id, a.plain, false) END +
         CASE a.ids WHEN '{}' THEN 0 ELSE qlog_jobs.job_ack_batch(
           a.queue, a.id, a.ids, a.results, a.attempts, a.partitions, a.elapsed, $2, a.keep,
           false)
         END AS count
  FROM ${BRIEFLY}, json_to_recordset($1) AS a (
    id bigint, queue text, keep interval, plain uuid[], ids uuid[], results text[],
    attempts int[], partitions text[], elapsed float8[])`;

/** These run for every few jobs, so they are worth preparing. */
const FREQUENT_ACKS = [ACK_MANY, ACK_ONE_WITH_OUTCOMES];

const IS_WRITABLE = "current_setting('transaction_read_only') = 'off'";
// No changes may commit without the ack. Usually the guard sees to that.
const HAS_UNGUARDED_CHANGES = `
  pg_current_xact_id_if_assigned() IS NOT NULL AND (${GUARD_IS_ON}) IS NOT TRUE`;

const ACK = 'qlog.queue_ack($1::bigint, $2::uuid[], true)';
const ACK_WITH_OUTCOMES = 'qlog_jobs.job_ack_batch($1, $2, $3, $4, $5, $6, $7, $8, $9, true)';

/**
 * Does one of these messages have an outcome to store?
 * @param {Lease} lease
 * @param {string[]} ids
 */
function hasOutcomes(lease, ids) {
  return lease.outcomes.size > 0 && ids.some((id) => lease.outcomes.has(id));
}

/**
 * Returns the arguments of job_ack_batch, and in `plain` the messages that have no outcome.
 * @param {Lease} lease
 * @param {string[]} allIds
 */
function outcomeArguments(lease, allIds) {
  const ids = allIds.filter((id) => lease.outcomes.has(id));
  const outcomes = ids.map((id) => /** @type {Outcome} */ (lease.outcomes.get(id)));
  const now = monotonicMs();
  // Turns milliseconds into seconds, rounded to the microsecond.
  const secondsSince = (/** @type {number} */ start) => Math.round((now - start) * 1000) / 1e6;
  return {
    id: lease.id,
    queue: lease.policy.name,
    keep: lease.policy.keepOutcomes,
    plain: allIds.filter((id) => !lease.outcomes.has(id)),
    ids,
    results: outcomes.map(({ result }) => result),
    attempts: outcomes.map(({ attempt }) => attempt),
    partitions: outcomes.map(({ partition }) => partition),
    elapsed: outcomes.map(({ startedAt }) => secondsSince(startedAt)),
  };
}

/**
 * Returns the values for a call of job_ack_batch, up to its argument `keep`.
 * @param {ReturnType<typeof outcomeArguments>} outcomes
 * @param {string | undefined} group
 */
function batchValues({ id, queue, keep, ids, results, attempts, partitions, elapsed }, group) {
  const arrays = [ids, results, attempts.map(String), partitions, elapsed.map(String)];
  return [queue, id, ...arrays.map(arrayText), group ?? null, keep ?? null];
}

/**
 * Returns one statement that acknowledges messages of many leases. It gives a row for each lease,
 * with its `id` and the `count` of the messages that it still held.
 * @param {IdsByLease} idsByLease
 * @param {string | undefined} group
 * @returns {{ sql: string, values: unknown[] }}
 */
function ackMany(idsByLease, group) {
  const entries = [...idsByLease];
  if (entries.some(([lease, ids]) => hasOutcomes(lease, ids))) {
    const rows = entries.map(([lease, ids]) => outcomeArguments(lease, ids));
    if (rows.length === 1 && rows[0].plain.length === 0) {
      return { sql: ACK_ONE_WITH_OUTCOMES, values: batchValues(rows[0], group) };
    }
    return { sql: ACK_MANY_WITH_OUTCOMES, values: [JSON.stringify(rows), group] };
  }

  // With null in the place of the ids, queue_ack acknowledges the whole lease. That is cheaper, and
  // is safe if these ids are all that the lease has left unacknowledged.
  const rows = entries.map(([lease, ids]) => ({
    id: lease.id,
    ids: lease.acked + ids.length === lease.size ? null : `{${ids}}`,
  }));
  return { sql: ACK_MANY, values: [JSON.stringify(rows)] };
}

/**
 * Returns a call of queue_ack. The ids come from the server, and as literals they let several
 * statements share a round trip. Even a whole lease is named message by message, or a strict ack
 * would not miss one that was rescheduled.
 * @param {Lease} lease
 * @param {string[]} ids
 * @param {{ strict: boolean }} options A strict ack fails if a message is no longer ours.
 */
function ackCall(lease, ids, { strict }) {
  return `qlog.queue_ack(${lease.id}, '{${ids}}', ${strict})`;
}

/**
 * Returns the statements with which a job's transaction acknowledges its messages and stores their
 * outcomes. They fail if a message has left the lease.
 * @param {Lease} lease
 * @param {string[]} allIds
 * @param {import('./transaction').Services} services
 * @param {boolean} isWary The transaction may have been made read-only.
 * @returns {import('./wire').Statement[]}
 */
function strictAck(lease, allIds, services, isWary) {
  /** @type {(name: string, call: string, values: any[]) => import('./wire').Statement} */
  const statement = (name, call, values) => ({
    name: isWary ? `${name}_wary` : name,
    sql: isWary ? ackUnlessReadOnly(call, HAS_UNGUARDED_CHANGES) : `SELECT ${call}`,
    qualify: services.servers.extension.qualify,
    values,
  });
  if (!hasOutcomes(lease, allIds))
    return [statement('qlog_pg_ack', ACK, [lease.id, `{${allIds}}`])];
  const outcomes = outcomeArguments(lease, allIds);
  const { plain } = outcomes;
  const values = batchValues(outcomes, services.settings.group);
  // A batch may also have messages without an outcome, which get a plain ack.
  const others = plain.length > 0 ? strictAck(lease, plain, services, isWary) : [];
  return [statement('qlog_pg_ack_outcomes', ACK_WITH_OUTCOMES, values), ...others];
}

/**
 * Returns a SELECT that acknowledges, and whose column `acked` is NULL if it has left that out.
 * A read-only transaction cannot acknowledge, so there the ack must follow the COMMIT.
 * @param {string} ack An expression.
 * @param {string} insist A condition under which even a read-only transaction tries, and fails.
 */
function ackUnlessReadOnly(ack, insist) {
  return `SELECT CASE WHEN ${IS_WRITABLE} OR ${insist} THEN ${ack} END AS acked`;
}

module.exports = {
  BRIEFLY,
  FREQUENT_ACKS,
  IS_WRITABLE,
  ackCall,
  ackMany,
  strictAck,
};
