// A job can lie dead in one group twice, after a seek or a redrive to all groups. A redrive runs it once, and deletes its older letters.
import type { Job, Warning } from '../common/answers';
import type { Transaction } from './database';
import { Sql, sql } from './sql';

export const TWINS = 'twins';

const ranked = ({ qlog }: Transaction, letters: Sql): Sql => sql`SELECT queue, place,
  row_number() OVER (PARTITION BY message_id, consumer_group, queue ORDER BY place DESC) AS rank
  FROM ${qlog}.qlog_messages WHERE ${letters} AND message_id IS NOT NULL`;

/** Counts the jobs among the dead letters, once for each group, and warns of their further letters. */
export async function countJobs(tx: Transaction, letters: Sql): Promise<{ jobs: number; byQueue: Map<string, number>; warnings: Warning[] }> {
  await tx.widenMemory();
  const rows = await tx.rows<{ queue: string; jobs: number; older: number }>(sql`
    SELECT queue, count(*) FILTER (WHERE rank = 1) AS jobs, count(*) FILTER (WHERE rank > 1) AS older
    FROM (${ranked(tx, letters)}) AS letters GROUP BY queue`);
  const jobs = rows.reduce((sum, row) => sum + row.jobs, 0);
  const older = rows.reduce((sum, row) => sum + row.older, 0);
  const byQueue = new Map<string, number>(rows.map((row) => [row.queue, row.jobs]));
  const text = 'A job that has died more than once in a group runs once there, and its older dead letters are deleted.';
  return { jobs, byQueue, warnings: older > 0 ? [{ code: TWINS, text, messages: older }] : [] };
}

export async function deleteOlderLetters(tx: Transaction, letters: Sql, job: Job): Promise<void> {
  await tx.widenMemory();
  const older = await tx.rows<{ queue: string; places: string[] }>(sql`
    SELECT queue, array_agg(encode(place, 'hex')) AS places FROM (${ranked(tx, letters)}) AS letters WHERE rank > 1 GROUP BY queue`);
  for (const { queue, places } of older) {
    const statement = sql`DELETE FROM ${tx.qlog}.qlog_messages\nWHERE queue = ${queue} AND state = 'dead' AND encode(place, 'hex') = ANY (${places}::text[])`;
    job.sql += `${statement.shown()}\n`;
    await tx.rows(statement);
  }
}
