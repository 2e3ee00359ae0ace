// A transaction of Kysely, or its main object.
'use strict';

const { numbered, withTexts } = require('./statement');

/**
 * Returns what Kysely's CompiledQuery.raw() would. So the package need not load Kysely.
 * @param {string} sql
 * @param {string[]} parameters
 */
function compiledQuery(sql, parameters) {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return { sql, parameters, query, queryId: { queryId: 'qlog' } };
}

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromKysely(db) {
  if (typeof db.executeQuery !== 'function') return undefined;
  return {
    key: db.getExecutor?.().adapter ?? db, // Its transactions share the adapter.
    run: withTexts((pieces, texts) => db.executeQuery(compiledQuery(numbered(pieces), texts))),
  };
}

module.exports = { fromKysely };
