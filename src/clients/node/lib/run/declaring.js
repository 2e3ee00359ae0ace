// Creating the missing queues whose handlers have the option `create`, and the runner's group.
'use strict';

const { createForGroup } = require('../db/creation');
const { DIFFERS } = require('../db/queue_options');
const { GUARD_OFF } = require('../db/session');

// The last argument accepts a queue that another runner creates at the same moment.
const CREATE = `
  SELECT ${GUARD_OFF} WHERE qlog.queue_create($1::text, $2::jsonb, true)`;
const CREATE_FOR_GROUP = createForGroup(`
  SELECT $1::text AS name, $2::jsonb AS of_queue, $3::text AS group_name, 'oldest' AS start_at,
         ${GUARD_OFF}`);

// The next two are statements of their own, because PostgreSQL checks the right to execute a
// function that it will not call.
const EXISTS = 'SELECT FROM qlog.qlog_queues WHERE queue = $1::text';

// For any other role, the first pop finds the group, or says what is missing.
const MAY_SUBSCRIBE = "SELECT WHERE qlog.has_queue_privilege($1::text, 'manage')";
const SUBSCRIBE = `
  SELECT qlog.queue_subscribe($1::text, $2::text, 'oldest')::text AS added, ${GUARD_OFF}`;

const UNAPPLIED = `
  SELECT key FROM qlog.qlog_queues, jsonb_each_text($2::jsonb),
       LATERAL (SELECT options ->> lower(key)) AS stored (kept)
  WHERE queue = $1::text AND ${DIFFERS}
  ORDER BY key`;

/**
 * Creates a missing queue with the runner's group as its only one, and returns whether it was.
 * @param {import('../db/own_statements').OwnStatements} statements
 * @param {string} queue
 * @param {string} options as JSON
 * @param {string | undefined} group
 */
async function create(statements, queue, options, group) {
  if ((await statements.queryPatiently(EXISTS, [queue])).length > 0) return false;
  const created = group
    ? await statements.queryPatiently(CREATE_FOR_GROUP, [queue, options, group])
    : await statements.queryPatiently(CREATE, [queue, options]);
  return created.length > 0;
}

/**
 * Subscribes the runner's named group if it is missing, and returns whether it was.
 *
 * If a queue lacks the default group, that is on purpose, and a runner that has forgotten its group
 * must not run all kept messages again.
 * @param {import('../db/own_statements').OwnStatements} statements
 * @param {string} queue
 * @param {string | undefined} group
 */
async function subscribe(statements, queue, group) {
  if (!group) return false;
  if ((await statements.queryPatiently(MAY_SUBSCRIBE, [queue])).length === 0) return false;
  const [row] = await statements.queryPatiently(SUBSCRIBE, [queue, group]);
  return row?.added === 'true';
}

/**
 * Each queue has a transaction of its own, so that runners that start together cannot deadlock.
 * @param {import('../db/own_statements').OwnStatements} statements
 * @param {import('../rules/settings').Settings} settings
 * @param {import('./run').Services['log']} log
 */
async function declareQueues(statements, { queues, group }, log) {
  for (const { name, handling } of queues) {
    if (!handling.create) continue;
    const options = JSON.stringify(handling.create);
    const isNew = await create(statements, name, options, group);
    if (!isNew && (await subscribe(statements, name, group))) {
      const reason = new Error('it was missing, and the handler has the option create');
      log(
        `added the consumer group "${group}" to queue "${name}", from its oldest message on:`,
        reason,
      );
    }
    const rows = await statements.queryPatiently(UNAPPLIED, [name, options]);
    if (rows.length === 0) continue;
    const unapplied = rows.map(({ key }) => key).join(', ');
    const reason = new Error(`it exists without the declared ${unapplied}`);
    log(`could not give queue "${name}" its options, which ensureQueue() sets:`, reason);
  }
}

module.exports = { declareQueues };
