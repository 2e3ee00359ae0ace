// Lists the keys that are paused, or whose jobs another service refuses.
import { SHORT_PAGE_ROWS } from '../common/answers';
import type { HeldKey } from '../common/answers';
import type { Transaction } from './database';
import { firstLine } from './messages';
import { paged, sql } from './sql';

/**
 * A pause of the queue and a back-off of a whole group give all keys the same reasons in qlog_blocked_partitions.
 * So a key counts only if it has a message that holds it. Of several retries, that is the one whose wait ends with the key's.
 * A retry that is due holds nothing.
 */
export async function heldKeys(tx: Transaction, queue: string, skip?: string): Promise<HeldKey[]> {
  const { qlog } = tx;
  const holders = await tx.unlessDenied(() => tx.rows<HeldKey>(sql`
    WITH blocked AS (SELECT * FROM ${qlog}.qlog_blocked_partitions WHERE queue = ${queue} AND reason IN ('pause', 'back_off')),
    holders AS MATERIALIZED (
      SELECT consumer_group, partition, message_id, state, visible_at, left(${firstLine(sql`last_error`)}, 300) AS error
      FROM ${qlog}.qlog_messages WHERE queue = ${queue} AND state IN ('paused', 'retrying') AND EXISTS (TABLE blocked))
    SELECT *, count(*) OVER () AS total FROM (
      SELECT DISTINCT ON (partition, consumer_group) partition, consumer_group, message_id, error, messages, blocked_until AS ends_at,
        CASE state WHEN 'paused' THEN 'paused' ELSE 'refused' END AS cause
      FROM blocked JOIN holders USING (consumer_group, partition)
      WHERE state = 'paused' OR reason = 'back_off' AND partition <> '' AND visible_at > now()
      ORDER BY partition, consumer_group, state, abs(extract(epoch FROM nullif(visible_at, 'infinity') - blocked_until))) AS held
    ORDER BY partition, consumer_group ${paged(SHORT_PAGE_ROWS, skip)}`));
  return holders ?? [];
}
