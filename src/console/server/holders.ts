// Finds who runs a job, and since when.
import type { Reads } from '../common/answers';
import type { Transaction } from './database';
import { Sql, sql } from './sql';
import { namedLeases } from './work';

/** For each consumer group. */
const LISTED = 5;

/**
 * Items of a WITH clause, of which `own` has the leases that may hold the message.
 * A message does not name its lease, but has the same group and key, and the same end but for the microseconds between two readings of the clock.
 * A pop that has not committed has no end, so several of those in one key cannot be told apart.
 */
export function leasesOfMessage(tx: Transaction, queue: string, id: string): Sql {
  return sql`
    candidates AS (
      SELECT l.*, coalesce(abs(extract(epoch FROM l.leased_until - m.visible_at)), 0) AS apart
      FROM (SELECT * FROM ${tx.qlog}.qlog_messages WHERE queue = ${queue} AND message_id = ${id} AND state = 'leased' OFFSET 0) AS m
      JOIN ${namedLeases(tx)} AS l USING (queue, consumer_group, partition) WHERE l.queue = ${queue} AND (l.leased_until IS NULL) = (m.visible_at IS NULL)),
    own AS (SELECT * FROM candidates AS c WHERE apart < 0.001 + (SELECT min(apart) FROM candidates WHERE consumer_group = c.consumer_group))`;
}

export function holders(tx: Transaction, queue: string, id: string): Promise<Reads['holders']> {
  return tx.rows(sql`
    WITH ${leasesOfMessage(tx, queue, id)}
    SELECT lease_id::text, consumer_group, partition, messages, leased_at, leased_until, in_transaction, role::text,
      holder AS holder_application, host(holder_addr) AS holder_addr, holder_pid, renewals, total,
      (holder_pid NOT IN (SELECT pid FROM pg_stat_activity)) IS TRUE AS session_has_ended
    FROM (
      SELECT *, count(*) OVER (PARTITION BY consumer_group) AS total,
        row_number() OVER (PARTITION BY consumer_group ORDER BY leased_at) AS number
      FROM own) AS numbered
    WHERE number <= ${LISTED} ORDER BY consumer_group, number`);
}
