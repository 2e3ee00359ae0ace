// Searches payloads: first those of the messages that queues keep in their partitions, and then those of all other unfinished ones.
// Payloads have no index, so each request reads a bounded part, and says where the next one begins.
import { PAGE_ROWS } from '../common/answers';
import type { KeptHit, KeptPlace, KeptSearch } from '../common/answers';
import { endOfAll, endsOf } from '../common/ends';
import type { OfKept } from '../common/requests';
import { containing } from './containing';
import type { Transaction } from './database';
import { HEADERS_ANEW } from './members';
import { readsIn } from './messages';
import { doneInAllGroups } from './outcomes';
import { ofIds } from './past';
import { noSuchQueue } from './problem';
import { Sql, sql } from './sql';

/** The bounds of one request. */
const MOST = { messages: 50_000, bytes: 64 << 20, partitions: 20_000 };

/**
 * The bounds of one call of queue_peek. A result that does not fit into work_mem would go to a temporary file.
 * The server counts compressed bytes, so the number of messages is low too.
 */
const SLICE = { messages: 50, bytes: 2 << 20 };

/**
 * `bytes` is the size of an average message. A default partition `is_mixed` if each priority has its own positions. It can only be read
 * whole, and the rank of a match among the others, by id, stands in for its position.
 */
interface Partition { queue: string; partition: string; first: number; upto: number; bytes: number; is_mixed: boolean }

/** The positions from `first` to just before `upto`. */
type Slice = Omit<Partition, 'bytes'>;

type Match = Omit<KeptHit, 'state'>;
type Found = Match & { position: number; slice: number };

/** A queue `has_others` if it has unfinished messages that the search of its partitions may not meet. */
interface Place { queue: string; kind: keyof KeptSearch['queues']; has_others: boolean }

/** The condition that a row of qlog_queues keeps finished messages. */
export const KEEPS = sql`coalesce(options->>'consumed_retention', '0')::interval <> '0'`;

const EXCERPT = sql`coalesce(left(payload::text, 300), '\\x' || encode(substr(payload_bytes, 1, 100), 'hex')) AS excerpt`;

/** The order is the one in which a search goes on. */
async function queuesToSearch(tx: Transaction, queue?: string): Promise<Place[]> {
  const rows = await tx.rows<Place>(sql`
    SELECT queue, dead + delayed > 0 OR NOT ${KEEPS} AND depth > 0 AS has_others, CASE
      WHEN NOT ${readsIn(tx)} THEN 'unreadable'
      WHEN damage IS NOT NULL THEN 'damaged'
      WHEN NOT ${KEEPS} THEN 'keep_nothing'
      ELSE 'searched' END AS kind
    FROM ${tx.qlog}.qlog_queues LEFT JOIN ${tx.qlog}.qlog_stat_queues USING (queue)
    ${queue === undefined ? sql`` : sql`WHERE queue = ${queue}`} ORDER BY convert_to(queue, 'UTF8')`);
  if (queue !== undefined && rows.length === 0) throw noSuchQueue(queue, tx.status.role);
  return rows;
}

/** Returns those of the queues whose default partition is mixed, which only the refusal of a position tells. */
async function mixedAmong(tx: Transaction, queues: string[]): Promise<string[]> {
  const peek = (): Promise<unknown> =>
    tx.rows(sql`SELECT FROM unnest(${queues}::text[]) AS queue, ${tx.qlog}.queue_peek(queue, ''::text, 9223372036854775807, NULL::timestamptz, 1)`);
  if (queues.length === 0 || await tx.unlessRefused('55000', peek) !== null) return [];
  if (queues.length === 1) return queues;
  const half = queues.length >> 1;
  return [...await mixedAmong(tx, queues.slice(0, half)), ...await mixedAmong(tx, queues.slice(half))];
}

/** Where a search goes on, the partitions before that place and the positions above it have been searched. */
function partitionsLeft(tx: Transaction, queues: string[], mixed: string[], { key, at_queue, at_key, at_position }: OfKept): Sql {
  const place = sql`(${at_queue ?? ''}::text, ${at_key ?? ''}::text)`;
  return sql`
    SELECT * FROM (
      SELECT queue COLLATE "C", partition COLLATE "C", first_position - below AS first, bytes / greatest(next_position, 1) AS bytes, is_mixed,
        least(next_position - below, CASE WHEN (queue, partition) = ${place} THEN ${at_position ?? null}::bigint END) AS upto
      FROM ${tx.qlog}.qlog_stat_partitions, LATERAL (SELECT partition = '' AND queue = ANY (${mixed}::text[]) AS is_mixed) AS kind,
        LATERAL (SELECT CASE WHEN is_mixed THEN first_position ELSE 0 END AS below) AS shift
      WHERE queue = ANY (${queues}::text[]) ${key === undefined ? sql`` : sql`AND partition = ${key}`}) AS kept
    WHERE (queue, partition) >= ${place} AND first < upto`;
}

/** Cuts the partitions into slices, each from its newest message to its oldest, until the request has enough. */
function slicesOf(partitions: Partition[]): Slice[] {
  const slices: Slice[] = [];
  const spent = { messages: 0, bytes: 0 };
  for (const { queue, partition, first, upto, bytes, is_mixed } of partitions) {
    const size = is_mixed ? upto : Math.max(1, Math.min(SLICE.messages, Math.floor(SLICE.bytes / bytes)));
    for (let end = upto; end > first; end -= size) {
      if (spent.messages >= MOST.messages || spent.bytes >= MOST.bytes) return slices;
      const length = Math.min(size, end - first);
      slices.push({ queue, partition, first: end - length, upto: end, is_mixed });
      spent.messages += length;
      spent.bytes += length * bytes;
    }
  }
  return slices;
}

/** queue_peek passes over the positions of deleted messages, and so may run into the next slice. */
function matchesIn(tx: Transaction, slices: Slice[], text: string): Promise<Found[]> {
  const column = (name: keyof Slice): string[] => slices.map((slice) => String(slice[name]));
  return tx.rows<Found>(sql`
    SELECT * FROM (
      SELECT s.queue, s.partition, s.slice, s.upto, message_id, pushed_at, ${EXCERPT},
        CASE WHEN is_mixed THEN row_number() OVER (PARTITION BY s.slice ORDER BY message_id) - 1 ELSE m."position" END AS "position"
      FROM unnest(${column('queue')}::text[], ${column('partition')}::text[], ${column('first')}::bigint[], ${column('upto')}::bigint[],
          ${column('is_mixed')}::boolean[]) WITH ORDINALITY AS s (queue, partition, first, upto, is_mixed, slice),
        ${tx.qlog}.queue_peek(s.queue, s.partition, s.first, NULL::timestamptz, CASE WHEN is_mixed THEN 2147483647 ELSE (s.upto - s.first)::int END) AS m
      WHERE ${containing(text)}) AS matches
    WHERE "position" < upto ORDER BY slice, "position" DESC LIMIT ${PAGE_ROWS}`);
}

/** Of the states in several groups, a dead letter counts most. Outcomes and the history tell how a finished job has ended. */
async function withStates(tx: Transaction, found: Match[]): Promise<KeptHit[]> {
  if (found.length === 0) return [];
  const ids = found.map((hit) => hit.message_id);
  const unfinished = await tx.rows<Pick<KeptHit, 'queue' | 'message_id' | 'state'>>(sql`
    SELECT queue, message_id, state FROM ${tx.qlog}.qlog_messages
    WHERE queue = ANY (${found.map((hit) => hit.queue)}::text[]) AND message_id = ANY (${ids}::uuid[]) ORDER BY state <> 'dead'`);
  const known = [...unfinished, ...(await doneInAllGroups(tx, ids)).map((row) => ({ ...row, state: 'done' as const }))];
  const isOf = (hit: Match) => (row: Pick<Match, 'queue' | 'message_id'>): boolean => row.queue === hit.queue && row.message_id === hit.message_id;
  const { rows, gap } = await ofIds(tx, found.filter((hit) => !known.some(isOf(hit))));
  const groups = await tx.rows<{ queue: string; consumer_group: string }>(sql`
    SELECT queue, consumer_group FROM ${tx.qlog}.qlog_stat_consumer_groups WHERE queue = ANY (${rows.map((row) => row.queue)}::text[])`);

  return found.map((hit) => {
    const { queue, partition, message_id, pushed_at, excerpt } = hit;
    const state = known.find(isOf(hit))?.state ?? endOfAll(endsOf({ rows: rows.filter(isOf(hit)), gap }, groups.filter((group) => group.queue === queue), []));
    return { queue, partition, message_id, pushed_at, excerpt, state };
  });
}

/** A part of the search, with the rows that it has read. */
interface Part { found: Match[]; read: number; resume: KeptPlace | null }

async function searchPartitions(tx: Transaction, names: string[], request: OfKept): Promise<Part & { left: number }> {
  const mixed = request.key ? [] : await mixedAmong(tx, names);
  const partitions = await tx.rows<Partition & { kept: number }>(sql`
    SELECT *, sum(upto - first) OVER () AS kept FROM (${partitionsLeft(tx, names, mixed, request)}) AS partitions
    ORDER BY queue, partition LIMIT ${MOST.partitions}`);
  let slices = slicesOf(partitions);
  const found = await matchesIn(tx, slices, request.text);

  // A full page ends the search at its last match.
  const last = found[PAGE_ROWS - 1];
  if (last) {
    slices = slices.slice(0, last.slice).map((each, i) => (i === last.slice - 1 ? { ...each, first: last.position } : each));
  }
  const searched = slices.reduce((sum, { first, upto }) => sum + upto - first, 0);
  const left = (partitions[0]?.kept ?? 0) - searched;
  const end = slices.at(-1);
  const resume: KeptPlace | null = end && left > 0
    ? { at_queue: end.queue, at_key: end.partition, at_position: String(end.first) }
    : null;
  return { found, read: searched, left, resume };
}

/** Delayed messages and dead letters lie outside the partitions, and a queue that keeps nothing has only unfinished messages. */
async function searchOthers(tx: Transaction, places: Place[], { text, key, at_queue = '', at_place }: OfKept): Promise<Part> {
  const start = Buffer.from(at_place === undefined ? '' : at_queue);
  const part: Part = { found: [], read: 0, resume: null };
  for (const { queue, kind } of places.filter((place) => start.compare(Buffer.from(place.queue)) <= 0)) {
    const rest = sql`${tx.qlog}.qlog_messages WHERE queue = ${queue} ${kind === 'searched' ? sql`AND state IN ('delayed', 'dead')` : sql``}
      ${key === undefined ? sql`` : sql`AND partition = ${key}`}
      ${at_place !== undefined && queue === at_queue ? sql`AND place > decode(${at_place}, 'hex')` : sql``}`;

    // The end is found first, so that no payloads are sorted.
    const { rows, end } = await tx.row<{ rows: number; end: string | null }>(sql`
      SELECT count(*) AS rows, max(encode(place, 'hex') COLLATE "C") AS "end" FROM (SELECT place FROM ${rest} ORDER BY place LIMIT ${MOST.messages - part.read}) AS part`);
    if (end === null) continue;
    const found = await tx.rows<Match & { at: string }>(sql`
      SELECT * FROM (
        SELECT encode(place, 'hex') COLLATE "C" AS at, queue, partition, message_id, pushed_at, ${EXCERPT}
        FROM ${rest} AND place <= decode(${end}, 'hex') AND ${containing(text)} OFFSET 0) AS matches
      ORDER BY at LIMIT ${PAGE_ROWS - part.found.length}`);
    part.found.push(...found);

    // A full page ends the search at its last match.
    const last = part.found.length === PAGE_ROWS ? found.at(-1)?.at : undefined;
    part.read += last === undefined ? rows : (await tx.row<{ count: number }>(sql`SELECT count(*) FROM ${rest} AND place <= decode(${last}, 'hex')`)).count;
    if (last !== undefined || part.read >= MOST.messages) return { ...part, resume: { at_queue: queue, at_place: last ?? end } };
  }
  return part;
}

export async function searchKept(tx: Transaction, request: OfKept): Promise<KeptSearch> {
  await tx.widenMemory();
  const places = await queuesToSearch(tx, request.queue);
  const queues = { searched: 0, keep_nothing: 0, unreadable: 0, damaged: 0 };
  for (const { kind } of places) queues[kind]++;

  const keeping = places.filter(({ kind }) => kind === 'searched' && request.at_place === undefined);
  const kept = await searchPartitions(tx, keeping.map((place) => place.queue), request);
  const others = await searchOthers(tx, places.filter(({ kind, has_others }) => !kept.resume && has_others && ['searched', 'keep_nothing'].includes(kind)), request);

  // A dead letter may be kept in its partition too, and has a row for each group.
  const hits = await withStates(tx, [...new Map([...kept.found, ...others.found].map((hit) => [hit.message_id + hit.queue, hit])).values()]);
  return { hits, searched: kept.read, unfinished: others.read, left: kept.left, resume: kept.resume ?? others.resume, queues };
}

/** A new push of a kept message. It gets no dedup id, with which the push could be dropped as a duplicate. */
export function pushAgain({ qlog }: Transaction, queue: string, id: string): Sql {
  const push = (payload: Sql): Sql =>
    sql`${qlog}.queue_push(${queue}::text, ${payload}, partition => partition,
    headers => ${HEADERS_ANEW}, delay => interval '0')`;
  return sql`SELECT CASE WHEN payload_bytes IS NULL
  THEN ${push(sql`payload`)}
  ELSE ${push(sql`payload_bytes`)} END AS pushed
FROM ${qlog}.queue_peek_message(${queue}::text, ${id}::uuid)`;
}
