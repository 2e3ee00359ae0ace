// What the files of the libraries share: how a statement and its parameters reach them.
'use strict';

const { arrayText } = require('../db/sql_text');

/**
 * The caller's client or transaction, whatever its library.
 * @typedef {object} Caller
 * @property {object} key Is the same for the transactions of one database, if the ORM shows that.
 * @property {(pieces: string[], values: unknown[]) => Promise<any>} run Runs a statement, whose
 *   values belong between the pieces of its text.
 */

/**
 * ORMs have their own ideas of arrays, dates and bytes, but pass on a string. The statement casts
 * it.
 * @param {unknown} value
 * @returns {string}
 */
function asText(value) {
  if (Array.isArray(value)) {
    return arrayText(value.map((item) => (item == null ? null : asText(item))));
  }
  if (Buffer.isBuffer(value)) return `\\x${value.toString('hex')}`;
  return value instanceof Date ? value.toISOString() : String(value);
}

/**
 * Joins the pieces of a statement with $1, $2 and so on.
 * @param {string[]} pieces
 */
function numbered(pieces) {
  return pieces.reduce((text, piece, index) => `${text}$${index}${piece}`);
}

module.exports = { asText, numbered };
