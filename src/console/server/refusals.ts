// Refuses a new time that a message would not live to see.
import type { Action } from '../common/requests';
import type { Transaction } from './database';
import { rulesOf } from './order';
import { Trouble } from './problem';
import { Sql, sql } from './sql';

const NAMED = 5;

/** Names the first few messages, each with its `fact`, and counts the others. Returns undefined if there are none. */
async function named(tx: Transaction, where: Sql, fact: Sql): Promise<string | undefined> {
  const rows = await tx.rows<{ line: string; total: number }>(sql`
    SELECT line, count(*) OVER () AS total FROM (
      SELECT DISTINCT concat(message_id, ' ', left(payload::text, 60) || ' ', ${fact}) AS line FROM ${tx.qlog}.qlog_messages WHERE ${where}) AS found
    ORDER BY line LIMIT ${NAMED}`);
  const others = (rows[0]?.total ?? 0) - rows.length;
  return rows.length === 0 ? undefined : [...rows.map(({ line }) => line), ...others > 0 ? [`and ${others} more`] : []].join('\n');
}

/** The server refuses this too, but does not say for which message. */
export async function refuseBeyondTtl(tx: Transaction, at: string, where: Sql): Promise<void> {
  const detail = await named(tx, sql`${where} AND expires_at <= ${at}::timestamptz AND ${at}::timestamptz > now()`,
    sql`'expires at ' || date_trunc('second', expires_at)`);
  if (detail === undefined) return;
  throw new Trouble({
    kind: 'failed', title: 'A message cannot wait beyond its time to live', detail, hint: 'Choose an earlier time, or select only the other messages.',
  });
}

/**
 * A numbered queue counts a delivery that gets a new time, since that is how a worker of pgmq asks for a retry.
 * So a message without attempts left would become a dead letter at that time.
 */
export async function refuseLastAttempt(tx: Transaction, action: Action, where: Sql): Promise<void> {
  if (action.kind !== 'run' && action.kind !== 'reschedule') return;
  const { queue, state } = action.target.filter;
  if (state === 'dead') return;
  const { isNumbered, retryLimit } = await rulesOf(tx, queue);
  if (!isNumbered || retryLimit < 0) return;
  const detail = await named(tx, sql`${where} AND attempt > ${retryLimit}`, sql`'has had attempt ' || attempt`);
  if (detail === undefined) return;
  throw new Trouble({
    kind: 'failed', title: 'In a numbered queue, a message does not run again after its last attempt', detail,
    hint: 'Make it a dead letter and reschedule that, or raise retry_limit first.',
  });
}
