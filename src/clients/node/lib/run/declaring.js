// Creating the missing queues whose handlers have the option `create`.
'use strict';

const { DIFFERS } = require('../db/queue_options');
const { GUARD_OFF } = require('../db/session');

// Without the test, the server would warn of each queue whose options differ. The last argument
// accepts a queue that another runner creates at the same moment.
const CREATE = `
  SELECT qlog.queue_create($1::text, $2::jsonb, true), ${GUARD_OFF}
  WHERE NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = $1::text)`;

const UNAPPLIED = `
  SELECT key FROM qlog.qlog_queues, jsonb_each_text($2::jsonb),
       LATERAL (SELECT options ->> lower(key)) AS stored (kept)
  WHERE queue = $1::text AND ${DIFFERS}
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
