// Finding the extension in any schema. Calls name the schema, because a pooler does not keep a search path.
'use strict';

const { driverOf } = require('../orm/caller');

/** @typedef {{ qualify: (sql: string) => string, isRouter: boolean, hasJobs: boolean }} Extension */

const FIND = `SELECT quote_ident(nspname) || '.' AS prefix, extname::text,
                     (SELECT extnamespace::regnamespace::text || '.' FROM pg_catalog.pg_extension WHERE extname = 'qlog_jobs') AS jobs
              FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
              WHERE extname IN ('qlog', 'qlog_router')
              ORDER BY array_position(current_schemas(false), nspname), extname`;
const JOBS_MISSING =
  'outcomes and flows need an extension; as a superuser, run: CREATE EXTENSION qlog_jobs';

/** @type {WeakMap<object, Extension>} */
const known = new WeakMap();

/**
 * qualify() puts the schemas in the place of "qlog." and "qlog_jobs.". If there is none, the server will say that the functions do not exist.
 * @param {{ prefix?: string, extname?: string, jobs?: string | null }[]} rows Those of FIND.
 * @returns {Extension}
 */
function toExtension([{ prefix = '', extname = '', jobs } = {}]) {
  const isRouter = extname === 'qlog_router';
  return {
    qualify: (sql) =>
      sql.replace(/qlog(_jobs)?\./g, (_, ofJobs) => (ofJobs ? (jobs ?? '') : prefix)),
    isRouter,
    hasJobs: Boolean(jobs) && !isRouter,
  };
}

/**
 * @param {object} db
 * @param {Extension} extension
 */
const remember = (db, extension) => void known.set(db, extension);

/** @type {(result: any) => any[]} */
const rowsOf = (result) => result.rows ?? result;

/**
 * Runs a statement and returns its rows. The extension is remembered only while calls succeed, because it can move.
 * @param {import('../..').Database} db
 * @param {string} sql It has each parameter once, in order.
 * @param {unknown[]} values
 */
async function call(db, sql, values) {
  const { key, run } = driverOf(db);
  const needsJobs = sql.includes('qlog_jobs.');
  if (needsJobs && !known.get(key)?.hasJobs) known.delete(key); // It may have been created meanwhile.
  try {
    const extension = known.get(key) ?? toExtension(rowsOf(await run([FIND], [])));
    if (needsJobs && !extension.hasJobs) throw new Error(JOBS_MISSING);
    known.set(key, extension);
    return rowsOf(await run(sql.split(/\$\d+/).map(extension.qualify), values));
  } catch (error) {
    known.delete(key);
    throw error;
  }
}

module.exports = { FIND, JOBS_MISSING, toExtension, remember, call };
