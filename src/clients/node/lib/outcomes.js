// Asking for the state and the result of a job, through the extension qlog_jobs.
'use strict';

const { parse } = require('./db/json');
const { selectRows } = require('./orm/caller');
const { poll } = require('./orm/polling');
const { checkLargeIntegers, refuseUnknown } = require('./rules/settings');

const STATUS = `
  SELECT to_json(s)::text AS status
  FROM qlog_jobs.job_status($1::text, $2::text::uuid, $3::text) AS s`;

const TIMES = ['visible_at', 'started_at', 'finished_at'];
const FINAL_STATES = ['done', 'dead', 'unknown'];

/** @type {typeof import('..').jobStatus} */
const jobStatus = async (db, queue, messageId, options = {}) => {
  const { group, largeIntegers, ...unknown } = options;
  refuseUnknown(unknown);
  const [row] = await selectRows(db, STATUS, [queue, messageId, group ?? '']);
  const status = parse(row.status, checkLargeIntegers(largeIntegers));
  for (const name of TIMES) if (status[name]) status[name] = new Date(status[name]);
  return status;
};

/** @type {typeof import('..').jobWait} */
const jobWait = async (db, queue, messageId, { timeout = '30 s', ...options } = {}) => {
  const look = () => jobStatus(db, queue, messageId, options);
  return poll(db, look, ({ state }) => FINAL_STATES.includes(state), timeout);
};

module.exports = { jobStatus, jobWait };
