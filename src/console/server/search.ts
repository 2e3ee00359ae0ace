// Finds a job by what an application knows of it: its id, its msg_id in pgmq, or its dedup id.
import { PAGE_ROWS, UUID } from '../common/answers';
import type { Hit, Hits } from '../common/answers';
import type { Transaction } from './database';
import { KEEPS } from './kept';
import { looksIn, readsIn } from './messages';
import { Sql, sql } from './sql';

interface Place { queue: string; looks: boolean; reads: boolean; keeps: boolean; is_numbered: boolean }

/** The id of a numbered message has the version 8, and ends with the number. */
const numbered = (digits: string): Sql => sql`message_id::text LIKE ${`________-____-8___-800${BigInt(digits).toString(16).padStart(13, '0').replace(/^./, '$&-')}`}`;

const namesOf = (places: Place[]): Sql => sql`${places.map((place) => place.queue)}::text[]`;

function unfinished(tx: Transaction, places: Place[], condition: Sql): Promise<Hit[]> {
  return tx.rows(sql`
    SELECT queue, consumer_group, message_id, state, left(payload::text, 300) AS excerpt FROM ${tx.qlog}.qlog_messages
    WHERE queue = ANY (${namesOf(places)}) AND ${condition} LIMIT ${PAGE_ROWS + 1}`);
}

/** If a job has an outcome, each other group gets a row too, because it may have failed there. */
async function withOutcome(tx: Transaction, id: string, queue?: string): Promise<Hit[]> {
  if (!tx.jobs) return [];
  return tx.rows(sql`
    WITH done AS (
      SELECT queue, consumer_group, message_id, 'done' AS state, left(result::text, 300) AS excerpt FROM ${tx.jobs}.job_outcomes
      WHERE message_id = ${id} ${queue === undefined ? sql`` : sql`AND queue = ${queue}`})
    TABLE done UNION ALL
    SELECT queue, consumer_group, ${id}, 'finished', NULL FROM ${tx.qlog}.qlog_stat_consumer_groups
    WHERE queue = ANY (ARRAY(SELECT queue COLLATE "default" FROM done)) AND (queue, consumer_group) NOT IN (SELECT queue, consumer_group FROM done)`);
}

/** A job that ends meanwhile is found at least once, because the finished ones are read last. */
async function byId(tx: Transaction, places: Place[], id: string, queue?: string): Promise<Hit[]> {
  const open = await unfinished(tx, places, sql`message_id = ${id}`);
  const isOpen = (hit: Hit): boolean => open.some((other) => other.queue === hit.queue && other.consumer_group === hit.consumer_group);
  const hits = [...open, ...(await withOutcome(tx, id, queue)).filter((hit) => hit.state === 'done' || !isOpen(hit))];
  const keeping = places.filter((place) => place.reads && place.keeps && !hits.some((hit) => hit.queue === place.queue));
  return [...hits, ...await tx.rows<Hit>(sql`
    SELECT DISTINCT ON (q.queue) q.queue, NULL AS consumer_group, message_id, 'finished' AS state, left(payload::text, 300) AS excerpt
    FROM unnest(${namesOf(keeping)}) AS q (queue), ${tx.qlog}.queue_peek_message(q.queue, ${id}::uuid)`)];
}

/** Returns more hits than a page has if the search has stopped early. A pasted text may have spaces around it, but so may a dedup id. */
export async function find(tx: Transaction, text: string, queue?: string): Promise<Hits> {
  const places = await tx.rows<Place>(sql`
    SELECT queue, ${looksIn(tx)} AND damage IS NULL AS looks, ${readsIn(tx)} AND damage IS NULL AS reads, ${KEEPS} AS keeps,
      (options->>'numbered')::boolean IS TRUE AS is_numbered
    FROM ${tx.qlog}.qlog_queues ${queue === undefined ? sql`` : sql`WHERE queue = ${queue}`}`);
  const [visible, readable] = [places.filter((place) => place.looks), places.filter((place) => place.reads)];
  const id = text.trim();

  const hits = UUID.test(id) ? await byId(tx, visible, id, queue) : [];
  if (hits.length > 0) return { hits, closed: places.length - visible.length };
  if (/^\d{1,15}$/.test(id)) hits.push(...await unfinished(tx, visible.filter((place) => place.is_numbered), numbered(id)));
  hits.push(...await unfinished(tx, readable, sql`dedup_id = ANY (${[text, id]}::text[])`));
  return { hits, closed: places.length - readable.length };
}
