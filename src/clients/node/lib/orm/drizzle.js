// A transaction of Drizzle, or its main object.
'use strict';

const { withTexts } = require('./statement');

/**
 * Returns Drizzle's tag for templates of SQL. The try tells bundlers that the package is optional.
 * @returns {(pieces: string[], ...values: string[]) => unknown}
 */
function sqlTag() {
  try {
    // @ts-expect-error: Whoever has a transaction of Drizzle has the package.
    return require('drizzle-orm').sql;
  } catch (cause) {
    throw new Error('qlog-pg cannot load the package drizzle-orm', { cause });
  }
}

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromDrizzle(db) {
  if (typeof db.execute !== 'function' || !db.dialect) return undefined;
  return {
    key: db.dialect,
    run: withTexts((pieces, texts) => db.execute(sqlTag()(pieces, ...texts))),
  };
}

module.exports = { fromDrizzle };
