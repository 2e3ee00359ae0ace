// A job as others see it, through the extension qlog_jobs: its state, result, steps and events.
'use strict';

const { parse, toJson } = require('./db/json');
const { watching } = require('./db/watching');
const { selectRows } = require('./orm/caller');
const { poll } = require('./orm/polling');
const { nameOf } = require('./rules/queues');
const { refuseUnknown } = require('./rules/option_names');
const { checkLargeIntegers } = require('./rules/settings');

const STATUS = `
  SELECT to_json(s)::text AS status
  FROM qlog_jobs.job_status($1::text, $2::text::uuid, $3::text) AS s`;

const STEPS = `
  SELECT to_json(s)::text AS step
  FROM qlog_jobs.job_steps($1::text, $2::text::uuid, $3::text) AS s`;
const HISTORY = STEPS.replace('job_steps', 'job_history');
const SEND = `
  SELECT qlog_jobs.job_send($1::text, $2::text::uuid, $3::text, $4::text::json, $5::text) AS fate
  FROM set_config($6::text, $7::text, true)`;
// This is a parameter, because qualify() would take its first part for the schema.
const TRACE_SETTING = 'qlog_jobs.traceparent';
const RESTART = 'SELECT qlog_jobs.job_restart($1::text, $2::text::uuid, $3::text) AS restarted';

const TIMES = [
  'visible_at',
  'started_at',
  'finished_at',
  'waits_until',
  'deadline',
  'recorded_at',
  'ended_at',
  'failed_at',
];
const FINAL_STATES = ['done', 'dead', 'unknown'];

/**
 * Parses the JSON of a row, and turns its times into Dates.
 * @param {string} json
 * @param {import('./db/json').LargeIntegers} largeIntegers
 */
function parseRow(json, largeIntegers) {
  const row = parse(json, largeIntegers);
  for (const name of TIMES) if (row[name]) row[name] = new Date(row[name]);
  return row;
}

/** @type {typeof import('..').jobStatus} */
const jobStatus = async (db, queue, messageId, options = {}) => {
  const { group, largeIntegers, ...unknown } = options;
  refuseUnknown(unknown);
  const [row] = await selectRows(db, STATUS, [nameOf(queue), messageId, group ?? '']);
  return parseRow(row.status, checkLargeIntegers(largeIntegers));
};

/** @type {typeof import('..').jobWait} */
const jobWait = async (db, queue, messageId, { timeout = '30 s', ...options } = {}) => {
  const look = () => jobStatus(db, queue, messageId, options);
  return poll(db, look, ({ state }) => FINAL_STATES.includes(state), timeout);
};

/**
 * Returns a function that reads the records of a job.
 * @param {string} sql
 * @returns {(...given: Parameters<typeof import('..').jobSteps>) => Promise<any[]>}
 */
function recordReader(sql) {
  return async (db, queue, messageId, options = {}) => {
    const { group, largeIntegers, ...unknown } = options;
    refuseUnknown(unknown);
    const integers = checkLargeIntegers(largeIntegers);
    const rows = await selectRows(db, sql, [nameOf(queue), messageId, group ?? '']);
    return rows.map(({ step }) => parseRow(step, integers));
  };
}

const jobSteps = recordReader(STEPS);
const jobHistory = recordReader(HISTORY);

/** @type {typeof import('..').jobSend} */
const jobSend = async (db, queue, messageId, name, payload = true, options = {}) => {
  const { group, ...unknown } = options;
  refuseUnknown(unknown);
  // Through an ORM, a missing name would arrive as the text 'undefined'.
  if (typeof name !== 'string') throw new TypeError(`an event needs a name, not ${name}`);
  const [row] = await selectRows(db, SEND, [
    nameOf(queue),
    messageId,
    name,
    toJson(payload),
    group ?? '',
    TRACE_SETTING,
    watching.telemetry?.traceparent() ?? '',
  ]);
  return row.fate;
};

/** @type {typeof import('..').jobRestart} */
const jobRestart = async (db, queue, messageId, { group, ...unknown } = {}) => {
  refuseUnknown(unknown);
  const [row] = await selectRows(db, RESTART, [nameOf(queue), messageId, group ?? '']);
  return row.restarted;
};

module.exports = { jobHistory, jobRestart, jobSend, jobStatus, jobSteps, jobWait };
