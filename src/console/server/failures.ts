// The dead letters of all queues, grouped by their error, and the retry of all that have one error.
import { isDeepStrictEqual } from 'node:util';
import { PAGE_ROWS } from '../common/answers';
import type { FailedJob, FailedJobs, FailureGroup, Failures, Job, Preview, QueueOfFailure } from '../common/answers';
import type { Action, OfFailedJobs, Order } from '../common/requests';
import { changedMeanwhile, KEPT_MS, withProgress } from './counted';
import type { Transaction } from './database';
import { firstLine, masked, unindented } from './messages';
import { joined, paged, Sql, sql } from './sql';
import { countJobs, deleteOlderLetters } from './twins';

type Retry = Extract<Action, { kind: 'retry-failures' }>;
type OneError = Omit<Retry, 'kind'>;

const ERROR_CHARACTERS = 300;
const NAMED_QUEUES = 3;

/** Beyond this many letters in all, the console forgets the oldest counts. A letter takes about 40 bytes. */
const REMEMBERED_LETTERS = 2_000_000;

/**
 * A retry up to this size stays in memory, and takes about 100 MB of it at most. A larger one could reach that
 * limit, so it keeps the server's own qlog.transaction_memory, and may write a temporary file.
 */
const IN_MEMORY = { letters: 50_000, bytes: 32 << 20, limit: '256MB' };

/** The lines after the first are a stack, which differs between the types of job that one outage has hit. */
function errorOf(reason: Sql): Sql {
  return sql`left(${masked(firstLine(reason))}, ${new Sql([String(ERROR_CHARACTERS)])})`;
}

/** The beginning of the error spares most letters the costly pattern. */
function hasError(reason: Sql, error: string): Sql {
  return sql`starts_with(${unindented(reason)}, ${error.replace(/#.*/s, '')})\n  AND ${errorOf(reason)} = ${error}`;
}

/** The condition that the error may have the text, as it is stored or as it is shown. One that the role may not read is not ruled out. */
function mayContain(text: string): Sql {
  const within = (error: Sql): Sql => sql`strpos(lower(${error}), lower(${text})) > 0`;
  const asShown = text.includes('#') ? sql` OR ${within(errorOf(sql`reason`))}` : sql``;
  return sql`(reason IS NULL OR ${within(firstLine(sql`reason`))}${asShown})`;
}

/** The list of errors, the page of one error and its retry share these conditions, so a retry takes what its page shows. */
function lettersWith({ qlog }: Transaction, { since, text, error, queue }: Partial<OneError>): Sql {
  const conditions = [
    queue !== undefined && sql`queue = ${queue}`,
    since !== undefined && sql`died_at >= ${since}`,
    error !== undefined && hasError(sql`reason`, error),
    text !== undefined && mayContain(text),
  ].filter((condition) => condition !== false);
  return sql`${qlog}.qlog_dead_letters WHERE ${joined([sql`true`, ...conditions], ' AND ')}`;
}

/** The errors that the role may not read form one group, whose error is null. It comes first, so no limit hides it. `text` is a part of the error. */
export async function failures(tx: Transaction, since?: string, text?: string, skip?: string): Promise<Failures> {
  await tx.widenMemory();
  const rows = await tx.rows<FailureGroup & { all_letters: number; all_errors: number }>(sql`
    SELECT error, sum(letters) AS letters, count(*) AS queues, min(first_at) AS first_at, max(last_at) AS last_at,
      array_agg(queue ORDER BY rank) FILTER (WHERE rank <= ${NAMED_QUEUES}) AS most_in,
      sum(sum(letters)) OVER () AS all_letters, count(*) OVER () AS all_errors
    FROM (
      SELECT *, row_number() OVER (PARTITION BY error ORDER BY letters DESC, queue) AS rank FROM (
        SELECT ${errorOf(sql`reason`)} COLLATE "C" AS error, queue COLLATE "C", count(*) AS letters,
          min(died_at) AS first_at, max(died_at) AS last_at
        FROM ${lettersWith(tx, { since, text })}
        GROUP BY 1, 2) AS of_queue) AS ranked
    GROUP BY error ORDER BY error IS NOT NULL, letters DESC, error ${paged(PAGE_ROWS, skip)}`);
  return {
    groups: rows.map(({ error, letters, queues, first_at, last_at, most_in }) => (
      { error, letters, queues, first_at, last_at, most_in })),
    letters: rows[0]?.all_letters ?? 0,
    total: rows[0]?.all_errors ?? 0,
  };
}

/** Counts the letters of one error in each queue. `more` are further columns. */
function countByQueue(tx: Transaction, filter: OneError, more = sql``): Sql {
  const { qlog, status } = tx;

  // A damaged letter has no id, and cannot be retried.
  return sql`
    SELECT counted.*, (paused IN ('pop', 'both')) IS TRUE AS is_paused,
      ${status.read_only}::text IS NULL AND ${qlog}.has_queue_privilege(q.queue, 'manage') AS may_retry
    FROM (
      SELECT queue, count(*) AS letters, count(message_id) AS intact, max(died_at) AS last_at ${more}
      FROM ${lettersWith(tx, filter)} GROUP BY queue) AS counted
    JOIN ${qlog}.qlog_queues AS q USING (queue) ORDER BY letters DESC, queue`;
}

/** The queues that have one error, and its newest letters in all of them or in one. */
export async function failedJobs(tx: Transaction, { skip, ...filter }: OfFailedJobs): Promise<FailedJobs> {
  await tx.widenMemory();
  return {
    queues: await tx.rows<QueueOfFailure>(countByQueue(tx, { ...filter, queue: undefined })),
    newest: await tx.rows<FailedJob>(sql`
      SELECT queue, consumer_group, message_id, died_at, left(${firstLine(sql`reason`)}, 300) AS error,
        left(payload::text, 300) AS excerpt
      FROM ${lettersWith(tx, filter)}
      ORDER BY died_at DESC NULLS LAST, queue, consumer_group, message_id ${paged(PAGE_ROWS, skip)}`),
  };
}

/**
 * Stands for one letter, both in qlog_dead_letters, which has the time of its death, and in qlog_messages, which can
 * change it. A job that is retried and dies again has a new position, and so is another letter. Only one that a seek
 * has brought back dies at its old position, and its two letters are then twins (twins.ts). Unlike a list of ids,
 * a list of these keys leaves the scan in the order of the deaths, so the jobs of a partition keep their order.
 */
const LETTER_KEY = sql`hashtextextended((queue, consumer_group, message_id, "position")::text, 0)`;

/** The letters that a dialog has shown. */
interface Shown { filter: Retry; queues: string[]; keys: string[]; bytes: number }

/** The jobs that these letters stand for. */
interface CountedJobs extends Shown { jobs: number; hasTwins: boolean }

const byPreview = new Map<string, CountedJobs>();

function remember(preview: string, shown: CountedJobs): void {
  let letters = [...byPreview.values()].reduce((sum, { keys }) => sum + keys.length, shown.keys.length);
  for (const [id, { keys }] of byPreview) {
    if (letters <= REMEMBERED_LETTERS) break;
    letters -= keys.length;
    byPreview.delete(id);
  }
  byPreview.set(preview, shown);
  setTimeout(() => byPreview.delete(preview), KEPT_MS).unref();
}

function lettersOf({ filter: { error }, queues, keys }: Shown): Sql {
  const names = queues.length > 0 ? joined(queues.map((queue) => sql`${queue}`), ', ') : sql`NULL`;
  return sql`state = 'dead' AND ${hasError(sql`last_error`, error)}
  AND ${LETTER_KEY} = ANY (${keys}::bigint[])
  AND queue IN (${names})`;
}

const retryStatement = ({ qlog }: Transaction, shown: Shown): Sql =>
  sql`UPDATE ${qlog}.qlog_messages SET visible_at = now()\nWHERE ${lettersOf(shown)}\nRETURNING message_id`;

export async function previewRetry(
  tx: Transaction, id: string, filter: Retry,
): Promise<Pick<Preview, 'count' | 'sql' | 'queues' | 'warnings'>> {
  await tx.widenMemory();
  const rows = await tx.rows<QueueOfFailure & { keys?: string[] | null; bytes: number }>(countByQueue(tx, filter, sql`,
    array_agg(${LETTER_KEY}::text) FILTER (WHERE message_id IS NOT NULL) AS keys,
    bool_or((queue, consumer_group) IN (SELECT queue, consumer_group FROM ${tx.qlog}.qlog_stat_consumer_groups WHERE group_paused)) AS has_paused_group,
    sum(coalesce(octet_length(payload::text), length(payload_bytes), 0) + coalesce(octet_length(headers::text), 0)) AS bytes`));
  const retried = rows.filter((row) => row.may_retry && row.intact > 0);
  const shown = {
    filter,
    queues: retried.map((row) => row.queue),
    keys: retried.flatMap((row) => row.keys ?? []),
    bytes: retried.reduce((sum, row) => sum + row.bytes, 0),
  };
  const { jobs, byQueue, warnings } = await countJobs(tx, lettersOf(shown));
  remember(id, { ...shown, jobs, hasTwins: warnings.length > 0 });
  for (const row of rows) {
    delete row.keys;
    row.jobs = byQueue.get(row.queue);
  }
  return { count: jobs, sql: retryStatement(tx, shown).shown(), queues: rows, warnings };
}

/** Retries the letters of the preview that are still there. Only a preview can say which those are. */
export async function retry(tx: Transaction, { id, count }: Order, filter: Retry, job: Job): Promise<void> {
  const shown = byPreview.get(id);
  if (shown?.jobs !== count || !isDeepStrictEqual(shown.filter, filter)) throw changedMeanwhile();
  await tx.widenMemory();
  if (count <= IN_MEMORY.letters && shown.bytes <= IN_MEMORY.bytes) {
    await tx.widenMemory('qlog.transaction_memory', IN_MEMORY.limit);
  }
  if (shown.hasTwins) await deleteOlderLetters(tx, lettersOf(shown), job);
  const statement = withProgress(retryStatement(tx, shown), sql`count(*) AS messages`);
  job.sql += `${statement.shown()}\n`;
  const { messages } = await tx.row<{ messages: number }>(statement);
  if (messages > count) throw changedMeanwhile();
  job.touched = messages;
}
