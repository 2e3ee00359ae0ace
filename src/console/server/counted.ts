// Remembers which messages a dialog has counted, so that its action touches those and no others.
import type { Transaction } from './database';
import { matching } from './messages';
import type { Selection } from './messages';
import { Trouble } from './problem';
import { Sql, sql } from './sql';

export const KEPT_MS = 3_600_000;

/** The last place of the messages, and a sum over their ids and groups. That stands for a list, which could have millions of them. */
export interface Counted { count: number; last: string | null; digest: string }

export const DIGEST = sql`coalesce(sum(hashtextextended(concat(message_id, consumer_group), 0)), 0)::text`;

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

const byPreview = new Map<string, Counted>();

export async function countAll(tx: Transaction, preview: string, target: Selection, time: string): Promise<number> {
  const counted = await tx.row<Counted>(sql`
    SELECT count(${target.filter.state === 'delayed' ? sql`DISTINCT` : sql``} message_id), max(encode(place, 'hex') COLLATE "C") AS last, ${DIGEST} AS digest
    FROM ${tx.qlog}.qlog_messages WHERE ${matching(target)}${pushedBy(time)}`);
  byPreview.set(preview, counted);
  setTimeout(() => byPreview.delete(preview), KEPT_MS).unref();
  return counted.count;
}

export const countedFor = (preview: string): Counted | undefined => byPreview.get(preview);
