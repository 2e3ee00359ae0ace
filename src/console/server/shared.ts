// A delayed message that has not entered its partition is stored once, and all groups share it. It has a row for each group, and a
// statement must change all of these or none. A rescheduled dead letter has no position either, but belongs to one group.
// Only `place` tells the two apart: it names the stored message, and ends with the number of the group.
import type { Copy } from '../common/answers';
import type { State } from '../common/requests';
import type { Transaction } from './database';
import { Sql, sql } from './sql';

/** The condition that a delayed row has not entered its partition. */
export const IS_EARLY = sql`"position" IS NULL`;

const STORED = sql`substr(place, 1, length(place) - 4)`;

/** Has one value for all delayed rows that change together. Each such value is one line of a list, and counts as one message. */
export const DELAYED_ENTRY = sql`CASE WHEN ${IS_EARLY} THEN ${STORED} ELSE place END`;

/** The argument of count() for the messages among rows of one state. */
export const eachMessage = (state?: State): Sql => (state === 'delayed' ? sql`DISTINCT ${DELAYED_ENTRY}` : sql`message_id`);

/** The condition for the delayed rows among `all` that are `chosen`, or that change together with a chosen one. */
export function withShared({ qlog }: Transaction, all: Sql, chosen: Sql): Sql {
  // The array makes the list a hash table, whatever its length.
  return sql`${all}\n  AND (${chosen} OR ${IS_EARLY} AND ${STORED} IN (SELECT unnest(ARRAY(
    SELECT ${STORED} FROM ${qlog}.qlog_messages WHERE ${all} AND ${chosen} AND ${IS_EARLY}))))`;
}

/** Counts the messages among these delayed rows that several groups share. */
export async function countShared(tx: Transaction, where: Sql): Promise<number> {
  return (await tx.row<{ count: number }>(sql`
    SELECT count(*) FROM (SELECT FROM ${tx.qlog}.qlog_messages WHERE ${where} AND ${IS_EARLY} GROUP BY ${STORED} HAVING count(*) > 1) AS shared`)).count;
}

/** Sets `shared` in those of the rows that belong to all groups. */
export async function markShared(tx: Transaction, queue: string, rows: (Copy & { message_id: string | null; place: string })[]): Promise<void> {
  const early = rows.filter((row) => row.state === 'delayed' && row.position === null);
  if (early.length === 0) return;
  const found = await tx.rows<{ places: string[] }>(sql`
    SELECT array_agg(encode(place, 'hex') ORDER BY place) AS places FROM ${tx.qlog}.qlog_messages
    WHERE queue = ${queue} AND state = 'delayed' AND message_id = ANY (${early.flatMap((row) => row.message_id ?? [])}::uuid[]) AND ${IS_EARLY}
    GROUP BY ${STORED} HAVING count(*) > 1`);
  for (const row of early) row.shared = found.find(({ places }) => places.includes(row.place))?.places[0];
}
