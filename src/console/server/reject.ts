// Makes a retrying message a dead letter. Only the holder of a lease can, so the console makes the message due, pops it and rejects it.
import type { Job } from '../common/answers';
import type { Action } from '../common/requests';
import type { Transaction } from './database';
import { matching } from './messages';
import { Trouble } from './problem';
import { Sql, sql } from './sql';

type Rejection = Extract<Action, { kind: 'reject' }>;

const LARGEST_POP = 10_000;

const where = ({ queue, id, group }: Rejection): Sql => matching({ filter: { queue, state: 'retrying', id, group } });

export const makeDue = (qlog: Sql, action: Rejection): Sql => sql`UPDATE ${qlog}.qlog_messages SET visible_at = now()\nWHERE ${where(action)}`;

export async function reject(tx: Transaction, action: Rejection, job: Job): Promise<void> {
  const { qlog } = tx;
  const { queue, id, group } = action;
  const shown = (statement: Sql): Sql => {
    job.sql += `${statement.shown()}\n`;
    return statement;
  };

  // The wait of a retry may end with its ttl, and the server refuses to reschedule a message for that time.
  const [message] = await tx.rows<{ partition: string; due: string; last_error: string | null }>(sql`
    SELECT partition, least(visible_at, expires_at - interval '1 ms')::text AS due, last_error FROM ${qlog}.qlog_messages WHERE ${where(action)} FOR UPDATE`);
  if (!message) return;
  const { paused, ahead } = await tx.row<{ paused: boolean; ahead: number }>(sql`
    SELECT paused IN ('pop', 'both') AS paused, (SELECT count(*) FROM ${qlog}.qlog_messages
      WHERE ${matching({ filter: { queue, state: 'retrying', group, key: message.partition } })} AND visible_at <= now()) AS ahead
    FROM ${qlog}.qlog_queues WHERE queue = ${queue}`);
  if (paused) throw new Trouble({ kind: 'failed', title: 'The queue is paused', hint: 'The message must be popped to become a dead letter. Resume pops, or delete it.' });

  // A pop sees the new time only after a COMMIT. Other due retries may come first, and go back without losing an attempt.
  await tx.rows(shown(makeDue(qlog, action)));
  job.state = 'committing';
  job.sql += 'COMMIT AND CHAIN;\n';
  const popped = await tx.rowsAfterCommit<{ lease_id: string; message_id: string }>(shown(sql`SELECT lease_id::text, message_id
FROM ${qlog}.queue_pop(${queue}::text, ${Math.min(ahead + 1, LARGEST_POP)}, ${group}::text, ${message.partition}::text)`));
  const lease = popped[0]?.lease_id ?? null;
  const others = popped.map((row) => row.message_id).filter((other) => other !== id.toLowerCase());
  if (others.length > 0) await tx.rows(shown(sql`SELECT ${qlog}.queue_release(${lease}::bigint, ${others}::uuid[])`));

  // In an ordered partition, an earlier message takes ours back with it, and nothing is rejected.
  if (others.length < popped.length) {
    const rejection = sql`SELECT ${qlog}.queue_reject(${lease}::bigint, ${[id]}::uuid[], ${message.last_error}::text) AS n`;
    job.touched = (await tx.row<{ n: number }>(shown(rejection))).n;
  }
  if (job.touched === 0) await tx.rows(shown(sql`UPDATE ${qlog}.qlog_messages SET visible_at = ${message.due}::timestamptz\nWHERE ${where(action)}`));
}
