// Looking up and declaring one consumer group, for the functions of steering.js.
'use strict';

const { createForGroup } = require('./db/creation');
const { toJson } = require('./db/json');
const { DIFFERS } = require('./db/queue_options');
const { selectRows } = require('./orm/caller');
const { sqlstate } = require('./rules/errors');
const { toQueueOptions, withoutDefaults } = require('./rules/queue_options');
const { asDate } = require('./time/durations');

const GROUP_OPTIONS = ['retry_limit', 'rate_limit', 'rate_period', 'concurrency_limit'];
const UNDEFINED_OBJECT = '42704'; // The server has this code for a missing queue or group.
const NO_PRIVILEGE = '42501';

// Both views show only what is committed. A missing queue has no row.
const GROUPS = `
  SELECT ARRAY(SELECT DISTINCT consumer_group FROM qlog.qlog_stat_consumer_groups
               WHERE queue = $1::text ORDER BY 1) AS groups
  FROM qlog.qlog_stat_queues WHERE queue = $2::text`;

const MAY_CHANGE = `
  SELECT FROM (SELECT $1::text AS name) AS given
  WHERE qlog.has_queue_privilege(name, 'pop') OR qlog.has_queue_privilege(name, 'manage')`;

// A statement may have each parameter only once, so this gives them names.
const GIVEN = `
  SELECT $1::text AS name, $2::text AS group_name, $3::text AS start_at,
         $4::text::jsonb AS of_queue, $5::text::jsonb AS of_group`;
const IS_UNSEEN = `NOT EXISTS (
  SELECT FROM qlog.qlog_stat_consumer_groups WHERE queue = name AND consumer_group = group_name)`;

// Each of the next statements has the given row if the group is there afterwards.

const CREATE = createForGroup(GIVEN);

// A manager always asks the server, because its transaction may have dropped the group.
const SUBSCRIBE = `
  SELECT *, CASE WHEN qlog.has_queue_privilege(name, 'manage') OR ${IS_UNSEEN}
                 THEN qlog.queue_subscribe(name, group_name, start_at) END
  FROM (${GIVEN}) AS given`;

// A redrive of no ids changes nothing. It fails unless this transaction has subscribed the group.
const REQUIRE = `
  SELECT *, CASE WHEN ${IS_UNSEEN} THEN qlog.queue_redrive(
    name, group_name, message_ids => '{}'::uuid[], only_group => true) END
  FROM (${GIVEN}) AS given`;

// Only an option that changes is set, as that needs the privilege manage.
const SET_OPTIONS = `
  SELECT count(
    CASE WHEN value IS NULL THEN qlog.queue_reset(name, key, consumer_group => group_name)
         ELSE qlog.queue_set(name, key, value, consumer_group => group_name) END::text)
  FROM jsonb_each_text(of_group),
       (SELECT group_options FROM qlog.qlog_queues WHERE queue = name LIMIT 1) AS found (of_groups),
       LATERAL (SELECT of_groups -> group_name ->> lower(key)) AS stored (kept)
  WHERE ${DIFFERS}`;

/**
 * Returns the name of a group, or undefined if none is given.
 * @param {unknown} group
 */
function checkGroup(group) {
  if (group == null || typeof group === 'string') return group ?? undefined;
  throw new TypeError(`group must be a string, not ${typeof group}`);
}

/**
 * Returns the committed groups of a queue, or undefined if the role sees no such queue.
 * @param {import('..').Database} db
 * @param {string} queue
 * @returns {Promise<string[] | undefined>}
 */
async function groupsOf(db, queue) {
  return (await selectRows(db, GROUPS, [queue, queue]))[0]?.groups;
}

/** @type {(queue: string, group: string) => string} */
const lacks = (queue, group) =>
  `queue "${queue}" has no ${group ? `consumer group "${group}"` : 'default consumer group'}`;

/** @type {(text: string, options?: { cause: unknown }) => Error} */
const notFound = (text, options) =>
  Object.assign(new Error(text, options), { code: UNDEFINED_OBJECT });

/**
 * Returns the error for a group that is not among the result of groupsOf().
 * @param {string} queue
 * @param {string} [group]
 * @param {string[]} [groups]
 */
function lookupError(queue, group = '', groups = undefined) {
  if (!groups) {
    return notFound(`queue "${queue}" does not exist, or this role has no privilege on it`);
  }
  const advice =
    groups.length > 0 ? `pass one of ${JSON.stringify(groups)} as group` : 'it has no group at all';
  return notFound(`${lacks(queue, group)}; ${advice}`);
}

/**
 * Throws if a change of qlog_messages has found no row for another reason than the job's end.
 * @param {import('..').Database} db
 * @param {string} queue
 * @param {string} group
 */
async function checkChangeable(db, queue, group) {
  const groups = await groupsOf(db, queue);
  if (!groups?.includes(group)) throw lookupError(queue, group, groups);

  // A role that may only push sees no ids there.
  if ((await selectRows(db, MAY_CHANGE, [queue])).length > 0) return;
  const text = `changing a job for one group needs the privilege pop or manage on queue "${queue}"`;
  throw Object.assign(new Error(text), { code: NO_PRIVILEGE });
}

/**
 * Returns the options of a group under their names in SQL.
 * @param {object} given
 */
function toGroupOptions(given) {
  const isOfQueue = (/** @type {string} */ name) => !GROUP_OPTIONS.includes(name);
  const others = Object.entries(given)
    .filter(([name, value]) => Object.keys(toQueueOptions({ [name]: value })).some(isOfQueue))
    .map(([name]) => name);
  if (others.length === 0) return toQueueOptions(given);
  throw new TypeError(
    `a consumer group cannot have ${others.join(', ')}, ` +
      'only retryLimit, rateLimit, ratePeriod, concurrencyLimit; ' +
      'set the options of the whole queue in a call without group, ' +
      "or give the group's runner a retryDelay",
  );
}

/** @param {unknown} startAt */
function startText(startAt) {
  if (typeof startAt === 'string') return startAt;
  const date = asDate(startAt);
  if (date) return date.toISOString();
  throw new TypeError(`startAt must be 'oldest', 'new' or a Date, not ${String(startAt)}`);
}

/**
 * Gives a queue this group with these options. Returns whether the queue was created.
 * @param {import('..').Database} db
 * @param {string} queue
 * @param {object} declaration
 * @param {string} declaration.group
 * @param {unknown} declaration.startAt
 * @param {object} declaration.ofQueue Only for a new queue, as a change would reach other groups.
 * @param {object} declaration.ofGroup
 */
async function ensureGroup(db, queue, { group, startAt, ofQueue, ofGroup }) {
  const options = toGroupOptions(ofGroup);
  const hasOptions = Object.keys(options).length > 0;
  const creation = toJson(withoutDefaults(toQueueOptions(ofQueue)));
  const values = [queue, group, startText(startAt ?? 'oldest'), creation, toJson(options)];

  // One statement does it all, so that a bad option changes nothing even outside a transaction.
  const declare = async (/** @type {string} */ statement, setsOptions = hasOptions) => {
    const sql = `
      WITH declared AS MATERIALIZED (${statement})
      SELECT (${setsOptions ? SET_OPTIONS : 'SELECT 0'}) AS changed FROM declared`;
    return (await selectRows(db, sql, values)).length > 0;
  };

  if (await declare(CREATE)) return true;
  if (startAt != null) {
    await declare(SUBSCRIBE);
    return false;
  }
  await declare(REQUIRE, false).catch((cause) => {
    if (![UNDEFINED_OBJECT, NO_PRIVILEGE].includes(sqlstate(cause))) throw cause;
    throw notFound(
      `${lacks(queue, group)}; to add it, pass startAt: 'oldest' for all messages that the ` +
        "queue still keeps, or startAt: 'new' for only the later ones",
      { cause },
    );
  });
  if (hasOptions) await declare(GIVEN);
  return false;
}

module.exports = { checkChangeable, checkGroup, ensureGroup, groupsOf, lookupError };
