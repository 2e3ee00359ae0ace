// What a handler may do to the settings and the role of its session, and how that is undone.
'use strict';

/**
 * The facts of a new connection.
 * @typedef {object} Session
 * @property {string | null} pid Of the server's process. Behind a pooler, there is no fixed one.
 * @property {string} since The server's time at the connect, in seconds since 1970.
 * @property {string} user The current_user.
 * @property {string} restore The calls of set_config that must follow a RESET ALL.
 */

// A pooler sets these for its client, so RESET ALL would lose them.
const KEPT = ['client_encoding', 'application_name', 'DateStyle', 'TimeZone'];
const RESTORE_CALLS = KEPT.map(
  (name) => `format('set_config(%L, %L, false)', '${name}', current_setting('${name}'))`,
);

/** The columns of a Session, for a SELECT. */
const SESSION_COLUMNS = `
  pg_backend_pid() AS pid, extract(epoch FROM clock_timestamp()) AS since, current_user AS user,
  concat_ws(', ', ${RESTORE_CALLS.join(', ')}) AS restore`;

const SET_GUARD = "set_config('qlog.require_ack', 'on', false)";

/**
 * Lets the transaction commit changes without an ack, even if the role has the guard on. The name
 * is in two parts, so that qualify() does not put a schema into it.
 */
const GUARD_OFF = "set_config('qlog' || '.require_ack', 'off', true)";

/**
 * Returns the statements that undo a handler's settings and role after its COMMIT.
 * @param {Session} session
 */
function resetStatements(session) {
  return `RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL; SELECT ${session.restore}`;
}

/**
 * Returns three statements, of which the second is the given one. It runs without the handler's
 * SET ROLE, which then holds again for deferred triggers.
 * @param {string} statement
 */
function inSessionRole(statement) {
  return `
    SELECT set_config('qlog_pg.role', current_setting('role'), true),
           set_config('role', NULL, true);
    ${statement};
    SELECT set_config('role', current_setting('qlog_pg.role'), true)`;
}

module.exports = { GUARD_OFF, SESSION_COLUMNS, SET_GUARD, inSessionRole, resetStatements };
