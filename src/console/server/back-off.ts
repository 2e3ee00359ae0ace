// Reads and ends the pauses that jobs start with queue_back_off.
import type { BackOff, BackOffPause, WaitingError } from '../common/answers';
import type { Action } from '../common/requests';
import type { Transaction } from './database';
import { masked } from './messages';
import { joined, Sql, sql } from './sql';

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
    SELECT consumer_group, count(*) AS keys, sum(messages) AS messages, max(blocked_until) AS blocked_until
    FROM ${paused} GROUP BY 1 ORDER BY 1`);
  if (pauses.length === 0 && !isRefused) return { pauses, errors: [] };

  const errors = await tx.rows<WaitingError>(sql`
    SELECT consumer_group, min(line) AS error, count(*) AS jobs, min(visible_at) AS next_at, max(visible_at) > now() AS waits
    FROM (
      SELECT consumer_group, left(split_part(last_error, chr(10), 1), 300) AS line, visible_at FROM ${qlog}.qlog_messages
      WHERE queue = ${queue} AND state = 'retrying'
        ${isRefused ? sql`` : sql`AND ((consumer_group, partition) IN (
          SELECT consumer_group, partition FROM ${paused})) IS TRUE`}
      LIMIT ${SAMPLED_RETRIES}) AS retries
    GROUP BY consumer_group, ${masked(sql`line`)} ORDER BY jobs DESC, 1, 2 LIMIT ${LISTED_ERRORS}`);
  return { pauses, errors };
}

/**
 * Any change of a queue ends the back-offs of its groups. If pops were paused on purpose, a repeated pause is that
 * change, and they stay paused. A key waits until its refused job is due. A paused job is no retry, so its key stays paused.
 */
export function endBackOff({ qlog }: Transaction, { queue, groups }: Extract<Action, { kind: 'end-back-off' }>): Sql {
  const change = sql`CASE WHEN paused IN ('pop', 'both') THEN ${qlog}.queue_pause(queue, 'pop')
  ELSE ${qlog}.queue_resume(queue, 'pop') END`;
  const source = sql`FROM ${qlog}.qlog_queues WHERE queue = ${queue}`;
  if (groups.length === 0) return sql`SELECT 0 AS messages, ${change}\n${source}`;
  return sql`WITH due AS (UPDATE ${qlog}.qlog_messages SET visible_at = now()
  WHERE queue = ${queue} AND consumer_group IN (${joined(groups.map((group) => sql`${group}`), ', ')})
    AND state = 'retrying' AND visible_at > now() RETURNING 1)
SELECT (SELECT count(*) FROM due) AS messages, ${change}\n${source}`;
}
