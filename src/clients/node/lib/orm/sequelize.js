// A transaction of Sequelize.
'use strict';

const { checkText, numbered, withTexts } = require('./statement');

// The options query.plain and prependSearchPath would change the statement or its result.
const WHATEVER_ITS_OPTIONS = { type: 'SELECT', plain: false, supportsSearchPath: false };

/** @type {(db: any) => boolean} */
const isSequelize = (db) => typeof db?.getQueryInterface === 'function';

/** A push on the main object would seem to join the transaction around it, but commit alone. */
async function refuseMainObject() {
  throw new TypeError(
    'the first argument must be a transaction of Sequelize, not its main object; ' +
      'outside a transaction, use a pool of pg',
  );
}

/**
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromSequelize(db) {
  if (isSequelize(db)) return { key: db, run: refuseMainObject };
  const { sequelize } = db;
  if (!isSequelize(sequelize) || typeof db.afterCommit !== 'function') return undefined;
  return {
    key: sequelize,
    run: withTexts((pieces, bind) => {
      bind.forEach(checkText); // Sequelize would turn the character 0 into a backslash and a digit.

      // To Sequelize, a dollar sign that follows no letter or digit begins a parameter.
      const sql = numbered(pieces.map((piece) => piece.replace(/\B\$/g, () => '$$')));
      return sequelize.query(sql, { ...WHATEVER_ITS_OPTIONS, transaction: db, bind });
    }),
  };
}

module.exports = { fromSequelize };
