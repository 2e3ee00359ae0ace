// Opening, reading and cancelling flows, in the caller's transaction. push() with the option flow adds the members.
'use strict';

const { call } = require('./db/extension');
const { parse } = require('./db/json');
const { duration, json } = require('./producer');

const OPEN =
  "SELECT qlog_jobs.flow_open($1::text, $2::text::json, $3::text, nullif($4::text, ''), $5::text::interval)::text AS id";
const MEMBERS =
  'SELECT queue, consumer_group, message_id::text, state, result::text, error FROM qlog_jobs.flow_members($1::text::uuid)';
const CANCEL = 'SELECT qlog_jobs.flow_cancel($1::text::uuid)::text AS cancelled';

/** @type {typeof import('..').flowOpen} */
const flowOpen = async (
  db,
  queue,
  payload,
  { onFailure = 'hold', partition, keep = '1 day', ...unknown } = {},
) => {
  if (Object.keys(unknown).length > 0)
    throw new TypeError(`unknown options: ${Object.keys(unknown).join(', ')}`);
  return (
    await call(db, OPEN, [queue, json(payload), onFailure, String(partition ?? ''), duration(keep)])
  )[0].id;
};

/** @type {typeof import('..').flowMembers} */
const flowMembers = async (db, flow) =>
  (await call(db, MEMBERS, [flow])).map((row) => ({ ...row, result: parse(row.result ?? 'null') }));

/** @type {typeof import('..').flowCancel} */
const flowCancel = async (db, flow) => (await call(db, CANCEL, [flow]))[0].cancelled === 'true';

module.exports = { flowOpen, flowMembers, flowCancel };
