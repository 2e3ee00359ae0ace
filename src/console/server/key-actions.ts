// Pauses and resumes one key, for one consumer group or for all.
import type { Job } from '../common/answers';
import type { Action } from '../common/requests';
import { moreThanCounted } from './counted';
import type { Transaction } from './database';
import { rulesOf } from './order';
import { Trouble } from './problem';
import { Sql, sql } from './sql';

export type KeyAction = Extract<Action, { kind: 'pause-key' | 'resume-key' }>;

export const isOfKey = (action: Action): action is KeyAction => action.kind === 'pause-key' || action.kind === 'resume-key';

/** The condition for the key's rows in qlog_messages. */
export const ofKey = ({ queue, key, group }: KeyAction): Sql =>
  sql`queue = ${queue} AND partition = ${key}${group === undefined ? sql`` : sql` AND consumer_group = ${group}`}`;

export function keyStatement({ qlog }: Transaction, { kind, queue, key, group }: KeyAction): Sql {
  const call = kind === 'pause-key' ? sql`queue_pause` : sql`queue_resume`;
  return sql`SELECT ${qlog}.${call}(${queue}::text, partition => ${key}::text${group === undefined ? sql`` : sql`, consumer_group => ${group}::text`})`;
}

/** In each group, a message must hold the pause. Without one, queue_pause fails for all groups, with a hint that is meant for programs. */
export async function refuseUnheldPause(tx: Transaction, action: KeyAction): Promise<void> {
  const namesOf = async (rows: Sql): Promise<string[]> =>
    (await tx.rows<{ name: string }>(sql`SELECT DISTINCT consumer_group AS name FROM ${rows} ORDER BY 1`)).map(({ name }) => name);
  const holding = await namesOf(sql`${tx.qlog}.qlog_messages WHERE ${ofKey(action)} AND state IN ('ready', 'retrying', 'paused', 'leased')`);
  const title = 'The partition cannot be paused';
  if ((await rulesOf(tx, action.queue)).isNumbered) {
    throw new Trouble({ kind: 'failed', title, detail: 'The queue is numbered.', hint: 'Pause the pops of a whole group or queue.' });
  }
  if (holding.length === 0) {
    throw new Trouble({
      kind: 'failed', title, detail: `No job of the partition is ready, retrying or leased${action.group === undefined ? '' : ' in this group'}, so none could hold the pause.`,
      hint: 'Try again when it has such a job, or pause the pops of a whole group or queue.',
    });
  }
  if (action.group !== undefined) return;
  const idle = (await namesOf(sql`${tx.qlog}.qlog_stat_consumer_groups WHERE queue = ${action.queue}`)).filter((name) => !holding.includes(name));
  if (idle.length > 0) {
    const listed = (names: string[]): string => names.map((name) => `"${name || 'default'}"`).join(', ');
    throw new Trouble({
      kind: 'failed', title, detail: `A job must hold the pause in each group, and the partition has none that is ready, retrying or leased in ${listed(idle)}.`,
      hint: `You can pause it in ${listed(holding)}. Open the messages of the partition, choose a group in the field Group, and click Pause partition there.`,
    });
  }
}

const pausedGroups = ({ qlog }: Transaction, action: KeyAction): Sql =>
  sql`SELECT count(DISTINCT consumer_group) FROM ${qlog}.qlog_messages WHERE ${ofKey(action)} AND state = 'paused'`;

/** The messages that a pause holds back, or those that a resume makes due. */
export function keyCount({ qlog }: Transaction, action: KeyAction): Sql {
  const which = action.kind === 'pause-key' ? sql`state IN ('ready', 'retrying', 'paused')` : sql`state IN ('paused', 'retrying') AND visible_at > now()`;
  return sql`SELECT count(*) FROM ${qlog}.qlog_messages WHERE ${ofKey(action)} AND ${which}`;
}

/** The calls return nothing, so the rows before and after them tell what they have done: the groups paused, or the messages made due. */
export async function changeKey(tx: Transaction, action: KeyAction, counted: number, job: Job): Promise<void> {
  const countOf = async (query: Sql): Promise<number> => (await tx.row<{ count: number }>(query)).count;
  const pauses = action.kind === 'pause-key';
  const before = await countOf(pauses ? pausedGroups(tx, action) : keyCount(tx, action));
  const statement = keyStatement(tx, action);
  job.sql += `${statement.shown()}\n`;
  await tx.rows(statement);
  if (!pauses && before > counted) throw moreThanCounted();
  job.touched = pauses ? await countOf(pausedGroups(tx, action)) - before : before;
}
