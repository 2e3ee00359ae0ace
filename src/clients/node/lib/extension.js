// Finding the extension in any schema. Calls name the schema, because a pooler does not keep a search path.
'use strict';

/** @typedef {import('..').Queryable} Queryable */
/** @typedef {{ qualify: (sql: string) => string, isRouter: boolean }} Extension */

const FIND = `SELECT quote_ident(nspname) || '.' AS prefix, extname::text
              FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
              WHERE extname IN ('qlog', 'qlog_router')
              ORDER BY array_position(current_schemas(false), nspname), extname`;

/** @type {WeakMap<Queryable, Extension>} */
const known = new WeakMap();

/**
 * qualify() puts the schema in the place of "qlog.". If there is none, the server will say that the functions do not exist.
 * @param {Queryable} db
 * @returns {Promise<Extension>}
 */
async function findExtension(db) {
  const [{ prefix = '', extname = '' } = {}] = (await db.query(FIND)).rows;
  return { qualify: (sql) => sql.replaceAll('qlog.', () => prefix), isRouter: extname === 'qlog_router' };
}

/**
 * Runs a statement and returns its rows. The extension is remembered only while calls succeed, because it can move.
 * @param {Queryable} db
 * @param {string} sql
 * @param {unknown[]} values
 */
async function call(db, sql, values) {
  try {
    const extension = known.get(db) ?? await findExtension(db);
    known.set(db, extension);
    return (await db.query(extension.qualify(sql), values)).rows;
  } catch (error) {
    known.delete(db);
    throw error;
  }
}

module.exports = { findExtension, call };
