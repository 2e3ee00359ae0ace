// Reads the steps, sleeps and events of a long job.
import { PAGE_ROWS } from '../common/answers';
import type { LongJob, StepRecord } from '../common/answers';
import type { Transaction } from './database';
import { sql } from './sql';

const EXCERPT = 300;

/** Returns an entry for each group that has not finished the message, or null if the database has no steps. */
export async function longJobs(tx: Transaction, queue: string, id: string): Promise<LongJob[] | null> {
  const { jobs, qlog } = tx;
  if (!jobs || !tx.hasSteps) return null;
  const found = await tx.rows<Omit<LongJob, 'records'>>(sql`
    SELECT consumer_group, s.state, steps, waits_for, waits_until, wait_kind
    FROM (SELECT DISTINCT consumer_group FROM ${qlog}.qlog_messages WHERE queue = ${queue} AND message_id = ${id}) AS m,
      ${jobs}.job_status(${queue}::text, ${id}::uuid, consumer_group) AS s
    WHERE consumer_group IS NOT NULL ORDER BY consumer_group`);

  const withRecords: LongJob[] = [];
  for (const job of found) {
    const records = await tx.rows<StepRecord>(sql`
      SELECT kind, name, state, left(result::text, ${EXCERPT}) AS result, recorded_at, count(*) OVER () AS total
      FROM ${jobs}.job_steps(${queue}::text, ${id}::uuid, ${job.consumer_group}::text) WITH ORDINALITY
      ORDER BY ordinality DESC LIMIT ${PAGE_ROWS}`);
    if (records.length > 0) withRecords.push({ ...job, records });
  }
  return withRecords;
}
