// Finding the extensions in any schema. Calls name the schema, because a pooler does not keep a
// search path.
//
// A router is the extension qlog_router, which passes calls on to other servers. It cannot keep
// outcomes.
'use strict';

/**
 * @typedef {object} Extension
 * @property {(sql: string) => string} qualify Puts the schemas in the place of "qlog." and
 *   "qlog_jobs.". Without an extension, the server will say that the functions do not exist.
 * @property {boolean} isRouter
 * @property {boolean} hasJobs The extension qlog_jobs can be used.
 */

const FIND = `
  SELECT quote_ident(nspname) || '.' AS prefix, extname::text,
         (SELECT extnamespace::regnamespace::text || '.'
          FROM pg_catalog.pg_extension WHERE extname = 'qlog_jobs') AS jobs
  FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
  WHERE extname IN ('qlog', 'qlog_router')
  ORDER BY array_position(current_schemas(false), nspname), extname`;

// A restore gives messages new ids. Since 1.4, qlog_jobs maps the old id of a job with steps. The
// quotes keep qualify() from replacing the schema.
const PRESENT_ID = '"_qlog_jobs".present_id';
const HAS_PRESENT_ID = `SELECT to_regprocedure('${PRESENT_ID}(uuid)') IS NOT NULL AS found`;
const JOBS_MISSING =
  'outcomes and flows need an extension; as a superuser, run: CREATE EXTENSION qlog_jobs';

/** @type {WeakMap<object, Extension>} What was found through each client, pool or ORM. */
const knownExtensions = new WeakMap();

/**
 * Describes the installed extension by the first row of FIND. `prefix` and `jobs` are the schemas
 * of qlog and qlog_jobs, each with a dot. qualify() puts them into a statement.
 * @param {{ prefix?: string, extname?: string, jobs?: string | null }[]} rows Those of FIND.
 * @returns {Extension}
 */
function toExtension(rows) {
  const { prefix = '', extname, jobs } = rows[0] ?? {};
  const jobsPrefix = jobs ?? '';
  const isRouter = extname === 'qlog_router';
  return {
    qualify: (sql) =>
      sql.replace(/qlog(_jobs)?\./g, (found) => (found === 'qlog.' ? prefix : jobsPrefix)),
    isRouter,
    hasJobs: Boolean(jobs) && !isRouter,
  };
}

module.exports = { FIND, HAS_PRESENT_ID, JOBS_MISSING, PRESENT_ID, knownExtensions, toExtension };
