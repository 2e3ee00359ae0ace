// Reads the pauses that jobs start with queue_back_off.
import type { BackOff, BackOffPause, WaitingError } from '../common/answers';
import type { Transaction } from './database';
import { firstLine, masked } from './messages';
import { sql } from './sql';

const SAMPLED_RETRIES = 1000;
const LISTED_ERRORS = 5;

/**
 * A pause shows only while it holds messages back. So the caller says with `isRefused` that qlog_health has a finding
 * about a back-off. Without that finding only keys are paused, and the errors of other keys are not the reason.
 */
export async function backOff(tx: Transaction, queue: string, isRefused: boolean): Promise<BackOff> {
  const { qlog } = tx;
  const paused = sql`${qlog}.qlog_blocked_partitions WHERE queue = ${queue} AND reason = 'back_off'`;
  const pauses = await tx.rows<BackOffPause>(sql`
    SELECT consumer_group, count(*) AS keys, sum(messages) AS messages, max(blocked_until) AS blocked_until,
      max(blocked_until) FILTER (WHERE partition IS DISTINCT FROM '') AS keys_until
    FROM ${paused} GROUP BY 1 ORDER BY 1`);
  if (pauses.length === 0 && !isRefused) return { pauses, errors: [] };

  const errors = await tx.rows<WaitingError>(sql`
    SELECT consumer_group, min(line) AS error, count(*) AS jobs, min(visible_at) AS next_at, max(visible_at) > now() AS waits
    FROM (
      SELECT consumer_group, left(${firstLine(sql`last_error`)}, 300) AS line, visible_at FROM ${qlog}.qlog_messages
      WHERE queue = ${queue} AND state = 'retrying'
        ${isRefused ? sql`` : sql`AND ((consumer_group, partition) IN (
          SELECT consumer_group, partition FROM ${paused})) IS TRUE`}
      LIMIT ${SAMPLED_RETRIES}) AS retries
    GROUP BY consumer_group, ${masked(sql`line`)} ORDER BY jobs DESC, 1, 2 LIMIT ${LISTED_ERRORS}`);
  return { pauses, errors };
}
