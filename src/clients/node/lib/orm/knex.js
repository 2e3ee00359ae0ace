// A transaction of Knex, or its main object.
'use strict';

const { withTexts } = require('./statement');

/**
 * Returns the way to run a statement through a Knex instance or transaction. The `key`, under which
 * the extension's schema is cached, is the config that its transactions share.
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromKnex(db) {
  if (typeof db.raw !== 'function' || !db.client) return undefined;
  return {
    key: db.client.config,
    run: withTexts((pieces, texts) => {
      // To Knex, each question mark without a backslash is a parameter.
      const sql = pieces.map((piece) => piece.replaceAll('?', '\\?')).join('?');
      return db.raw(sql, texts);
    }),
  };
}

module.exports = { fromKnex };
