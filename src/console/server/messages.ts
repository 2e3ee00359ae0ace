// Reads messages. The list and the actions share their conditions, so an action touches what the list shows.
import { PAGE_ROWS, SUMMARY_ROWS, TRACE_EVENTS } from '../common/answers';
import type { Content, Counts, Message, MessageRow, Reasons, Rows, TraceEvent } from '../common/answers';
import type { Filter, Picked, Slice, State, Target } from '../common/requests';
import { containing } from './containing';
import type { Transaction } from './database';
import { addDeaths } from './deaths';
import type { Letter } from './deaths';
import { hasHistory } from './past';
import { Trouble } from './problem';
import { eachMessage, markShared, withShared } from './shared';
import { joined, paged, Sql, sql } from './sql';

/** Payloads and errors have no index. One request searches this many messages, and the page asks for more. */
const SEARCHED = 20_000;
const COUNTED_ROWS = 5000;
const SAMPLED_LETTERS = 10_000;

/** To merge the dead letters of several groups reads them all. More are merged only if the user asks. */
const MERGED_LETTERS = 50_000;
const SHOWN_BYTES = 100_000;

/** Marks the places of merged dead letters. A place has a meaning only in its own order, so the pages that follow it keep that order. */
const TIMED = 't';

/** Errors that differ only in a UUID or a long number count as one reason. Short numbers, such as a status of HTTP, tell reasons apart. */
export const masked = (error: Sql): Sql => sql`regexp_replace(${error}, '[0-9a-f]{8}-[0-9a-f-]{27}|[0-9]{4,}', '#', 'g')`;

/** An error may begin with blank lines. */
export const unindented = (error: Sql): Sql => sql`ltrim(${error}, E' \\t\\r\\n')`;
export const firstLine = (error: Sql): Sql => sql`split_part(${unindented(error)}, chr(10), 1)`;
const REASON = masked(sql`last_error`);

/** The column `priority` came with 4.0, as the history did. */
const priorityIn = (tx: Transaction): Sql => (hasHistory(tx) ? sql`priority` : sql`NULL::int AS priority`);

const all = (conditions: Sql[]): Sql => (conditions.length > 0 ? joined(conditions, '\n  AND ') : sql`true`);

/** The conditions that narrow a scan. */
function narrowing({ queue, state, group, key, id }: Filter): Sql[] {
  return [
    sql`queue = ${queue} AND state = ${state}`,
    group !== undefined && sql`consumer_group = ${group}`,
    key !== undefined && sql`partition = ${key}`,
    id !== undefined && sql`message_id = ${id}`,
  ].filter((condition) => condition !== false);
}

/** The conditions for which each message must be read. */
function searching({ text, reason }: Filter): Sql[] {
  return [
    // The beginning of the reason spares most errors the costly pattern.
    reason !== undefined && sql`starts_with(last_error, ${reason.replace(/#.*/s, '')}) AND ${REASON} = ${reason}`,
    text !== undefined && containing(text),
  ].filter((condition) => condition !== false);
}

const idsOf = (rows: Picked[]): Sql => sql`message_id = ANY (${[...new Set(rows.map((row) => row.id))]}::uuid[])`;

/** The conditions on the group, among the rows that have a picked id. */
function groupsOf({ filter: { group }, picked = [] }: Target): Sql[] {
  const [first, ...others] = new Set(picked.flatMap((row) => row.group ?? []));
  const inGroup = (name: string): Sql => sql`consumer_group = ${name}`;
  const pickedIn = (name: string): Sql => sql`${inGroup(name)} AND ${idsOf(picked.filter((row) => row.group === name))}`;
  return [
    group !== undefined && inGroup(group),
    first !== undefined && (others.length === 0 ? inGroup(first) : sql`(${joined([first, ...others].map(pickedIn), '\n    OR ')})`),
  ].filter((condition) => condition !== false);
}

/** The messages of a target, without those for which `except` holds. */
export type Selection = Target & { except?: Sql };

export function matching(tx: Transaction, selection: Selection): Sql {
  const { filter, picked, except } = selection;

  // The scan looks up only the ids that stand outside an OR.
  const inAnyGroup = all([...narrowing({ ...filter, group: undefined }), ...searching(filter), ...picked ? [idsOf(picked)] : []]);
  const groups = groupsOf(selection);
  const rows = filter.state === 'delayed' && groups.length > 0 ? withShared(tx, inAnyGroup, all(groups)) : all([inAnyGroup, ...groups]);
  return except ? sql`${rows}\n  AND NOT ${except}` : rows;
}

/**
 * The places of dead letters ascend only within one group. This gives the letters of several groups places that begin with the time
 * of their death. A job that lies dead twice at one position gets the later time for both.
 */
function byDeath(tx: Transaction, filter: Filter): Sql {
  const { qlog } = tx;
  return sql`(
    SELECT coalesce(timestamptz_send(died_at), '') || place AS place, queue, message_id, consumer_group, partition, "position", state, attempt, pushed_at,
      visible_at, last_error, payload, payload_bytes, ${priorityIn(tx)}
    FROM ${qlog}.qlog_messages LEFT JOIN (
      SELECT consumer_group, message_id, "position", max(died_at) AS died_at FROM ${qlog}.qlog_dead_letters WHERE queue = ${filter.queue} GROUP BY 1, 2, 3) AS deaths
      USING (consumer_group, message_id, "position")) AS letters`;
}

export async function list(tx: Transaction, slice: Slice): Promise<Rows> {
  const { qlog } = tx;
  const isTimed = slice.from?.startsWith(TIMED);
  const byPlace = (): Promise<Rows> => listFrom(tx, sql`${qlog}.qlog_messages`, isTimed ? { ...slice, from: undefined } : slice);
  if (slice.state !== 'dead' || slice.group !== undefined) return byPlace();
  const [size] = await tx.rows<{ dead: number; looks: boolean }>(sql`
    SELECT dead, ${looksIn(tx)} AS looks FROM ${qlog}.qlog_stat_queues JOIN ${qlog}.qlog_queues USING (queue)
    WHERE queue = ${slice.queue} AND (SELECT count(*) FROM ${qlog}.qlog_stat_consumer_groups WHERE queue = ${slice.queue}) > 1`);
  if (!size && !isTimed) return byPlace();
  const merges = isTimed ?? (size !== undefined && size.looks && (size.dead <= MERGED_LETTERS || slice.by_time !== undefined));
  return (merges ? await tx.unlessDenied(() => listFrom(tx, byDeath(tx, slice), slice, TIMED)) : null) ?? { ...await byPlace(), by_group: true };
}

/** `mark` stands before each place, both in the request and in the answer. */
async function listFrom(tx: Transaction, source: Sql, slice: Slice, mark = ''): Promise<Rows> {
  const { from, backwards } = slice;
  const bounds = from === undefined ? [] : [sql`place ${backwards ? sql`<` : sql`>`} decode(${from.slice(mark.length)}, 'hex')`];
  const search = searching(slice);
  const limit = search.length > 0 ? SEARCHED : PAGE_ROWS + 1;

  // The last message that is searched comes back in any case, because the next request begins there.
  const found = await tx.rows<MessageRow & Letter & { n: number; matches: boolean | null }>(sql`
    SELECT n, matches, ${mark}::text || encode(place, 'hex') AS place, message_id, consumer_group, partition, "position", state, attempt, pushed_at, visible_at, priority,
      left(last_error, 300) AS last_error, coalesce(left(payload::text, 300), '\\x' || encode(substr(payload_bytes, 1, 100), 'hex')) AS excerpt
    FROM (SELECT *, row_number() OVER () AS n, ${all(search)} AS matches FROM (
      SELECT place, message_id, consumer_group, partition, "position", state, attempt, pushed_at, visible_at, last_error, payload, payload_bytes, ${priorityIn(tx)}
      FROM ${source} WHERE ${all([...narrowing(slice), ...bounds])}
      ORDER BY place ${backwards ? sql`DESC` : sql``} LIMIT ${limit}) AS ordered) AS numbered
    WHERE matches OR n = ${limit} LIMIT ${PAGE_ROWS + 1}`);

  const [rows, last] = [found.filter((row) => row.matches), found.at(-1)];
  await addDeaths(tx, slice.queue, rows, slice.all !== undefined);
  await markShared(tx, slice.queue, rows);
  return { rows, searched: last?.n ?? 0, resume: last?.n === limit && rows.length <= PAGE_ROWS ? last.place : null };
}

/** Counts the rows of the lists themselves, because the views divide retries between `ready` and `delayed`. */
export async function counts(tx: Transaction, queue: string, group?: string): Promise<Counts> {
  const of = (state: State): Sql => sql`(
    SELECT json_build_object('count', count(${state === 'delayed' ? eachMessage(state) : sql`*`}), 'exact', count(*) < ${COUNTED_ROWS})
    FROM (SELECT place, "position" FROM ${tx.qlog}.qlog_messages WHERE ${all(narrowing({ queue, state, group }))} ORDER BY place LIMIT ${COUNTED_ROWS}) AS page)`;
  return tx.row(sql`SELECT ${of('ready')} AS ready, ${of('leased')} AS leased, ${of('retrying')} AS retrying, ${of('delayed')} AS delayed,
    ${of('paused')} AS paused, ${of('dead')} AS dead`);
}

export async function reasons(tx: Transaction, queue: string, group: string | undefined, exact: boolean, skip?: string): Promise<Reasons> {
  const rows = await tx.rows<{ reason: string | null; count: number; letters: number; total: number }>(sql`
    SELECT ${REASON} AS reason, sum(count) AS count, sum(sum(count)) OVER () AS letters, count(*) OVER () AS total
    FROM (SELECT last_error, count(*) FROM (
      SELECT last_error FROM ${tx.qlog}.qlog_messages WHERE ${all(narrowing({ queue, group, state: 'dead' }))}
      ${exact ? sql`` : sql`ORDER BY place DESC LIMIT ${SAMPLED_LETTERS}`}) AS letters GROUP BY last_error) AS errors
    GROUP BY 1 ORDER BY 2 DESC, 1 ${paged(SUMMARY_ROWS, skip)}`);
  const letters = rows[0]?.letters ?? 0;
  const listed = rows.flatMap(({ reason, count }) => (reason === null ? [] : { reason, count }));
  return { reasons: listed, letters, total: rows[0]?.total ?? 0, sampled: !exact && letters === SAMPLED_LETTERS };
}

/** The condition that the role may read the payloads of the column `queue`. */
export const readsIn = ({ qlog }: Transaction): Sql => sql`(${qlog}.has_queue_privilege(queue, 'pop') OR pg_has_role('pg_read_all_data', 'USAGE'))`;

/** The condition that the role sees the ids of messages in a row of qlog_queues. */
export const looksIn = (tx: Transaction): Sql =>
  sql`(${readsIn(tx)} OR ${tx.qlog}.has_queue_privilege(queue, 'manage') OR pg_has_role('pg_monitor', 'USAGE') OR pg_has_role(owner, 'USAGE'))`;

/** Whether the role may read the payloads of a queue, and the records of its jobs. */
export async function mayRead(tx: Transaction, queue: string): Promise<boolean> {
  const { may } = await tx.row<{ may: boolean }>(sql`SELECT ${readsIn(tx)} AS may FROM (SELECT ${queue}::text AS queue) AS asked`);
  return may;
}

/** Reads columns of one message. A finished one has no row in qlog_messages, but the queue may still keep it. */
async function columnsOf<Row extends object>(tx: Transaction, queue: string, id: string, columns: Sql): Promise<Row | undefined> {
  const [unfinished] = await tx.rows<Row>(sql`SELECT ${columns} FROM ${tx.qlog}.qlog_messages WHERE queue = ${queue} AND message_id = ${id} LIMIT 1`);
  if (unfinished) return unfinished;
  if (!await mayRead(tx, queue)) return undefined;
  return (await tx.rows<Row>(sql`
    SELECT ${columns} FROM (SELECT *, NULL::timestamptz AS expires_at, NULL::int AS priority FROM ${tx.qlog}.queue_peek_message(${queue}::text, ${id}::uuid)) AS kept`))[0];
}

function content(format: Content['format'], start: Buffer | null, bytes: number): Content | null {
  return start && { format, text: start.toString(format === 'hex' ? 'hex' : 'utf8'), bytes, cut: bytes > start.length };
}

const PARTS = { payload: sql`coalesce(payload_bytes, convert_to(payload::text, 'UTF8'))`, headers: sql`convert_to(headers::text, 'UTF8')` };

export async function message(tx: Transaction, queue: string, id: string, readsAll: boolean): Promise<Message | null> {
  type Stored = Record<'payload' | 'headers', Buffer | null> & Record<'payload_size' | 'headers_size', number> & { is_binary: boolean };
  const row = await columnsOf<Omit<Message, 'payload' | 'headers' | 'copies'> & Stored>(tx, queue, id, sql`
    partition, "position", ${priorityIn(tx)}, pushed_at, expires_at, dedup_id, payload_bytes IS NOT NULL AS is_binary,
    substr(${PARTS.payload}, 1, ${SHOWN_BYTES}) AS payload, length(${PARTS.payload}) AS payload_size,
    substr(${PARTS.headers}, 1, ${SHOWN_BYTES}) AS headers, length(${PARTS.headers}) AS headers_size`);
  if (!row) return null;
  const { is_binary, payload, payload_size, headers, headers_size, ...facts } = row;
  const copies = await tx.rows<Letter>(sql`
    SELECT message_id, "position", encode(place, 'hex') AS place, consumer_group, state, attempt, visible_at, last_error FROM ${tx.qlog}.qlog_messages
    WHERE queue = ${queue} AND message_id = ${id} ORDER BY consumer_group`);
  await addDeaths(tx, queue, copies, readsAll);
  await markShared(tx, queue, copies);
  return {
    ...facts,
    payload: content(is_binary ? 'hex' : 'json', payload, payload_size),
    headers: content('json', headers, headers_size),
    copies: copies.map(({ consumer_group, state, position, shared, attempt, visible_at, last_error, died_at }) => (
      { consumer_group, state, position, shared, attempt, visible_at, last_error, died_at })),
  };
}

export async function download(tx: Transaction, queue: string, id: string, part: keyof typeof PARTS): Promise<Buffer> {
  const row = await columnsOf<{ whole: Buffer | null }>(tx, queue, id, sql`${PARTS[part]} AS whole`);
  if (!row?.whole) throw new Trouble({ kind: 'missing', title: 'There is nothing to download', detail: 'The message is gone, or this role may not read it.' });
  return row.whole;
}

export async function trace(tx: Transaction, queue: string, id: string): Promise<TraceEvent[]> {
  return tx.rows(sql`
    SELECT at, event, consumer_group, attempt, role::text, application_name, client, trace_id, detail
    FROM ${tx.qlog}.queue_traces(${queue}::text, ${id}::uuid, batch => ${TRACE_EVENTS}::int)`);
}
