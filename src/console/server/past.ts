// Reads the history of jobs. An extension before 4.0 has none, and its answers are empty.
import { JOB_EVENTS, PAGE_ROWS, SUMMARY_ROWS } from '../common/answers';
import type { Gap, JobEvent, Past, Reads, TotalsSample } from '../common/answers';
import { ENDINGS } from '../common/requests';
import type { OfEnded, OfTotals } from '../common/requests';
import type { Transaction } from './database';
import { sql } from './sql';
import type { Sql } from './sql';

const EXCERPT = 300;
const HOUR = 3600;

/** Failures in a row are sought among so many of a queue's newest deliveries, and for so long. */
const STREAKS = { events: 200, ms: 1000 };
const STEP_HOURS: Record<OfTotals['days'], number> = { 1: 1, 7: 3, 14: 6 };
const COLUMNS = sql`queue, message_id, partition, consumer_group, attempt, pushed_at, ended_at, extract(epoch FROM ended_at - popped_at) AS held,
  worker, role::text, outcome, erased`;

export const NOTHING: Past<never> = { rows: [], gap: null };

export const hasHistory = ({ status }: Transaction): boolean => Number.parseInt(status.version) >= 4;

/** Runs a statement, and adds the cause of a gap of which the server has warned. The name of a queue stands before the cause, and may look like one. */
async function read<Row extends object>(tx: Transaction, statement: Sql): Promise<Past<Row>> {
  if (!hasHistory(tx)) return NOTHING;
  const rows = await tx.rows<Row>(statement);
  const warning = tx.warnings.find(({ text }) => text.includes('the history of this period may be incomplete'));
  return { rows, gap: warning ? /.*the cause "([a-z ]+)"/s.exec(warning.text)?.[1] ?? 'unknown' : null };
}

/** The newest events of a job, oldest first. */
export function ofId(tx: Transaction, queue: string | undefined, id: string): Promise<Past<JobEvent>> {
  return read(tx, sql`SELECT ${COLUMNS}, detail FROM ${tx.qlog}.queue_history(${queue ?? null}::text, ${id}::uuid, batch => ${JOB_EVENTS}::int)`);
}

/** The events that tell how these jobs have ended, oldest first and without their texts. */
export function ofIds(tx: Transaction, jobs: Pick<JobEvent, 'queue' | 'message_id'>[]): Promise<Past<JobEvent>> {
  return read(tx, sql`
    SELECT ${COLUMNS}, NULL AS detail FROM unnest(${jobs.map((job) => job.queue)}::text[], ${jobs.map((job) => job.message_id)}::uuid[]) AS asked (name, id),
      ${tx.qlog}.queue_history(name, id, outcomes => ${[...ENDINGS, 'redriven']}::text[], batch => ${JOB_EVENTS}::int)
      WITH ORDINALITY ORDER BY ended_at, ordinality`);
}

interface Streak { queue: string; consumer_group: string; failures: number }

/** The deliveries that have failed since the last ack, for each group of these queues. The answer is empty if the history cannot tell in time. */
export async function failuresInARow(tx: Transaction, queues: string[]): Promise<Streak[]> {
  if (!hasHistory(tx) || queues.length === 0) return [];

  // A reject has only the event `dead`, and any other death has the attempt of the failure before it.
  return await tx.unlessDenied(() => tx.rowsWithin<Streak>(STREAKS.ms, sql`
    SELECT queue, consumer_group, count(DISTINCT (message_id, attempt)) AS failures FROM (
      SELECT queue, consumer_group, message_id, attempt,
        bool_or(outcome = 'acked') OVER (PARTITION BY queue, consumer_group ORDER BY ordinality DESC) AS is_mended
      FROM unnest(${[...new Set(queues)]}::text[]) AS name,
        ${tx.qlog}.queue_history(name, outcomes => '{acked, failed, rolled back, lease expired, dead}', batch => ${STREAKS.events}::int) WITH ORDINALITY) AS events
    WHERE NOT is_mended GROUP BY 1, 2`)) ?? [];
}

/** The newest events of the jobs with any of these dedup ids, oldest first and without their texts. No job has an empty one. */
export function ofDedupIds(tx: Transaction, queue: string | undefined, ids: string[]): Promise<Past<JobEvent>> {
  return read(tx, sql`
    SELECT ${COLUMNS}, NULL AS detail FROM unnest(${[...new Set(ids)].filter(Boolean)}::text[]) AS asked,
      ${tx.qlog}.queue_history(${queue ?? null}::text, dedup_id => asked, outcomes => ${[...ENDINGS, 'redriven']}::text[], batch => ${JOB_EVENTS}::int)
      WITH ORDINALITY ORDER BY ended_at, ordinality`);
}

/**
 * A page of the ends of a queue's jobs, newest first, with one row more if there are older ones.
 * All jobs of one ack have the same time. So a place is a time, and the number of rows with that time which were shown.
 */
export function ended(tx: Transaction, { queue, outcome, before }: OfEnded): Promise<Reads['ended']> {
  const [time = null, shown = '0'] = before?.split('/') ?? [];
  return read(tx, sql`
    SELECT ${COLUMNS}, left(detail, ${EXCERPT}) AS detail, ended_at::text || '/' || row_number() OVER (PARTITION BY ended_at ORDER BY ordinality DESC) AS place
    FROM ${tx.qlog}.queue_history(${queue}::text, until => ${time}::timestamptz + interval '1 us', outcomes => ${outcome ? [outcome] : [...ENDINGS]}::text[],
      batch => ${Number(shown) + SUMMARY_ROWS + 1}::int) WITH ORDINALITY
    ORDER BY ordinality DESC OFFSET ${shown}`);
}

/**
 * A sample for each step of the last days. Percentiles cannot be added up, so it is of one group.
 * A conflict, a postponement and an unavailable service cost no attempt, and count neither as a failure nor as a success.
 */
export async function totals(tx: Transaction, { queue, group, days }: OfTotals): Promise<Reads['totals']> {
  const step = HOUR * STEP_HOURS[days];
  const steps = 24 * HOUR * Number(days) / step;
  const { now } = await tx.row<{ now: number }>(sql`SELECT extract(epoch FROM now()) AS now`);
  const since = step * (Math.floor(now / step) - steps + 1);
  const { rows, gap } = await read<TotalsSample>(tx, sql`
    SELECT extract(epoch FROM since) AS at, held_p50, held_p95, failures::float8 / nullif(acked + failures, 0) AS failed,
      dead::float8 / nullif(acked + dead, 0) AS dead, CASE WHEN NOT complete THEN 1 END AS incomplete
    FROM ${tx.qlog}.queue_history_totals(${queue}::text, to_timestamp(${since}), step => make_interval(secs => ${step})),
      LATERAL (SELECT failed + rolled_back + lease_expired) AS sums (failures)
    WHERE consumer_group = ${group}`);

  const byTime = new Map(rows.map((row) => [row.at, row]));
  const times = Array.from({ length: steps }, (_, i) => since + i * step);
  return { gap, rows: times.map((at) => byTime.get(at) ?? { at, held_p50: null, held_p95: null, failed: null, dead: null, incomplete: null }) };
}

/** The newest gaps and removals. This reads all files of the period. */
export async function gaps(tx: Transaction, queue: string, since?: string): Promise<Gap[]> {
  return (await read<Gap>(tx, sql`
    SELECT nullif(since, '-infinity') AS since, nullif(until, 'infinity') AS until, cause, count(*) OVER () AS total
    FROM ${tx.qlog}.queue_history_gaps(${queue}::text, ${since ?? null}::timestamptz) AS gap ORDER BY gap.until DESC LIMIT ${PAGE_ROWS}`)).rows;
}
