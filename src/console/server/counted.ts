// Remembers which messages a dialog has counted, so that its action touches those and no others.
import type { Order } from '../common/requests';
import type { Transaction } from './database';
import { matching } from './messages';
import type { Selection } from './messages';
import { Trouble } from './problem';
import { eachMessage } from './shared';
import { Sql, sql } from './sql';

export const KEPT_MS = 3_600_000;

/** The last place of the messages, and a sum over their ids and groups. That stands for a list, which could have millions of them. */
export interface Counted { count: number; last: string | null; digest: string }

const ROW_HASH = sql`hashtextextended(concat(message_id, consumer_group), 0)`;

export const digestOf = (once = false): Sql => sql`coalesce(sum(${once ? sql`DISTINCT ` : sql``}${ROW_HASH}), 0)::text`;

/** A damaged message has no id, and cannot be changed. */
export const pushedBy = (time: string): Sql => sql`\n  AND message_id IS NOT NULL AND pushed_at <= ${time}`;

export const changedMeanwhile = (): Trouble =>
  new Trouble({ kind: 'failed', title: 'The messages have changed since they were counted', hint: 'Check the new count, and confirm it again. If consumers keep changing them, pause the queue or select messages.' });

export const moreThanCounted = (): Trouble =>
  new Trouble({ kind: 'failed', title: 'More messages match than were counted', hint: 'Check the new count, and confirm it again.' });

/**
 * Runs a change, and selects `totals` of the rows that it returns.
 * Other sessions see the name of a session at once, so it can tell how far the statement is.
 */
export const withProgress = (change: Sql, totals: Sql): Sql => sql`WITH changed AS (${change})
SELECT ${totals},
  count(set_config('application_name', 'qlog-console at row ' || n, true))
    FILTER (WHERE n % 1000 = 0) AS reports
FROM (SELECT *, row_number() OVER () AS n FROM changed) AS numbered`;

function remember<Value>(previews: Map<string, Value>, preview: string, value: Value): void {
  previews.set(preview, value);
  setTimeout(() => previews.delete(preview), KEPT_MS).unref();
}

const byPreview = new Map<string, Counted>();

/** With `once`, a job that is dead twice in a group counts once. */
export async function countAll(tx: Transaction, preview: string, target: Selection, time: string, once: boolean): Promise<number> {
  const count = once ? sql`count(DISTINCT ${ROW_HASH})` : sql`count(${eachMessage(target.filter.state)})`;
  const counted = await tx.row<Counted>(sql`
    SELECT ${count}, max(encode(place, 'hex') COLLATE "C") AS last, ${digestOf(once)} AS digest
    FROM ${tx.qlog}.qlog_messages WHERE ${matching(tx, target)}${pushedBy(time)}`);
  remember(byPreview, preview, counted);
  return counted.count;
}

export const countedFor = (preview: string): Counted | undefined => byPreview.get(preview);

/** A delayed message gets a new pushed_at when it falls due. So a purge remembers the ids of those that may do so while its dialog is open. */
const dueSoonByPreview = new Map<string, string[]>();

export async function countPurge(tx: Transaction, preview: string, queue: string, time: string): Promise<number> {
  const { count, due_soon } = await tx.row<{ count: number; due_soon: string[] | null }>(sql`
    SELECT count(*), array_agg(DISTINCT message_id)
      FILTER (WHERE state = 'delayed' AND "position" IS NULL AND visible_at < now() + ${2 * KEPT_MS} * interval '1 ms') AS due_soon
    FROM ${tx.qlog}.qlog_messages WHERE queue = ${queue}${pushedBy(time)}`);
  remember(dueSoonByPreview, preview, due_soon ?? []);
  return count;
}

/** Narrows a purge to the messages that were there at its count. */
export function boundsOfPurge({ id, counted_at, previewed }: Order): Sql {
  const dueSoon = dueSoonByPreview.get(id);
  if (previewed && !dueSoon) throw changedMeanwhile();
  if (!dueSoon?.length) return pushedBy(counted_at);
  return sql`\n  AND message_id IS NOT NULL AND (pushed_at <= ${counted_at} OR message_id = ANY (${dueSoon}::uuid[]))`;
}
