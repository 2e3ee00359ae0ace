// A new queue and an empty table for each test.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { resolve } = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { Client } = require('pg');

const PACKAGE = resolve(__dirname, '../..');
const qlog = require(PACKAGE);
const db = new Client();
const direct = process.env.PGDATABASE === 'direct'; // No pooler is in between.

/** Returns the rows as arrays. */
async function sql(text, ...values) {
  return (
    await db.query({
      text: text.replaceAll('qlog.', () => `${process.env.QLOG_SCHEMA}.`),
      values,
      rowMode: 'array',
    })
  ).rows;
}

async function until(condition) {
  const end = Date.now() + 1000 * process.env.PG_TEST_TIMEOUT_DEFAULT;
  while (!(await condition())) {
    assert(Date.now() < end, 'gave up waiting');
    await sleep(20);
  }
}

async function newQueue(options = { retry_limit: 1, retry_delay: '0' }) {
  const queue = `q${randomUUID()}`;
  await sql('SELECT qlog.queue_create($1, $2)', queue, { lease: '1 h', ...options });
  await sql('DELETE FROM done');
  return queue;
}

const stat = async (queue, columns) =>
  (await sql(`SELECT ${columns} FROM qlog.qlog_stat_queues WHERE queue = $1`, queue))[0].join(' ');
const done = async () => (await sql('SELECT n FROM done ORDER BY n')).flat();

module.exports = { PACKAGE, qlog, db, direct, sql, until, newQueue, stat, done };
