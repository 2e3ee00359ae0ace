// Opening, reading and cancelling flows, in the caller's transaction. push() with the option flow
// adds the members.
'use strict';

const { parse, toJson } = require('./db/json');
const { selectRows } = require('./orm/caller');
const { checkLargeIntegers, refuseUnknown } = require('./rules/settings');
const { toInterval } = require('./time/durations');

const OPEN = `
  SELECT qlog_jobs.flow_open(
    $1::text, $2::text::json, $3::text, nullif($4::text, ''), $5::text::interval)::text AS id`;
const MEMBERS = `
  SELECT queue, consumer_group, message_id::text, state, result::text, error
  FROM qlog_jobs.flow_members($1::text::uuid)`;
const CANCEL = 'SELECT qlog_jobs.flow_cancel($1::text::uuid) AS cancelled';

/**
 * Opens a flow whose follow-up will be this payload in this queue. Returns the flow's id.
 * @type {typeof import('..').flowOpen}
 */
const flowOpen = async (db, queue, payload, options = {}) => {
  const { onFailure = 'hold', partition, keep = '1 day', ...unknown } = options;
  refuseUnknown(unknown);
  const values = [
    queue,
    toJson(payload),
    onFailure,
    String(partition ?? ''),
    toInterval('keep', keep),
  ];
  const [{ id }] = await selectRows(db, OPEN, values);
  return id;
};

/** @type {typeof import('..').flowMembers} */
const flowMembers = async (db, flow, { largeIntegers, ...unknown } = {}) => {
  refuseUnknown(unknown);
  const kind = checkLargeIntegers(largeIntegers);
  const rows = await selectRows(db, MEMBERS, [flow]);
  return rows.map((row) => ({ ...row, result: parse(row.result ?? 'null', kind) }));
};

/** @type {typeof import('..').flowCancel} */
const flowCancel = async (db, flow) => {
  const [{ cancelled }] = await selectRows(db, CANCEL, [flow]);
  return cancelled;
};

module.exports = { flowOpen, flowMembers, flowCancel };
