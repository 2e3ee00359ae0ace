// A transaction of Postgres.js, or its main object. Bun.SQL has the same interface.
'use strict';

const { numbered, withTexts } = require('./statement');

/**
 * Returns what all transactions of one main object share. Only a query leads to that, in version 4
 * and in version 3, and it runs only if it is awaited.
 * @param {any} db
 */
function keyOf(db) {
  if (db.options || !db.types) return db.options ?? db; // A main object, or Bun.SQL.
  const { handler, canceller } = db.unsafe('');
  return handler?.options ?? canceller ?? db;
}

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromPostgresJs(db) {
  if (typeof db !== 'function' || typeof db.unsafe !== 'function') return undefined;
  return { key: keyOf(db), run: withTexts((pieces, texts) => db.unsafe(numbered(pieces), texts)) };
}

module.exports = { fromPostgresJs };
