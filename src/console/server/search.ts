// Finds a job by what an application knows of it: its id, its msg_id in pgmq, or its dedup id.
import { PAGE_ROWS, UUID } from '../common/answers';
import type { Hit, Hits, JobEvent, Past } from '../common/answers';
import { endsOf } from '../common/ends';
import type { Transaction } from './database';
import { KEEPS } from './kept';
import { looksIn, readsIn } from './messages';
import * as past from './past';
import { noSuchQueue } from './problem';
import { Sql, sql } from './sql';

type Job = Pick<Hit, 'queue' | 'message_id'>;

interface Place { queue: string; looks: boolean; reads: boolean; keeps: boolean; is_numbered: boolean }

/** The id of a numbered message has the version 8, and ends with the number. */
const numbered = (digits: string): Sql => sql`message_id::text LIKE ${`________-____-8___-800${BigInt(digits).toString(16).padStart(13, '0').replace(/^./, '$&-')}`}`;

const namesOf = (places: Place[]): Sql => sql`${places.map((place) => place.queue)}::text[]`;

function unfinished(tx: Transaction, places: Place[], condition: Sql): Promise<Hit[]> {
  return tx.rows(sql`
    SELECT queue, consumer_group, message_id, state, left(payload::text, 300) AS excerpt FROM ${tx.qlog}.qlog_messages
    WHERE queue = ANY (${namesOf(places)}) AND ${condition} LIMIT ${PAGE_ROWS + 1}`);
}

/** The groups in which a job has an outcome of qlog_jobs. That may be older than the history. */
async function withOutcome(tx: Transaction, id: string, queue?: string): Promise<Hit[]> {
  if (!tx.jobs) return [];
  return tx.rows(sql`
    SELECT queue, consumer_group, message_id, 'done' AS state, left(result::text, 300) AS excerpt, finished_at AS ended_at FROM ${tx.jobs}.job_outcomes
    WHERE message_id = ${id} ${queue === undefined ? sql`` : sql`AND queue = ${queue}`}`);
}

/** The payloads of finished jobs, if their queues keep them. */
function kept(tx: Transaction, places: Place[], jobs: Job[]): Promise<Hit[]> {
  const asked = jobs.filter(({ queue }) => places.some((place) => place.queue === queue && place.reads && place.keeps));
  return tx.rows(sql`
    SELECT DISTINCT ON (job.queue, job.id) job.queue, NULL AS consumer_group, message_id, 'finished' AS state, left(payload::text, 300) AS excerpt
    FROM unnest(${asked.map((job) => job.queue)}::text[], ${asked.map((job) => job.message_id)}::uuid[]) AS job (queue, id),
      ${tx.qlog}.queue_peek_message(job.queue, job.id)`);
}

/**
 * Adds to the `open` hits how each job with an event or an outcome has ended, the latest job first.
 * Each group of its queue gets a row, because the job may have failed in one of which nothing is known.
 */
async function withEnds(tx: Transaction, places: Place[], open: Hit[], { rows, gap }: Past<JobEvent>, done: Hit[] = []): Promise<Hit[]> {
  const jobs = [...new Map([...done, ...rows.toReversed()].map((job) => [`${job.message_id} ${job.queue}`, job])).values()].slice(0, PAGE_ROWS + 1);
  if (jobs.length === 0) return open;
  const groups = await tx.rows<Pick<Hit, 'queue' | 'consumer_group'>>(sql`
    SELECT queue, consumer_group FROM ${tx.qlog}.qlog_stat_consumer_groups WHERE queue = ANY (${jobs.map((job) => job.queue)}::text[]) ORDER BY consumer_group`);
  const payloads = [...open, ...await kept(tx, places, jobs)];

  return [...open, ...jobs.flatMap(({ queue, message_id }) => {
    const ofJob = (other: Job): boolean => other.queue === queue && other.message_id === message_id;
    const isOpen = (group: string | null): boolean => open.some((hit) => ofJob(hit) && (hit.consumer_group === null || group === null || hit.consumer_group === group));
    const results = done.filter(ofJob);
    return endsOf({ rows: rows.filter(ofJob), gap }, groups.filter((group) => group.queue === queue), results).filter((end) => !isOpen(end.consumer_group))
      .map((end) => results.find((hit) => hit.consumer_group === end.consumer_group) ?? { ...end, queue, message_id, excerpt: payloads.find(ofJob)?.excerpt ?? null });
  })];
}

/** A job that ends meanwhile is found at least once, because the finished ones are read last. */
async function byId(tx: Transaction, places: Place[], id: string, queue?: string): Promise<Omit<Hits, 'closed'>> {
  const open = await unfinished(tx, places, sql`message_id = ${id}`);
  const events = places.length > 0 ? await past.ofId(tx, queue, id) : past.NOTHING;
  const hits = await withEnds(tx, places, open, events, await withOutcome(tx, id, queue));
  const others = places.filter((place) => !hits.some((hit) => hit.queue === place.queue));
  hits.push(...await kept(tx, places, others.map((place) => ({ queue: place.queue, message_id: id }))));
  return { hits, gap: hits.length === 0 || hits.some((hit) => hit.state === 'finished') ? events.gap : null };
}

/** Returns more hits than a page has if the search has stopped early. A pasted text may have spaces around it, but so may a dedup id. */
export async function find(tx: Transaction, text: string, queue?: string): Promise<Hits> {
  const places = await tx.rows<Place>(sql`
    SELECT queue, ${looksIn(tx)} AND damage IS NULL AS looks, ${readsIn(tx)} AND damage IS NULL AS reads, ${KEEPS} AS keeps,
      (options->>'numbered')::boolean IS TRUE AS is_numbered
    FROM ${tx.qlog}.qlog_queues ${queue === undefined ? sql`` : sql`WHERE queue = ${queue}`}`);
  if (queue !== undefined && places.length === 0) throw noSuchQueue(queue, tx.status.role);
  const [visible, readable] = [places.filter((place) => place.looks), places.filter((place) => place.reads)];
  const id = text.trim();

  const { hits, gap } = UUID.test(id) ? await byId(tx, visible, id, queue) : { hits: [] as Hit[], gap: null };
  if (hits.length > 0) return { hits, gap, closed: places.length - visible.length };
  if (/^\d{1,15}$/.test(id)) hits.push(...await unfinished(tx, visible.filter((place) => place.is_numbered), numbered(id)));
  hits.push(...await unfinished(tx, readable, sql`dedup_id = ANY (${[text, id]}::text[])`));
  const events = readable.length > 0 ? await past.ofDedupIds(tx, queue, [text, id]) : past.NOTHING;
  return { hits: await withEnds(tx, readable, hits, events), gap: gap ?? events.gap, closed: places.length - readable.length };
}
