// Replaces a failed message by a new push. That has another id and goes to the end of its key, so it is refused where either matters.
import type { Job } from '../common/answers';
import type { Action, Payload } from '../common/requests';
import { moreThanCounted } from './counted';
import type { Transaction } from './database';
import { flowsAmong, HEADERS_ANEW, HIDDEN_FLOW_HINT } from './members';
import { mayRead } from './messages';
import { countLater, rulesOf } from './order';
import { Trouble } from './problem';
import { Sql, sql } from './sql';

type Correction = Extract<Action, { kind: 'correct' }>;

export const payloadOf = ({ format, text }: Payload): Sql => (format === 'hex' ? sql`decode(${text}, 'hex')` : sql`${text}::json`);

/** A job may fail its last attempt while the user types, so both states count. */
export const failedCopies = ({ queue, id }: Correction): Sql => sql`queue = ${queue} AND state IN ('retrying', 'dead')\n  AND message_id = ${id}`;

/**
 * A duplicate must be an error, because dropping it would lose the message. But a group that has finished the job keeps its dedup id taken,
 * and the user has agreed that this group gets it again. So the push then replaces, unless that would delete an unfinished message.
 */
function onDuplicate(qlog: Sql, { queue, id, also }: Correction): Sql {
  if (also.length === 0) return sql`'error'`;
  return sql`CASE WHEN dedup_id IS NULL OR EXISTS (SELECT FROM ${qlog}.qlog_messages
    WHERE queue = ${queue} AND dedup_id = (SELECT min(dedup_id) FROM failed) AND partition IS NOT DISTINCT FROM copy.partition
      AND NOT (message_id = ${id} AND state IN ('retrying', 'dead'))) THEN 'error' ELSE 'replace' END`;
}

/**
 * One push replaces the copies of all groups. The window has them all deleted first, which may free their dedup id.
 * A copy that has died has no ttl, and must not get that of another group's copy.
 */
export function correction({ qlog }: Transaction, action: Correction): Sql {
  return sql`WITH failed AS (DELETE FROM ${qlog}.qlog_messages
WHERE ${failedCopies(action)}
RETURNING queue, consumer_group, partition, headers, dedup_id, expires_at)
SELECT ${qlog}.queue_push(queue, ${payloadOf(action.payload)},
  partition => partition, dedup_id => dedup_id, on_duplicate => ${onDuplicate(qlog, action)},
  headers => ${HEADERS_ANEW},
  delay => interval '0', ttl => extract(epoch FROM expiry - now()) * interval '1 s') AS pushed, groups
FROM (SELECT *, array_agg(consumer_group) OVER () AS groups,
  CASE WHEN bool_and(expires_at IS NOT NULL) OVER () THEN min(expires_at) OVER () END AS expiry FROM failed LIMIT 1) AS copy`;
}

export async function refuseHarmfulCorrection(tx: Transaction, action: Correction): Promise<void> {
  const copies = failedCopies(action);
  if (!await mayRead(tx, action.queue)) {
    throw new Trouble({ kind: 'privilege', title: 'This role lacks a privilege', detail: 'A correction keeps the headers and the dedup id, which only the privilege pop shows.' });
  }
  const flows = await flowsAmong(tx, copies);
  if (flows.some((flow) => flow.on_failure === null)) {
    throw new Trouble({
      kind: 'failed', title: 'A member of a flow that this role does not see cannot be corrected',
      detail: 'Unless that flow has expired, it would count this job as lost, and might then delete its other members.', hint: HIDDEN_FLOW_HINT,
    });
  }
  if (flows.length > 0) {
    throw new Trouble({
      kind: 'failed', title: 'A member of an open flow cannot be corrected', detail: 'The corrected message would be a new job, and the flow would count this one as lost.',
      hint: 'Remove the cause of the failure and run this job as it is, or correct it after the flow has ended.',
    });
  }
  const { isOrdered } = await rulesOf(tx, action.queue);
  if (await countLater(tx, action.queue, sql`${copies} AND state = 'retrying' AND ${isOrdered}`, sql`state <> 'dead'`) > 0) {
    throw new Trouble({
      kind: 'failed', title: 'A correction would change the order of the partition', detail: 'Later messages wait behind this one, and the corrected message would come after them.',
      hint: 'If they may go first, make this message a dead letter, and correct that.',
    });
  }
}

/** The push would fail as a duplicate. This says so before the user edits the payload. */
export async function refuseTakenDedupId(tx: Transaction, { queue, id }: Correction): Promise<void> {
  const [copy] = await tx.rows<{ name: string; state: string }>(sql`
    SELECT consumer_group AS name, state FROM ${tx.qlog}.qlog_messages
    WHERE queue = ${queue} AND message_id = ${id} AND dedup_id IS NOT NULL AND state NOT IN ('retrying', 'dead')
      AND EXISTS (SELECT FROM ${tx.qlog}.qlog_messages WHERE queue = ${queue} AND message_id = ${id} AND state IN ('retrying', 'dead'))
      AND EXISTS (SELECT FROM ${tx.qlog}.qlog_queues WHERE queue = ${queue} AND options->>'dedup_window' IS DISTINCT FROM '0 s') LIMIT 1`);
  if (!copy) return;
  throw new Trouble({
    kind: 'failed', title: 'The dedup id is taken', detail: `The job is still ${copy.state} in the group "${copy.name || 'default'}".`,
    hint: 'Correct it once that group has finished it or has failed too, or delete it there.',
  });
}

/** A push reaches every group, and qlog cannot delete it for only some of them before it has committed. So the user must have agreed to each. */
async function refuseOtherGroups(tx: Transaction, queue: string, agreed: string[]): Promise<void> {
  const groups = await tx.rows<{ name: string }>(sql`SELECT consumer_group AS name FROM ${tx.qlog}.qlog_stat_consumer_groups WHERE queue = ${queue}`);
  const other = groups.find(({ name }) => !agreed.includes(name));
  if (other) {
    throw new Trouble({
      kind: 'failed', title: 'A group that did not fail would get the message too', detail: `It is the group "${other.name || 'default'}".`,
      hint: 'Copy your payload, and open this dialog again, so that it names all groups.',
    });
  }
}

export async function correct(tx: Transaction, action: Correction, counted: number, job: Job): Promise<void> {
  // The lock keeps the copies as the checks find them.
  const locked = await tx.rows(sql`SELECT FROM ${tx.qlog}.qlog_messages WHERE ${failedCopies(action)} FOR UPDATE`);
  if (locked.length === 0) return;
  await refuseHarmfulCorrection(tx, action);
  const statement = correction(tx, action);
  job.sql += `${statement.shown()}\n`;
  const [row] = await tx.rows<{ pushed: string; groups: string[] }>(statement);
  if (!row) return;
  await refuseOtherGroups(tx, action.queue, [...row.groups, ...action.also]);
  if (row.groups.length > counted) throw moreThanCounted();
  job.pushed = row.pushed;
  job.touched = row.groups.length;
}
