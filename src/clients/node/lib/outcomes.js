// Asking for the state and the result of a job, through the extension qlog_jobs.
'use strict';

const { parse } = require('./db/json');
const { selectRows } = require('./orm/caller');
const { checkLargeIntegers, refuseUnknown } = require('./rules/settings');
const { milliseconds } = require('./time/durations');
const { monotonicMs, sleep } = require('./time/clock');

const STATUS = `
  SELECT to_json(s)::text AS status
  FROM qlog_jobs.job_status($1::text, $2::text::uuid, $3::text) AS s`;
const NOW = 'SELECT now()::text AS now';

const TIMES = ['visible_at', 'started_at', 'finished_at'];
const FINAL_STATES = ['done', 'dead', 'unknown'];
const FIRST_PAUSE_MS = 5;
const PAUSE_MAX_MS = 250;

/** @type {typeof import('..').jobStatus} */
const jobStatus = async (db, queue, messageId, options = {}) => {
  const { group, largeIntegers, ...unknown } = options;
  refuseUnknown(unknown);
  const [row] = await selectRows(db, STATUS, [queue, messageId, group ?? '']);
  const status = parse(row.status, checkLargeIntegers(largeIntegers));
  for (const name of TIMES) if (status[name]) status[name] = new Date(status[name]);
  return status;
};

/**
 * Two statements with the same now() are in one transaction, whichever library runs them.
 * @param {import('..').Database} db
 */
async function isInTransaction(db) {
  const [first] = await selectRows(db, NOW, []);
  const [second] = await selectRows(db, NOW, []);
  return first.now === second.now;
}

/**
 * Asks for the status of a job, with growing pauses, until it is final or the time is over.
 * @type {typeof import('..').jobWait}
 */
const jobWait = async (db, queue, messageId, { timeout = '30 s', ...options } = {}) => {
  const deadline = monotonicMs() + (milliseconds('timeout', timeout, Infinity) ?? Infinity);
  if (await isInTransaction(db)) {
    throw new Error(
      'a wait would hold a transaction open; use a pool, or a client outside any transaction',
    );
  }
  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(1.5 * pauseMs, PAUSE_MAX_MS)) {
    const status = await jobStatus(db, queue, messageId, options);
    const leftMs = deadline - monotonicMs();
    if (FINAL_STATES.includes(status.state) || leftMs <= 0) return status;
    await sleep(Math.min(pauseMs, leftMs));
  }
};

module.exports = { jobStatus, jobWait };
