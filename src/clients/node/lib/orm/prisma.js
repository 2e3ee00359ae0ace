// A transaction of Prisma, or its client.
'use strict';

const { parse } = require('../db/json');
const { asText, numbered } = require('./parameters');

/**
 * Prisma 8 must be told the columns of a result, so each row comes as one JSON text.
 * @param {any} db
 * @param {string[]} pieces
 * @param {unknown[]} values
 */
async function runInPrisma8(db, pieces, values) {
  const strings = [...pieces];
  strings[0] = `SELECT to_json(result)::text AS json FROM (${strings[0]}`;
  strings[strings.length - 1] += ') AS result';
  const template = Object.assign(strings, { raw: strings });
  const statement = db.raw.sql(template, ...values.map(asText));
  const rows = await db.query(statement.returnsRow({ json: 'pg/text@1' }).build());
  return rows.map((/** @type {{ json: string }} */ row) => parse(row.json));
}

/**
 * @param {any} db
 * @returns {import('./parameters').Caller | undefined} Nothing for another library.
 */
function fromPrisma(db) {
  if (typeof db.$queryRawUnsafe === 'function') {
    return {
      key: db,
      run: (pieces, values) => db.$queryRawUnsafe(numbered(pieces), ...values.map(asText)),
    };
  }
  if (typeof db.raw?.sql === 'function') {
    return { key: db.raw, run: (pieces, values) => runInPrisma8(db, pieces, values) };
  }
  return undefined;
}

module.exports = { fromPrisma };
