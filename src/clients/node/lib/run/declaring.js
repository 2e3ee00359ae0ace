// Creating the missing queues whose handlers have the option `create`.
'use strict';

const { GUARD_OFF } = require('../db/session');

// Without the test, the server would warn of each queue whose options differ. The last argument
// accepts a queue that another runner creates at the same moment.
const CREATE = `
  SELECT qlog.queue_create($1::text, $2::jsonb, true), ${GUARD_OFF}
  WHERE NOT EXISTS (SELECT FROM qlog.qlog_queues WHERE queue = $1::text)`;

/**
 * Each queue has a transaction of its own, so that runners that start together cannot deadlock.
 * @param {import('../db/own_statements').OwnStatements} statements
 * @param {import('../rules/settings').Settings['queues']} queues
 */
async function declareQueues(statements, queues) {
  for (const { name, handling } of queues) {
    if (!handling.create) continue;
    await statements.queryPatiently(CREATE, [name, JSON.stringify(handling.create)]);
  }
}

module.exports = { declareQueues };
