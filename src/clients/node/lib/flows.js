// Opening, reading, awaiting and cancelling flows, in the caller's transaction. push() with the
// option flow adds the members.
'use strict';

const { REQUIRE_PRIORITIES } = require('./db/extension');
const { parse, toJson } = require('./db/json');
const { watching } = require('./db/watching');
const { selectRows } = require('./orm/caller');
const { poll } = require('./orm/polling');
const { keyText } = require('./rules/keys');
const { checkHeaders, checkPriority, withPriority } = require('./rules/priority');
const { declaredOptions, nameOf } = require('./rules/queues');
const { refuseUnknown } = require('./rules/option_names');
const { checkLargeIntegers } = require('./rules/settings');
const { asDate, toInterval } = require('./time/durations');

const DECLARE = 'SELECT qlog.queue_declare($1::text, $2::text::jsonb)';
const OPEN = `
  qlog_jobs.flow_open(
    $1::text, $2::text::json, $3::text, nullif($4::text, ''), $5::text::interval)`;

// At most one of the two forms of the deadline is given. An empty text stands for NULL.
const OPEN_AND_SET = `
  qlog_jobs.flow_set(${OPEN},
    coalesce(nullif($6::text, '')::timestamptz, clock_timestamp() + nullif($7::text, '')::interval),
    nullif($8::text, '')::json)`;
const FIND_FLOW_SET = `
  SELECT proname FROM pg_catalog.pg_proc JOIN pg_catalog.pg_extension ON extnamespace = pronamespace
  WHERE extname = 'qlog_jobs' AND proname = 'flow_set'`;

// A driver may look idle before it sends its BEGIN. So the server tells whether two statements
// share their transaction.
const TRANSACTION = 'pg_catalog.pg_current_xact_id()::text';
const STATUS = `
  SELECT state, stopped_by, follow_up_id::text FROM qlog_jobs.job_flows
  WHERE flow_id = $1::text::uuid`;
const MEMBERS = `
  SELECT queue, consumer_group, message_id::text, state, result::text, error
  FROM qlog_jobs.flow_members($1::text::uuid)`;
const CANCEL = 'SELECT qlog_jobs.flow_cancel($1::text::uuid) AS cancelled';

/**
 * Returns the parameters of flow_set(): the deadline as a time and as a duration, and the headers.
 * @param {import('..').FlowOptions['deadline']} deadline
 * @param {string | null} headers As JSON.
 */
function extras(deadline, headers) {
  const json = headers ?? '';
  const date = asDate(deadline);
  if (date) return [date.toISOString(), '', json];
  return ['', toInterval('deadline', deadline ?? ''), json];
}

/**
 * Returns the headers of a follow-up. With telemetry, they carry the opener's context, unless the
 * extension is too old to store any.
 * @param {import('..').Database} db
 * @param {unknown} own
 */
async function followUpHeaders(db, own) {
  const traced = watching.telemetry?.withContext(own) ?? own;
  if (own != null || traced == null) return traced;
  const canStore = (await selectRows(db, FIND_FLOW_SET, [])).length > 0;
  return canStore ? traced : own;
}

/**
 * Opens a flow whose follow-up will be this payload in this queue. Returns the flow's id.
 * @type {typeof import('..').flowOpen}
 */
const flowOpen = async (db, queue, payload, options = {}) => {
  const {
    onFailure = 'hold',
    partition,
    keep = '1 day',
    deadline,
    headers: own,
    priority: givenPriority,
    ...unknown
  } = options;
  refuseUnknown(unknown);
  const priority = checkPriority(givenPriority);
  const traced = await followUpHeaders(db, own);
  const headers = withPriority(traced == null ? null : checkHeaders(toJson(traced)), priority);
  const values = [
    nameOf(queue),
    toJson(payload),
    onFailure,
    keyText(partition ?? ''),
    toInterval('keep', keep),
  ];

  const [{ transaction }] = await selectRows(db, `SELECT ${TRANSACTION} AS transaction`, []);
  if (priority !== null) await selectRows(db, REQUIRE_PRIORITIES, [nameOf(queue)]);
  const declared = declaredOptions(queue);
  if (declared !== null) await selectRows(db, DECLARE, [nameOf(queue), declared]);

  // Most flows need no call of flow_set().
  const hasExtras = deadline != null || headers != null;
  if (hasExtras) values.push(...extras(deadline, headers));
  const sql = `SELECT ${hasExtras ? OPEN_AND_SET : OPEN}::text AS id
    WHERE ${TRANSACTION} = $${values.length + 1}::text`;
  const [opened] = await selectRows(db, sql, [...values, transaction]);
  if (!opened) {
    throw new Error(
      'flowOpen() needs a transaction, or the flow would finish before it has members; ' +
        'open it and push them on one client between BEGIN and COMMIT, or in a step',
    );
  }
  return opened.id;
};

/** @type {typeof import('..').flowMembers} */
const flowMembers = async (db, flow, { largeIntegers, ...unknown } = {}) => {
  refuseUnknown(unknown);
  if (flow == null) {
    throw new TypeError(
      'the id of the flow is missing, as job.flowId is outside a flow and in runJob(); ' +
        'test a follow-up with drain()',
    );
  }
  const kind = checkLargeIntegers(largeIntegers);
  const rows = await selectRows(db, MEMBERS, [flow]);
  return rows.map((row) => ({ ...row, result: parse(row.result ?? 'null', kind) }));
};

/** @type {typeof import('..').flowStatus} */
const flowStatus = async (db, flow) => {
  const [status] = await selectRows(db, STATUS, [flow]);
  return status ?? { state: 'unknown', stopped_by: null, follow_up_id: null };
};

/** @type {typeof import('..').flowWait} */
const flowWait = async (db, flow, { timeout = '30 s', ...unknown } = {}) => {
  refuseUnknown(unknown);
  const look = () => flowStatus(db, flow);
  return poll(db, look, ({ state }) => state !== 'open', timeout);
};

/** @type {typeof import('..').flowCancel} */
const flowCancel = async (db, flow) => {
  const [{ cancelled }] = await selectRows(db, CANCEL, [flow]);
  return cancelled;
};

module.exports = { flowOpen, flowMembers, flowStatus, flowWait, flowCancel };
