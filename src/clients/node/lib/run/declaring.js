// Creating the missing queues whose handlers have the option `create`.
'use strict';

const { GUARD_OFF } = require('../db/session');

// Without the test, the server would warn of each queue whose options differ. The last argument
// accepts a queue that another runner creates at the same moment.
const CREATE = `
  SELECT qlog.queue_create($1::text, $2::jsonb, true), ${GUARD_OFF}
  WHERE NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = $1::text)`;

// The server shows a value in its own form, as "120 s" for "2 min", so that form tells the type.
// An option that is not set counts as another value, except for the three that "none" unsets.
const UNAPPLIED = `
  SELECT key FROM qlog.qlog_queues, jsonb_each_text($2::jsonb),
       LATERAL (SELECT options ->> lower(key)) AS stored (kept)
  WHERE queue = $1::text AND CASE
    WHEN lower(value) IN ('none', 'off', 'unset') THEN coalesce(
      kept IN ('none', '0', '0 s', 'false'),
      key IN ('retention', 'retention_bytes', 'max_bytes'))
    WHEN kept IN ('true', 'false') THEN value::boolean = kept::boolean
    WHEN kept ~ '^[0-9]+ ' THEN value::interval = kept::interval
    WHEN kept ~ '^-?[0-9]+$' THEN pg_size_bytes(value) = kept::bigint
    ELSE lower(value) = kept END IS NOT TRUE
  ORDER BY key`;

/**
 * Each queue has a transaction of its own, so that runners that start together cannot deadlock.
 * @param {import('../db/own_statements').OwnStatements} statements
 * @param {import('../rules/settings').Settings['queues']} queues
 * @param {import('./run').Services['log']} log
 */
async function declareQueues(statements, queues, log) {
  for (const { name, handling } of queues) {
    if (!handling.create) continue;
    const values = [name, JSON.stringify(handling.create)];
    await statements.queryPatiently(CREATE, values);
    const rows = await statements.queryPatiently(UNAPPLIED, values);
    if (rows.length === 0) continue;
    const unapplied = rows.map(({ key }) => key).join(', ');
    const reason = new Error(`it exists without the declared ${unapplied}`);
    log(`could not give queue "${name}" its options, which ensureQueue() sets:`, reason);
  }
}

module.exports = { declareQueues };
