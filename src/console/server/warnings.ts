// Foresees what an action does beyond its messages: to flows, to the other jobs of a key, and through a ttl.
// The dialog shows these warnings, and an action is not carried out with one that the user has not seen.
// An action that may stop a flow which the role cannot see is refused.
import type { Warning } from '../common/answers';
import type { Action, Target } from '../common/requests';
import type { Transaction } from './database';
import { isAlreadySo } from './effect';
import { ofKey } from './key-actions';
import type { KeyAction } from './key-actions';
import { flowsAmong, headerOfFlow, HIDDEN_FLOW_HINT, mayHaveOpenFlow } from './members';
import type { Members } from './members';
import { mayRead } from './messages';
import { countLater, rulesOf } from './order';
import { hasHistory } from './past';
import { Trouble } from './problem';
import { countShared } from './shared';
import { Sql, sql } from './sql';

type Timing = Extract<Action, { kind: 'run' | 'reschedule' }>;

/** A warning about `n` messages, or none if there are none. */
const about = (n: number, code: string, text: string): Warning[] => (n > 0 ? [{ code, text, messages: n }] : []);

async function countWhere(tx: Transaction, where: Sql): Promise<number> {
  return (await tx.row<{ count: number }>(sql`SELECT count(*) FROM ${tx.qlog}.qlog_messages WHERE ${where}`)).count;
}

const isHidden = ({ on_failure }: Members): boolean => on_failure === null;

const AFTER_FAILURE = {
  stop: 'The flow then stops, which deletes all its other unfinished members, also running ones.',
  hold: 'The flow is then held until someone steps in, and pushes no follow-up meanwhile.',
  continue: 'The flow then finishes without that member.',
};

/**
 * A member that is deleted or becomes a dead letter has failed, which may delete the other members. A dead letter has
 * failed already, so to delete it harms no other job.
 */
async function ofFailedMembers(tx: Transaction, queue: string, where: Sql, fate: 'lost' | 'failed'): Promise<Warning[]> {
  if (!tx.jobs) return [];
  const alive = sql`${where} AND state <> 'dead'`;
  if (!await mayRead(tx, queue)) {
    if (!await mayHaveOpenFlow(tx)) return [];
    if ((await tx.rows(sql`SELECT FROM ${tx.qlog}.qlog_messages WHERE ${alive} LIMIT 1`)).length > 0) {
      throw new Trouble({
        kind: 'failed', title: 'This role cannot see whether this would stop a flow', detail: 'It may not read the headers that mark the members of flows.',
        hint: 'Use a role that has the privilege pop on this queue.',
      });
    }
    return [{ code: 'unreadable', text: 'This role may not read headers, so the console cannot tell whether a flow loses a member for good.' }];
  }
  const flows = await flowsAmong(tx, where);
  if (flows.some(isHidden) && (await flowsAmong(tx, alive)).some(isHidden)) {
    throw new Trouble({
      kind: 'failed', title: 'This may stop a flow that this role does not see',
      detail: `A member would count as ${fate}, and its flow might then delete its other members.`, hint: HIDDEN_FLOW_HINT,
    });
  }
  return flows.flatMap(({ on_failure, members }) => about(members, `flow ${on_failure ?? 'unknown'}`, on_failure === null
    ? `A member of a flow that has expired, or that this role may not see, will count as ${fate}. A flow that is held for it then stays held.`
    : `A member of an open flow will count as ${fate}. ${AFTER_FAILURE[on_failure]}`));
}

/** A leased or paused message outlasts its ttl, but is dropped once it waits again. */
async function ofExpired(tx: Transaction, where: Sql): Promise<Warning[]> {
  return about(await countWhere(tx, sql`${where} AND expires_at <= now()`), 'expired', 'A message whose time to live is over will be dropped, and not run.');
}

/** Only qlog_health tells of the pause of a group whose jobs all wait. */
async function backsOff(tx: Transaction, queue: string, group?: string): Promise<boolean> {
  const pauses = await tx.rows(sql`SELECT FROM ${tx.qlog}.qlog_health
    WHERE queue = ${queue} AND finding IN ('back_off', 'long_back_off') AND strpos(detail, 'Pops wait for') > 0
      ${group === undefined ? sql`` : sql`AND consumer_group = ${group}`}`);
  return pauses.length > 0;
}

async function ofBackOff(tx: Transaction, queue: string): Promise<Warning[]> {
  return await backsOff(tx, queue) ? [{ code: 'back-off', text: 'A group of this queue backs off, and gets no job until that pause is over or you end it.' }] : [];
}

async function ofResume(tx: Transaction, action: Extract<Action, { kind: 'pause' | 'resume' | 'pause-group' | 'resume-group' }>): Promise<Warning[]> {
  // Before 4.0, a resume of the pushes ends the pause too.
  if (('side' in action && action.side === 'push' && hasHistory(tx)) || await isAlreadySo(tx, action)) return [];
  return await backsOff(tx, action.queue, 'group' in action ? action.group : undefined) ? [{ code: 'ends back-off', text: 'This also ends the pause of a back-off, so jobs will call their service again at once.' }] : [];
}

async function ofRun(tx: Transaction, { target: { filter: { queue, state } } }: Timing, where: Sql): Promise<Warning[]> {
  if (state === 'paused') return ofExpired(tx, where);
  const { isKey } = await rulesOf(tx, queue);
  const paused = await tx.rows<{ partition: string }>(sql`
    SELECT DISTINCT partition FROM ${tx.qlog}.qlog_messages WHERE queue = ${queue} AND state = 'paused' AND ${isKey}`);
  const held = paused.length === 0 ? 0 : await countWhere(tx, sql`${where} AND partition = ANY (${paused.map((row) => row.partition)}::text[])`);
  return [
    ...about(held, 'paused key', 'A message whose partition is paused for its group does not run before the partition is resumed.'),
    ...state === 'retrying' ? await ofBackOff(tx, queue) : [],
  ];
}

async function ofReschedule(tx: Transaction, action: Extract<Timing, { at: string }>, where: Sql): Promise<Warning[]> {
  const { queue, state } = action.target.filter;
  const at = sql`${action.at}::timestamptz`;
  const { isOrdered, isNumbered, retention } = await rulesOf(tx, queue);

  // A delayed push and a dead letter have no place in their key, so they hold up nothing, and retention leaves them.
  // In a numbered queue, each other message keeps its place.
  const { placed, outlived } = await tx.row<{ placed: number; outlived: number }>(sql`
    SELECT count(*) FILTER (WHERE ${isOrdered}) AS placed, count(*) FILTER (WHERE pushed_at + ${retention}::interval < ${at}) AS outlived
    FROM ${tx.qlog}.qlog_messages WHERE ${where} AND state <> 'dead' AND "position" IS NOT NULL AND ${at} > now()`);
  const followers = state === 'leased' && !isNumbered ? await countLater(tx, queue, sql`${where} AND ${isOrdered}`, sql`state = 'leased'`) : 0;
  const flows = tx.jobs ? await flowsAmong(tx, where, at) : [];
  return [
    ...about(placed, 'order', state === 'ready' && !isNumbered
      ? 'A message of an ordered partition is overtaken by the later ones, if no group has received it yet. Otherwise it holds them up until then.'
      : 'A message of an ordered partition holds up the later ones until then.'),
    ...about(followers, 'followers', 'The later messages of the same partition leave their lease too, and will be delivered again.'),
    ...about(outlived, 'retention', 'The retention of the queue may remove a message before that time.'),
    ...about(flows.reduce((sum, flow) => sum + flow.too_late, 0), 'deadline', 'A member of a flow will be deleted before that time, at the deadline of its flow.'),
    ...about(flows.find(isHidden)?.members ?? 0, 'deadline unknown', 'A member of a flow that this role does not see is deleted before that time, if its flow has an earlier deadline.'),
    ...state === 'leased' && isNumbered ? [{ code: 'attempt', text: 'In a numbered queue, the running delivery counts as an attempt.' }] : [],
    ...state === 'leased' ? await ofExpired(tx, where) : [],
  ];
}

async function ofPause(tx: Transaction, action: KeyAction): Promise<Warning[]> {
  const { taken, expiring } = await tx.row<{ taken: number; expiring: number }>(sql`
    SELECT count(*) FILTER (WHERE only_leased) AS taken, coalesce(sum(expiring), 0) AS expiring FROM (
      SELECT every(state = 'leased') AS only_leased, count(expires_at) AS expiring FROM ${tx.qlog}.qlog_messages
      WHERE ${ofKey(action)} AND state IN ('ready', 'retrying', 'paused', 'leased') GROUP BY consumer_group) AS groups`);
  return [
    ...about(taken, 'taken', 'No job of the partition waits, so a running one is taken from its worker to hold the pause. It runs again after the resume.'),
    ...about(expiring, 'ttl', 'A message with a time to live is dropped if that ends during the pause.'),
  ];
}

async function ofCorrection(tx: Transaction, where: Sql): Promise<Warning[]> {
  const followUps = await countWhere(tx, sql`${where} AND ${headerOfFlow('qlog_after_flow')} IS NOT NULL`);
  return about(followUps, 'follow-up', 'A flow does not keep its results for the replacement of its follow-up, so they may be gone when that runs.');
}

/** Whoever has chosen a group does not expect a change in the others. */
async function ofOtherGroups(tx: Transaction, { filter: { state, group } }: Target, where: Sql): Promise<Warning[]> {
  if (state !== 'delayed' || group === undefined) return [];
  return about(await countShared(tx, where), 'shared', 'All groups share a message that has not entered its partition yet, so it changes for the other groups too.');
}

async function ofKind(tx: Transaction, action: Action, where: Sql): Promise<Warning[]> {
  switch (action.kind) {
    case 'delete':
      return ofFailedMembers(tx, action.target.filter.queue, where, 'lost');
    case 'purge':
      return ofFailedMembers(tx, action.queue, where, 'lost');
    case 'reject':
      return ofFailedMembers(tx, action.target.filter.queue, where, 'failed');
    case 'correct':
      return ofCorrection(tx, where);
    case 'run':
      return ofRun(tx, action, where);
    case 'reschedule':
      return ofReschedule(tx, action, where);
    case 'resume': case 'resume-group':
      return ofResume(tx, action);
    case 'pause-key':
      return ofPause(tx, action);
    case 'resume-key':
      return [...await ofExpired(tx, sql`${ofKey(action)} AND state = 'paused'`), ...await ofBackOff(tx, action.queue)];
    default:
      return [];
  }
}

/** `where` is the condition for the messages of an action that has any. */
export async function foresee(tx: Transaction, action: Action, where: Sql): Promise<Warning[]> {
  return [...'target' in action ? await ofOtherGroups(tx, action.target, where) : [], ...await ofKind(tx, action, where)];
}
