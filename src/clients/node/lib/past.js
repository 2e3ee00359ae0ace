// What has happened to a job: its attempts, and how it has ended or where it waits.
'use strict';

const { types } = require('node:util');
const { FIND } = require('./db/extension');
const { selectRows } = require('./orm/caller');
const { keyText } = require('./rules/keys');
const { refuseUnknown } = require('./rules/option_names');
const { checkCount } = require('./rules/settings');
const { checkQueue } = require('./steering');

// Not every ORM can send a null, so the arguments come as one object.
const ARGUMENTS = `given ->> 'queue', message_id => (given ->> 'id')::uuid,
  dedup_id => given ->> 'dedupId', partition => given ->> 'partition',
  since => (given ->> 'since')::timestamptz, until => (given ->> 'until')::timestamptz`;
const EVENTS = `
  SELECT event.queue, message_id, partition, consumer_group, attempt, pushed_at, popped_at,
         ended_at, worker, role, outcome, detail, erased
  FROM (SELECT $1::text::json) AS arguments (given),
       qlog.queue_history(${ARGUMENTS}, batch => (given ->> 'limit')::int) AS event`;

// queue_history only warns of a gap, and most libraries hide a warning.
const GAPS = `
  SELECT nullif(since, '-infinity') AS since, nullif(until, 'infinity') AS until, cause
  FROM (SELECT $1::text::json) AS arguments (given),
       qlog.queue_history_gaps(${ARGUMENTS}) AS gap
  ORDER BY gap.since`;

// A router lacks the table, and a REVOKE may have closed it. An error would end the transaction.
const MAY_LIST = `
  SELECT prefix FROM (${FIND} LIMIT 1) AS found
  WHERE has_table_privilege(to_regclass(prefix || 'qlog_messages'), 'SELECT')`;

// The server narrows its scan only by plain conditions, so a statement has just the given ones.
const CONDITIONS = {
  queue: 'queue = ?::text',
  id: 'message_id = ?::text::uuid',
  dedupId: 'dedup_id = ?::text',
  partition: 'partition = ?::text',
};

const DAY_MS = 86_400_000;

/** @type {(text: string | null) => Date | null} */
const toDate = (text) => (text === null ? null : new Date(text));

/** @type {(text: string | null) => string | null} */
const firstLine = (text) => text?.trimStart().split('\n', 1)[0].trimEnd() ?? null;

/**
 * @param {string} name
 * @param {unknown} time
 */
function checkTime(name, time) {
  if (time == null) return undefined;
  if (types.isDate(time) && !Number.isNaN(time.getTime())) return time;
  throw new TypeError(`${name} must be a Date, not ${String(time)}`);
}

/**
 * Returns the millisecond of the push. An imported id need not have it.
 * @param {string} id
 */
function timeIn(id) {
  const digits = /^([0-9a-f]{12})[78]/i.exec(id.replaceAll('-', ''))?.[1];
  const ms = Number.parseInt(digits ?? '', 16);
  // An id that claims to be from the future must not hide the gaps up to now.
  return ms < Date.now() + DAY_MS ? new Date(ms) : undefined;
}

/**
 * @param {import('..').Database} db
 * @param {Record<string, unknown> & { limit?: number }} given The checked arguments of history().
 * @returns {Promise<import('..').UnfinishedJob[] | null>}
 */
async function findUnfinished(db, given) {
  if ((await selectRows(db, MAY_LIST, [])).length === 0) return null;
  const used = Object.entries(CONDITIONS).filter(([name]) => given[name] !== undefined);
  const conditions = used.map(([, sql], index) => sql.replace('?', () => `$${index + 1}`));
  const values = used.map(([name]) => given[name]);
  const sql = `
    SELECT * FROM (
      SELECT message_id, partition, consumer_group, state, priority, attempt, pushed_at,
             nullif(visible_at, 'infinity') AS visible_at, last_error
      FROM qlog.qlog_messages WHERE ${conditions.join(' AND ')}
      ORDER BY message_id DESC LIMIT ${given.limit ?? 'ALL'}) AS newest
    ORDER BY message_id, consumer_group`;
  return (await selectRows(db, sql, values)).map((row) => ({
    ...row,
    pushed_at: toDate(row.pushed_at),
    visible_at: toDate(row.visible_at),
    summary: firstLine(row.last_error),
  }));
}

/** @type {typeof import('..').history} */
const history = async (db, queue, job, options = {}) => {
  const isId = typeof job === 'string';
  /** @type {import('..').HistoryOptions & { dedupId?: unknown, partition?: unknown }} */
  const named = { ...(isId ? {} : job), ...options };
  const { dedupId, partition, since, until, limit, ...unknown } = named;
  refuseUnknown(unknown);
  if (!isId && dedupId == null && partition == null) {
    throw new TypeError('history needs a message id, a dedupId or a partition');
  }
  const given = {
    queue: checkQueue(queue),
    id: isId ? job : undefined,
    dedupId: dedupId == null ? undefined : keyText(dedupId),
    partition: partition == null ? undefined : keyText(partition),
    since: checkTime('since', since),
    until: checkTime('until', until),
    limit: limit == null ? undefined : checkCount('limit', limit),
  };
  // In this order, a job that ends meanwhile is in both lists, and not in neither.
  const unfinished = await findUnfinished(db, given);
  const events = (await selectRows(db, EVENTS, [JSON.stringify(given)])).map((row) => ({
    ...row,
    pushed_at: toDate(row.pushed_at),
    popped_at: toDate(row.popped_at),
    ended_at: toDate(row.ended_at),
    summary: firstLine(row.detail),
  }));

  // No wanted event lies before the push, or before the oldest that the limit lets through.
  const starts = [since, isId && timeIn(job), events.length === limit && events[0].ended_at];
  const start = starts
    .filter(types.isDate)
    .sort((a, b) => a.getTime() - b.getTime())
    .at(-1);
  const gaps = (await selectRows(db, GAPS, [JSON.stringify({ ...given, since: start })])).map(
    (row) => ({ since: toDate(row.since), until: toDate(row.until), cause: row.cause }),
  );
  return { events, unfinished, gaps, complete: gaps.length === 0 };
};

module.exports = { history };
