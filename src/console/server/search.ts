// Finds a job by what an application knows of it: its id, its msg_id in pgmq, or its dedup id.
import { PAGE_ROWS, UUID } from '../common/answers';
import type { Hit } from '../common/answers';
import type { Transaction } from './database';
import { Sql, sql } from './sql';

/** The id of a numbered message has the version 8, and ends with the number. */
const numbered = (digits: string): Sql => sql`message_id::text LIKE ${`________-____-8___-800${BigInt(digits).toString(16).padStart(13, '0').replace(/^./, '$&-')}`}`;

/** Returns up to one hit more than a page has. */
export async function find(tx: Transaction, text: string, queue?: string): Promise<Hit[]> {
  const inQueue = queue === undefined ? sql`` : sql`AND queue = ${queue}`;
  const unfinished = (condition: Sql): Promise<Hit[]> => tx.rows(sql`
    SELECT queue, consumer_group, message_id, state, left(payload::text, 300) AS excerpt FROM ${tx.qlog}.qlog_messages
    WHERE (${condition}) ${inQueue} LIMIT ${PAGE_ROWS + 1}`);
  const id = text.trim();

  // Outcomes are read last, so that a job which ends meanwhile is found at least once.
  if (UUID.test(id)) {
    const hits = await unfinished(sql`message_id = ${id}`);
    if (tx.jobs) {
      hits.push(...await tx.rows<Hit>(sql`
        SELECT queue, consumer_group, message_id, 'done' AS state, left(result::text, 300) AS excerpt FROM ${tx.jobs}.job_outcomes WHERE message_id = ${id} ${inQueue}`));
    }
    if (hits.length > 0) return hits;
  }
  return unfinished(sql`dedup_id = ${text} OR ${/^\d{1,15}$/.test(id) ? numbered(id) : sql`false`}`);
}
