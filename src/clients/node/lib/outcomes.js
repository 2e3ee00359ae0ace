// Asking for the state and the result of a job, through the extension qlog_jobs.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { milliseconds } = require('./time/durations');
const { call } = require('./db/extension');
const { parse } = require('./db/json');

const STATUS =
  'SELECT to_json(s)::text AS status FROM qlog_jobs.job_status($1::text, $2::text::uuid, $3::text) AS s';
const NOW = 'SELECT now()::text AS now';

/** @type {typeof import('..').jobStatus} */
const jobStatus = async (db, queue, messageId, { group, ...unknown } = {}) => {
  if (Object.keys(unknown).length > 0)
    throw new TypeError(`unknown options: ${Object.keys(unknown).join(', ')}`);
  const status = parse((await call(db, STATUS, [queue, messageId, group ?? '']))[0].status);
  for (const name of ['visible_at', 'started_at', 'finished_at'])
    status[name] &&= new Date(status[name]);
  return status;
};

/** @type {typeof import('..').jobWait} */
const jobWait = async (db, queue, messageId, { timeout = '30 s', ...options } = {}) => {
  const deadline = performance.now() + (milliseconds('timeout', timeout, Infinity) ?? Infinity);

  // Two statements with the same now() are in one transaction, whichever library runs them.
  if ((await call(db, NOW, []))[0].now === (await call(db, NOW, []))[0].now) {
    throw new Error(
      'a wait would hold a transaction open; use a pool, or a client outside any transaction',
    );
  }
  for (let pause = 5; ; pause = Math.min(pause * 1.5, 250)) {
    const status = await jobStatus(db, queue, messageId, options);
    const left = deadline - performance.now();
    if (['done', 'dead', 'unknown'].includes(status.state) || left <= 0) return status;
    await sleep(Math.min(pause, left));
  }
};

module.exports = { jobStatus, jobWait };
