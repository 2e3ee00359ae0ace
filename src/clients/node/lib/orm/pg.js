// A client or a pool of node-postgres. TypeORM passes the same call on to it.
'use strict';

const { createHash } = require('node:crypto');
const { isUtf8 } = require('../db/sql_text');
const { asText, numbered } = require('./statement');

const NOT_IN_ENCODING = '22021';

/** @type {Map<string, string>} The name of each prepared statement, by its text. */
const names = new Map();

/** @type {(db: any) => any} Only a client or a pool of pg has one, be it native or not. */
const queryClassOf = (db) => (db.Client ?? db.constructor)?.Query;

/**
 * Is this known to lead to pg's JavaScript client, which sends a Buffer as it is? The application
 * may have another copy of pg, so classes cannot be compared. Only that client's queries read rows.
 * @param {any} db
 */
function sendsBuffers(db) {
  const poolOfTypeOrm = (db.dataSource ?? db.connection ?? db).driver?.master;
  return typeof queryClassOf(poolOfTypeOrm ?? db)?.prototype?.handleDataRow === 'function';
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
 * Returns a statement whose bytes travel as hex digits. pg-native would read a Buffer as UTF-8, and
 * end it at its first zero.
 * @param {string[]} pieces
 * @param {unknown[]} values
 * @returns {[text: string, values: unknown[]]}
 */
function withHex([first, ...afterParameters], values) {
  const areBytes = afterParameters.map((piece) => piece.startsWith('::bytea'));
  values.filter((_, index) => !areBytes[index]).forEach(checkText);

  // Some drivers would encode the digits once more if the parameter itself were a bytea.
  const casts = afterParameters.map((piece, index) => (areBytes[index] ? `::text${piece}` : piece));
  const sent = values.map((value, index) => (areBytes[index] ? asText(value) : value));
  return [numbered([first, ...casts]), sent];
}

/**
 * Returns the name under which a statement is prepared. It follows from the text, so that two
 * copies of this package can share a connection.
 * @param {string} text
 */
function nameOf(text) {
  if (!names.has(text)) {
    names.set(text, `qlog_pg_${createHash('sha256').update(text).digest('hex').slice(0, 24)}`);
  }
  return names.get(text);
}

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromPg(db) {
  if (typeof db.query !== 'function') return undefined;
  return {
    key: db,
    run(pieces, values, prepare) {
      const [text, sent] = sendsBuffers(db) ? [numbered(pieces), values] : withHex(pieces, values);
      // TypeORM and other wrappers take only a text, and no config with a name.
      if (prepare && queryClassOf(db)) return db.query({ name: nameOf(text), text, values: sent });
      return db.query(text, sent);
    },
  };
}

module.exports = { fromPg };
