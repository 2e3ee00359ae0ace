// A client or a pool of node-postgres. TypeORM passes the same call on to it.
'use strict';

const { numbered } = require('./statement');

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromPg(db) {
  if (typeof db.query !== 'function') return undefined;
  return { key: db, run: (pieces, values) => db.query(numbered(pieces), values) };
}

module.exports = { fromPg };
