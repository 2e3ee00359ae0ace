// What keeps a job's settings and its role from the next job, and from a pooler's other clients.
//
// The server does that for a transaction with the mark. A library before 1.5 has no mark, so there
// a direct session is reset after each job, and a pooler is made to discard its session.
'use strict';

const { literal } = require('./sql_text');

/**
 * The facts of a new connection.
 * @typedef {object} Session
 * @property {string | null} pid Of the server's process. Behind a pooler, there is no fixed one.
 * @property {string} since The server's time at the connect, in seconds since 1970.
 * @property {string} role The setting role, which is 'none' unless somebody has set it.
 */

/** The columns of a Session, for a SELECT. */
const SESSION_COLUMNS = `
  pg_backend_pid() AS pid, extract(epoch FROM clock_timestamp()) AS since,
  current_setting('role') AS role`;

// The name is in two parts, so that qualify() does not put a schema into it.
const GUARD_IS_ON = "current_setting('qlog' || '.require_ack', true) = 'on'";
const GUARD_OFF_IN_SESSION = 'SET qlog.require_ack = off';

/**
 * An expression that lets the transaction commit changes without an ack, even if the role has the
 * guard on. An older server lacks the setting.
 */
const GUARD_OFF = `
  CASE WHEN ${GUARD_IS_ON} THEN set_config('qlog' || '.require_ack', 'off', true) END`;

const RESET_SESSION = ['RESET SESSION AUTHORIZATION', 'RESET ROLE', 'RESET ALL'];

/**
 * Makes a new connection ready for the jobs of a Runner.
 * @param {import('./connection').Connection} connection
 * @param {import('./servers').ServerFeatures} features
 */
async function prepareForJobs(connection, { hasMark, hasGuard, roleHasGuard }) {
  connection.isMarked = hasMark;
  connection.isGuarded = hasGuard;
  if (hasMark) {
    connection.begin = [
      'BEGIN',
      `SET LOCAL qlog.job_transaction = ${hasGuard ? 'on' : 'unguarded'}`,
    ];
  } else if (hasGuard) {
    connection.begin = ['BEGIN', 'SET LOCAL qlog.require_ack = on'];
  }
  // The role's own guard would stop a handler with `atomic: false`. Behind a pooler it must stay.
  const turnsGuardOff = roleHasGuard && connection.isDirect;
  connection.resets = turnsGuardOff ? [...RESET_SESSION, GUARD_OFF_IN_SESSION] : RESET_SESSION;
  if (turnsGuardOff) await connection.own(GUARD_OFF_IN_SESSION);
}

/**
 * Returns the statements between two others, so that they run in the role that the connection began
 * with. Then the handler's role holds again, for deferred triggers.
 * @template Statement
 * @param {import('./connection').Connection} connection
 * @param {Statement[]} statements
 */
function inSessionRole({ session }, statements) {
  return [
    `SELECT set_config('qlog_pg.role', current_setting('role'), true),
            set_config('role', ${literal(session?.role)}, true)`,
    ...statements,
    "SELECT set_config('role', current_setting('qlog_pg.role'), true)",
  ];
}

module.exports = { GUARD_IS_ON, GUARD_OFF, SESSION_COLUMNS, inSessionRole, prepareForJobs };
