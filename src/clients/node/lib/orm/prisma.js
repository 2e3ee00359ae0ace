// A transaction of Prisma, or its client.
'use strict';

const { parse } = require('../db/json');
const { numbered, withTexts } = require('./statement');

/**
 * Prisma 8 must be told the columns of a result, so each row comes as one JSON text.
 * @param {any} db
 * @param {string[]} pieces
 * @param {string[]} texts
 */
async function runInPrisma8(db, pieces, texts) {
  const strings = [...pieces];
  strings[0] = `SELECT to_json(result)::text AS json FROM (${strings[0]}`;
  strings[strings.length - 1] += ') AS result';
  // raw.sql is a tag for template literals, so it expects an array with the member `raw`.
  const template = Object.assign(strings, { raw: strings });
  const statement = db.raw.sql(template, ...texts);
  const rows = await db.query(statement.returnsRow({ json: 'pg/text@1' }).build());
  return rows.map((/** @type {{ json: string }} */ row) => parse(row.json));
}

/**
 * Returns the way to run a statement through a Prisma client or transaction. Prisma 8 has raw.sql
 * in the place of $queryRawUnsafe. The extension's schema is cached under `key`.
 * @param {any} db
 * @returns {import('./statement').Caller | undefined} Nothing for another library.
 */
function fromPrisma(db) {
  if (typeof db.$queryRawUnsafe === 'function') {
    return {
      key: db._engine ?? db, // Its transactions share the engine.
      run: withTexts((pieces, texts) => db.$queryRawUnsafe(numbered(pieces), ...texts)),
    };
  }
  if (typeof db.raw?.sql === 'function') {
    return { key: db.raw, run: withTexts((pieces, texts) => runInPrisma8(db, pieces, texts)) };
  }
  return undefined;
}

module.exports = { fromPrisma };
