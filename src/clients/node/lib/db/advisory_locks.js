// Releasing the advisory locks that a failed job has taken for its session. No rollback frees them,
// and the handler's own unlock is refused in a failed transaction.
//
// The connections are the runner's, so any earlier lock was kept by a job that succeeded. The ack
// of a job that has named a lock function reports the locks of its session, and those stay.
'use strict';

const { literal } = require('./sql_text');

/** @typedef {import('./connection').Connection} Connection */

const UNLOCK_ALL = 'SELECT pg_catalog.pg_advisory_unlock_all()';
const KEY = "concat_ws('/', classid, objid, objsubid, mode)";
const LIST_OF_KEYS = /^\d+\/\d+\/[12]\/\w+Lock/;
const HELD = "pg_catalog.pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()";

// pg_locks has one bigint key in two halves, with objsubid 1, and two integer keys with objsubid 2.
const UNLOCK_ONCE = `
  SELECT CASE
    WHEN objsubid = 1 AND mode = 'ShareLock'
      THEN pg_advisory_unlock_shared((classid::bigint << 32) | objid::bigint)
    WHEN objsubid = 1 THEN pg_advisory_unlock((classid::bigint << 32) | objid::bigint)
    WHEN mode = 'ShareLock' THEN pg_advisory_unlock_shared(classid::int, objid::int)
    ELSE pg_advisory_unlock(classid::int, objid::int) END AS released
  FROM ${HELD}`;

/**
 * Gives a query a last column, kept_locks, that lists the advisory locks of the session.
 * @param {string} sql
 */
function withKeptLocks(sql) {
  const locks = `SELECT string_agg(${KEY}, ' ') FROM ${HELD}`;
  return `SELECT answer.*, (${locks}) AS kept_locks FROM (${sql}) AS answer`;
}

/**
 * Finds that column among the rows of an ending, whose other statements return other values.
 * @param {(string | null)[][]} rows
 */
function keptLocksIn(rows) {
  return rows.map((row) => row.at(-1)).find((value) => LIST_OF_KEYS.test(value ?? '')) ?? null;
}

/**
 * Rolls back the transaction of a failed job, if one is open, and releases the job's locks.
 * @param {Connection} connection
 */
async function rollBackAndUnlock(connection) {
  const { isDirect, keptLocks, trace } = connection;
  const isOpen = trace.status !== 'I';
  if (!isDirect) {
    // The session is ours only until the end of this text. Other clients of the pooler may have
    // left locks in it, so it is left alone unless the job has named a lock function.
    if (isOpen) await connection.own(trace.namesLock ? `ROLLBACK; ${UNLOCK_ALL}` : 'ROLLBACK');
    return;
  }
  if (!keptLocks) {
    await connection.own(isOpen ? `ROLLBACK; ${UNLOCK_ALL}` : UNLOCK_ALL);
    return;
  }
  if (isOpen) await connection.own('ROLLBACK');
  const unlock = `${UNLOCK_ONCE} AND ${KEY} <> ALL (string_to_array(${literal(keptLocks)}, ' '))`;
  // A lock that was taken several times must be released as often.
  let rows;
  do {
    ({ rows } = await connection.own(unlock));
  } while (rows.some((/** @type {{ released: string }} */ row) => row.released === 't'));
}

module.exports = { keptLocksIn, rollBackAndUnlock, withKeptLocks };
