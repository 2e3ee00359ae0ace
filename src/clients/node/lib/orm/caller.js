// Running a statement through whatever the application has: node-postgres, or the transaction of an ORM.
'use strict';

const { parse } = require('../db/json');

/**
 * @typedef {object} Driver
 * @property {object} key Is the same for the transactions of one database, where the ORM shows that.
 * @property {(pieces: string[], values: unknown[]) => Promise<any>} run The values belong between the pieces of text.
 */

/**
 * ORMs have their own ideas of arrays, dates and bytes, but pass on a string. The statement casts it.
 * @param {unknown} value
 * @returns {string}
 */
function asText(value) {
  if (Array.isArray(value))
    return `{${value.map((item) => (item == null ? 'NULL' : `"${asText(item).replace(/["\\]/g, '\\$&')}"`))}}`;
  if (Buffer.isBuffer(value)) return `\\x${value.toString('hex')}`;
  return value instanceof Date ? value.toISOString() : String(value);
}

/** @param {string[]} pieces */
const numbered = (pieces) => pieces.reduce((text, piece, index) => `${text}$${index}${piece}`);

/**
 * @param {string[]} pieces
 * @param {unknown[]} values
 */
function drizzleSql(pieces, values) {
  let sql;
  try {
    // @ts-expect-error: Whoever has a transaction of Drizzle has the package. The try tells bundlers that it is optional.
    ({ sql } = require('drizzle-orm'));
  } catch (cause) {
    throw new Error('qlog-pg cannot load the package drizzle-orm', { cause });
  }
  return sql(pieces, ...values);
}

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
  const rows = await db.query(
    db.raw
      .sql(Object.assign(strings, { raw: strings }), ...values.map(asText))
      .returnsRow({ json: 'pg/text@1' })
      .build(),
  );
  return rows.map((/** @type {{ json: string }} */ row) => parse(row.json));
}

/**
 * Prisma comes first, because its other members are named after the application's tables.
 * @param {any} db
 * @returns {Driver}
 */
function driverOf(db) {
  if (typeof db?.$queryRawUnsafe === 'function')
    return {
      key: db,
      run: (pieces, values) => db.$queryRawUnsafe(numbered(pieces), ...values.map(asText)),
    };
  if (typeof db?.raw?.sql === 'function')
    return { key: db.raw, run: (pieces, values) => runInPrisma8(db, pieces, values) };
  if (typeof db?.query === 'function')
    return { key: db, run: (pieces, values) => db.query(numbered(pieces), values) }; // also TypeORM
  if (typeof db?.raw === 'function' && db.client) {
    return {
      key: db.client.config,
      run: (pieces, values) =>
        db.raw(pieces.map((piece) => piece.replaceAll('?', '\\?')).join('?'), values.map(asText)),
    };
  }
  if (typeof db?.executeQuery === 'function') {
    // Kysely
    const compiled = (/** @type {string} */ sql) => ({
      sql,
      query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
      queryId: { queryId: 'qlog' },
    });
    return {
      key: db,
      run: (pieces, values) =>
        db.executeQuery({ ...compiled(numbered(pieces)), parameters: values.map(asText) }),
    };
  }
  if (typeof db?.execute === 'function' && db.dialect)
    return {
      key: db.dialect,
      run: (pieces, values) => db.execute(drizzleSql(pieces, values.map(asText))),
    };
  throw new TypeError(
    'the first argument must be a client or a pool of pg, or a transaction of Knex, Drizzle, Kysely, Prisma or TypeORM',
  );
}

module.exports = { driverOf };
