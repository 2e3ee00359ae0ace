// What a handler may do to the settings and the role of its session, and how that is undone.
//
// A direct connection has its session to itself, and RESET ALL makes it new. Behind a pooler, other
// clients use the session too, and the pooler has given it settings and a role that a RESET would
// take away. So there only what the handler has changed is put back.
//
// The guard is the setting qlog.require_ack, with which the server refuses to commit changes
// without an ack. A touch is a SET, a RESET or a set_config() in the text of a query.
'use strict';

const { literal } = require('./sql_text');

/**
 * The facts of a new connection.
 * @typedef {object} Session
 * @property {string | null} pid Of the server's process. Behind a pooler, there is no fixed one.
 * @property {string} since The server's time at the connect, in seconds since 1970.
 * @property {string} user The current_user.
 * @property {string} role The setting role, which is 'none' unless somebody has set it.
 */

/** The columns of a Session, for a SELECT. */
const SESSION_COLUMNS = `
  pg_backend_pid() AS pid, extract(epoch FROM clock_timestamp()) AS since, current_user AS user,
  current_setting('role') AS role`;

const GUARD = 'qlog.require_ack';
const GUARD_ON = `SET ${GUARD} = on`;
const GUARD_OFF_IN_SESSION = `SET ${GUARD} = off`;

/**
 * An expression that lets the transaction commit changes without an ack, even if the role has the
 * guard on. An older server lacks the setting. The name is in two parts, so that qualify() does not
 * put a schema into it.
 */
const GUARD_OFF = `
  CASE WHEN current_setting('qlog' || '.require_ack', true) = 'on'
       THEN set_config('qlog' || '.require_ack', 'off', true) END`;

/** Undoes all changes on a direct connection. */
const RESET_SESSION = 'RESET SESSION AUTHORIZATION; RESET ROLE; RESET ALL';

/** The first of these resets the second, and both decide who may change the other settings. */
const PUT_BACK_FIRST = ['session_authorization', 'role'];
const ANY_NAME = '*';

/**
 * Returns three statements, of which the second is the given one. It runs in the role that the
 * connection began with. Then the handler's role holds again, for deferred triggers.
 * @param {Session} session
 * @param {string} statement
 */
function inSessionRole({ role }, statement) {
  return `
    SELECT set_config('qlog_pg.role', current_setting('role'), true),
           set_config('role', ${literal(role)}, true);
    ${statement};
    SELECT set_config('role', current_setting('qlog_pg.role'), true)`;
}

/**
 * Returns an expression for the end of a job's transaction behind a pooler. If a function has
 * changed the role unseen, the session has its own again after the COMMIT. Until then the changed
 * role holds, for deferred triggers.
 * @param {Session} session
 */
function roleAfterCommit({ role }) {
  return `
    CASE WHEN current_setting('role') <> ${literal(role)} THEN ARRAY[
      set_config('qlog_pg.role', current_setting('role'), true),
      set_config('role', ${literal(role)}, false),
      set_config('role', current_setting('qlog_pg.role'), true)] END`;
}

/**
 * Returns statements that show these settings, in this order. Unlike a SELECT, they take no
 * snapshot, so the handler can still choose its isolation level.
 * @param {string[]} names
 */
function showSettings(names) {
  // SHOW fails for a custom setting (a name with a dot) that the session has never heard of. A SET
  // LOCAL makes the name known. The ROLLBACK TO, whose savepoint the caller has made, then restores
  // the value, and the name stays known.
  const custom = names.filter((name) => name.includes('.'));
  return [
    ...custom.map((name) => `SET LOCAL "${name}" TO DEFAULT`),
    'ROLLBACK TO qlog_settings',
    ...names.map((name) => `SHOW "${name}"`),
  ].join('; ');
}

/** The settings that one job has changed behind a pooler, and the values that they had before. */
class SessionChanges {
  /** A setting may have changed for the session, and its name or its old value is not known. */
  hasUnknown = false;
  /** @type {Map<string, string>} Of those that were changed for the session. */
  oldValues = new Map();
  /** Those that were changed for the transaction, which hides their old values. */
  #local = new Set([GUARD]);

  /** A COMMIT would leave something behind in the session. */
  get needsUndo() {
    return this.hasUnknown || this.oldValues.size > 0;
  }

  /**
   * Notes what the next query will touch. Returns the names whose old values must be read first.
   * @param {import('./touches').Touch[]} touches
   * @param {boolean} [hasRunOtherSql] Earlier queries may have set anything unseen, in a function.
   */
  note(touches, hasRunOtherSql = false) {
    const toRead = new Set();
    for (const { name, isLocal } of touches) {
      // A local change ends by itself, and an old value that was read stays right.
      if (isLocal || this.oldValues.has(String(name))) continue;
      // Without a name there is nothing to read, and an earlier SET LOCAL hides the old value.
      if (name === undefined || this.#local.has(name)) this.hasUnknown = true;
      else toRead.add(name);
    }
    for (const { name, isLocal } of touches) if (isLocal) this.#local.add(name ?? ANY_NAME);

    // An earlier query may have changed any setting unseen: in a function, or with a local change
    // whose name is unknown (ANY_NAME). A value that is read now may then not be the original.
    const mayBeHidden = hasRunOtherSql || this.#local.has(ANY_NAME);
    if (toRead.size > 0 && mayBeHidden) this.hasUnknown = true;
    // With hasUnknown, the whole session will be discarded, so no old value is needed.
    return this.hasUnknown ? [] : [...toRead];
  }

  /** Returns the statements that follow the COMMIT in its message. */
  undo() {
    // No statement can undo what is not known. So a new transaction keeps the session from other
    // clients, and the connection is closed within it. The pooler then discards the session.
    if (this.hasUnknown) return ['BEGIN'];
    // The session's user and role are restored first, as they decide who may set the others.
    const first = PUT_BACK_FIRST.filter((name) => this.oldValues.has(name));
    const names = new Set([...first, ...this.oldValues.keys()]);
    return [...names].map(
      (name) => `SELECT set_config(${literal(name)}, ${literal(this.oldValues.get(name))}, false)`,
    );
  }
}

module.exports = {
  GUARD_OFF,
  GUARD_OFF_IN_SESSION,
  GUARD_ON,
  RESET_SESSION,
  SESSION_COLUMNS,
  SessionChanges,
  inSessionRole,
  roleAfterCommit,
  showSettings,
};
