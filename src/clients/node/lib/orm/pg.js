// A client or a pool of node-postgres. TypeORM passes the same call on to it.
'use strict';

const { isUtf8 } = require('../db/sql_text');
const { asText, numbered } = require('./statement');

const NOT_IN_ENCODING = '22021';

/**
 * Is this known to lead to pg's JavaScript client, which sends a Buffer as it is? The application
 * may have another copy of pg, so classes cannot be compared. Only that client's queries read rows.
 * @param {any} db
 */
function sendsBuffers(db) {
  const poolOfTypeOrm = (db.dataSource ?? db.connection ?? db).driver?.master;
  const Client = (poolOfTypeOrm ?? db).Client ?? db.constructor;
  return typeof Client?.Query?.prototype?.handleDataRow === 'function';
}

/**
 * Refuses a text, such as a dedup id, that pg-native would change. With the JavaScript client, the
 * server refuses it with the same SQLSTATE.
 * @param {unknown} value
 */
function checkText(value) {
  const isBuffer = Buffer.isBuffer(value);
  if (!isBuffer && typeof value !== 'string') return;
  if (!value.includes('\0') && (!isBuffer || isUtf8(value))) return;
  const error = new TypeError('a text of PostgreSQL must be UTF-8, without the character 0');
  throw Object.assign(error, { code: NOT_IN_ENCODING });
}

/**
 * Runs a statement whose bytes travel as hex digits. pg-native would read a Buffer as UTF-8, and
 * end it at its first zero.
 * @param {any} db
 * @param {string[]} pieces
 * @param {unknown[]} values
 */
function runWithHex(db, [first, ...afterParameters], values) {
  const areBytes = afterParameters.map((piece) => piece.startsWith('::bytea'));
  values.filter((_, index) => !areBytes[index]).forEach(checkText);

  // Some drivers would encode the digits once more if the parameter itself were a bytea.
  const casts = afterParameters.map((piece, index) => (areBytes[index] ? `::text${piece}` : piece));
  const sent = values.map((value, index) => (areBytes[index] ? asText(value) : value));
  return db.query(numbered([first, ...casts]), sent);
}

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromPg(db) {
  if (typeof db.query !== 'function') return undefined;
  if (!sendsBuffers(db))
    return { key: db, run: (pieces, values) => runWithHex(db, pieces, values) };
  return { key: db, run: (pieces, values) => db.query(numbered(pieces), values) };
}

module.exports = { fromPg };
