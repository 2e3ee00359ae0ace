// Tells which messages keep the order of their key, and how many stand behind them.
import type { Queue } from '../common/answers';
import type { Transaction } from './database';
import { Sql, sql } from './sql';

/**
 * The first two are conditions for rows of qlog_messages. The messages without a partition share a key only in an ordered queue.
 * `retryLimit` holds for all groups only in a numbered queue.
 */
interface Rules { isKey: Sql; isOrdered: Sql; isNumbered: boolean; retryLimit: number; retention: string | null }

export async function rulesOf(tx: Transaction, queue: string): Promise<Rules> {
  const [row] = await tx.rows<Pick<Queue, 'options'>>(sql`SELECT options FROM ${tx.qlog}.qlog_queues WHERE queue = ${queue}`);
  const { ordered, partition_concurrency, numbered, retry_limit, retention } = row?.options ?? {};
  const truth = (value: unknown): Sql => (value ? sql`true` : sql`false`);
  return {
    isKey: ordered ? sql`true` : sql`partition <> ''`,
    isOrdered: sql`CASE partition WHEN '' THEN ${truth(ordered)} ELSE ${truth(!partition_concurrency)} END`,
    isNumbered: Boolean(numbered),
    retryLimit: Number(retry_limit ?? (numbered ? 3 : 12)),
    retention: typeof retention === 'string' && /^\d/.test(retention) ? retention : null,
  };
}

/** Counts the other messages in some `states` that follow the chosen ones in their key and group. The chosen ones must be in these states too. */
export async function countLater(tx: Transaction, queue: string, chosen: Sql, states: Sql): Promise<number> {
  const { later } = await tx.row<{ later: number }>(sql`
    SELECT coalesce(sum(from_first - chosen), 0) AS later
    FROM (SELECT consumer_group, partition, min("position") AS first, count(*) AS chosen FROM ${tx.qlog}.qlog_messages WHERE ${chosen} GROUP BY 1, 2) AS keys,
    LATERAL (SELECT count(*) AS from_first FROM ${tx.qlog}.qlog_messages
      WHERE queue = ${queue} AND consumer_group = keys.consumer_group AND partition = keys.partition AND "position" >= first AND ${states}) AS rest`);
  return later;
}
