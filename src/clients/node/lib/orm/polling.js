// Waiting for a job or a flow, by asking again and again on the caller's connection.
'use strict';

const { monotonicMs, sleep } = require('../time/clock');
const { milliseconds } = require('../time/durations');
const { selectRows } = require('./caller');

const NOW = 'SELECT now()::text AS now';
const FIRST_PAUSE_MS = 5;
const PAUSE_MAX_MS = 250;

/**
 * Two statements with the same now() are in one transaction, whichever library runs them.
 * @param {import('../..').Database} db
 */
async function isInTransaction(db) {
  const [first] = await selectRows(db, NOW, []);
  const [second] = await selectRows(db, NOW, []);
  return first.now === second.now;
}

/**
 * Looks at a status, with growing pauses, until it has ended or the time is over. Returns the last.
 * @template Status
 * @param {import('../..').Database} db
 * @param {() => Promise<Status>} look
 * @param {(status: Status) => boolean} hasEnded
 * @param {import('../..').Duration | null} timeout
 */
async function poll(db, look, hasEnded, timeout) {
  const deadline = monotonicMs() + (milliseconds('timeout', timeout, Infinity) ?? Infinity);
  if (await isInTransaction(db)) {
    throw new Error(
      'a wait would hold a transaction open; use a pool, or a client outside any transaction',
    );
  }
  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(1.5 * pauseMs, PAUSE_MAX_MS)) {
    const status = await look();
    const leftMs = deadline - monotonicMs();
    if (hasEnded(status) || leftMs <= 0) return status;
    await sleep(Math.min(pauseMs, leftMs));
  }
}

module.exports = { poll };
