// An assertion for the tests of an application.
'use strict';

const { AssertionError } = require('node:assert');
const { inspect, isDeepStrictEqual } = require('node:util');
const { call } = require('./db/extension');
const { parse } = require('./db/json');

// A message has a row for each consumer group.
const PUSHED = `SELECT DISTINCT ON (message_id) message_id AS "messageId", partition, dedup_id AS "dedupId", headers::text, payload::text, payload_bytes,
                       CASE WHEN state IN ('uncommitted', 'delayed') THEN visible_at END AS "deliverAt"
                FROM qlog.qlog_messages WHERE queue = $1 AND state <> 'dead'`;
const FIELDS = ['messageId', 'partition', 'dedupId', 'headers', 'payload', 'deliverAt'];

/** @type {typeof import('..').assertPushed} */
const assertPushed = async (db, queue, { count, ...expected } = {}) => {
  const unknown = Object.keys(expected).filter((name) => !FIELDS.includes(name));
  if (unknown.length > 0)
    throw new TypeError(
      `unknown fields ${unknown.join(', ')}; there are ${FIELDS.join(', ')} and count`,
    );

  const messages = (await call(db, PUSHED, [queue])).map(({ payload_bytes, ...row }) => ({
    ...row,
    headers: parse(row.headers ?? 'null'),
    payload: payload_bytes ?? parse(row.payload ?? 'null'),
  }));
  const matches = messages.filter((message) =>
    Object.entries(expected).every(([name, wanted]) =>
      typeof wanted === 'function'
        ? wanted(message[name])
        : isDeepStrictEqual(message[name], wanted),
    ),
  );
  if (count === undefined ? matches.length > 0 : matches.length === count) return matches;
  throw new AssertionError({
    message:
      `expected ${count ?? 'at least 1'} like ${inspect(expected, { depth: 5 })} in queue '${queue}', ` +
      `found ${matches.length} among ${inspect(messages, { depth: 6, maxArrayLength: 10 })}`,
  });
};

module.exports = { assertPushed };
