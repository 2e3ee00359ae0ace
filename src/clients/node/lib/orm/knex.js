// A transaction of Knex, or its main object.
'use strict';

const { asText } = require('./parameters');

/**
 * @param {any} db
 * @returns {import('./parameters').Caller | undefined} Nothing for another library.
 */
function fromKnex(db) {
  if (typeof db.raw !== 'function' || !db.client) return undefined;
  return {
    key: db.client.config,
    run(pieces, values) {
      // To Knex, each question mark without a backslash is a parameter.
      const sql = pieces.map((piece) => piece.replaceAll('?', '\\?')).join('?');
      return db.raw(sql, values.map(asText));
    },
  };
}

module.exports = { fromKnex };
