// Adds the time of their death to rows of qlog_messages. Only the view qlog_dead_letters has it.
import type { Copy } from '../common/answers';
import type { Transaction } from './database';
import { sql } from './sql';

/** That view cannot look up an id, and reads every payload. It may take more letters or time only if the user asks. */
const UNASKED = { letters: 50_000, ms: 500 };

export interface Letter extends Copy { message_id: string | null; place: string }

type Death = Pick<Letter, 'message_id' | 'position' | 'consumer_group' | 'died_at'>;

/** A job that a seek has brought back can die again at the same position, so several letters may have one key. */
const keyOf = (row: Death): string => JSON.stringify([row.message_id, row.position, row.consumer_group]);

function byKey<Row extends Death>(rows: Row[]): Map<string, Row[]> {
  const lists = new Map<string, Row[]>();
  for (const row of rows) lists.set(keyOf(row), [...lists.get(keyOf(row)) ?? [], row]);
  return lists;
}

/** Sets `died_at` in the dead ones among the rows, or leaves it out if that would take too long. */
export async function addDeaths(tx: Transaction, queue: string, rows: Letter[], isAsked: boolean): Promise<void> {
  const { qlog } = tx;
  const letters = rows.filter((row) => row.state === 'dead');
  if (letters.length === 0) return;

  const lookup = sql`
    SELECT message_id, "position", consumer_group, died_at FROM ${qlog}.qlog_dead_letters
    WHERE queue = ${queue} AND message_id = ANY (${letters.flatMap((row) => row.message_id ?? [])}::uuid[])`;
  const deaths = await tx.unlessDenied(async () => {
    if (isAsked) return tx.rows<Death>(lookup);
    const [size] = await tx.rows<{ dead: number }>(sql`SELECT dead FROM ${qlog}.qlog_stat_queues WHERE queue = ${queue}`);
    return (size?.dead ?? 0) > UNASKED.letters ? undefined : tx.rowsWithin<Death>(UNASKED.ms, lookup);
  });
  if (deaths === undefined) return;
  const times = byKey(deaths ?? []);

  // The view lists a group's letters in the order of their places. A page may have only some of those with one key.
  // In a list that merges several groups, a row's place has a time before it.
  const repeated = [...times.values()].flatMap((list) => list[1]?.message_id ?? []);
  const twins = byKey(repeated.length === 0 ? [] : await tx.rows<Letter>(sql`
    SELECT message_id, "position", consumer_group, encode(place, 'hex') AS place FROM ${qlog}.qlog_messages AS m
    WHERE queue = ${queue} AND state = 'dead' AND message_id = ANY (${repeated}::uuid[]) ORDER BY m.place`));
  for (const row of letters) {
    const index = twins.get(keyOf(row))?.findIndex(({ place }) => row.place.endsWith(place)) ?? 0;
    row.died_at = times.get(keyOf(row))?.[index]?.died_at ?? null;
  }
}
