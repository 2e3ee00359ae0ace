// Finding the extensions in any schema. Calls name the schema, because a pooler does not keep a
// search path.
//
// A router is the extension qlog_router, which passes calls on to other servers. It cannot keep
// outcomes.
'use strict';

const { blameExtension, lacksExtension, oneLine, sqlstate } = require('../rules/errors');

/**
 * @typedef {object} Extension
 * @property {(sql: string) => string} qualify Puts the schemas in the place of "qlog." and
 *   "qlog_jobs.". Without an extension, the server will say that the functions do not exist.
 * @property {boolean} isInstalled
 * @property {boolean} isRouter
 * @property {boolean} hasJobs The extension qlog_jobs can be used.
 * @property {boolean} hasRecords It has job_records, and so all that came with version 1.5.
 * @property {boolean} hasRecordsJson It has version 1.8 or later.
 */

const FIND = `
  SELECT quote_ident(nspname) || '.' AS prefix, extname::text,
         (SELECT extnamespace::regnamespace::text || '.'
          FROM pg_catalog.pg_extension WHERE extname = 'qlog_jobs') AS jobs,
         (SELECT proname::text FROM pg_catalog.pg_proc JOIN pg_catalog.pg_extension
            ON pronamespace = extnamespace AND extname = 'qlog_jobs'
          WHERE proname = 'job_records'
            AND pg_catalog.oidvectortypes(proargtypes) = 'bigint, uuid') AS records,
         (SELECT extversion FROM pg_catalog.pg_extension
          WHERE extname = 'qlog_jobs' AND extversion !~ '^1[.][0-7]$') AS since_1_8
  FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
  WHERE extname IN ('qlog', 'qlog_router')
  ORDER BY array_position(current_schemas(false), nspname), extname`;

// A restore gives messages new ids. Since 1.4, qlog_jobs maps the old id of a job with steps. The
// quotes keep qualify() from replacing the schema.
const PRESENT_ID = '"_qlog_jobs".present_id';
const HAS_PRESENT_ID = `SELECT to_regprocedure('${PRESENT_ID}(uuid)') IS NOT NULL AS found`;
// The first of these would move an existing qlog, so it is advised only where qlog is missing.
const CREATE_QLOG =
  'CREATE EXTENSION qlog_own_schema CASCADE (a plain CREATE EXTENSION qlog would go into public)';
const CREATE_JOBS = 'CREATE EXTENSION qlog_jobs SCHEMA qlog (or the schema that qlog is in)';
const JOBS_MISSING = `outcomes and flows need an extension; as a superuser, run: ${CREATE_JOBS}`;
const UNDEFINED = ['42883', '42P01', '42703', '3F000']; // a function, a table, a column, a schema
const NO_STOP = '"on_failure": "stop"'; // in the error with which qlog_jobs 1.3 refuses that value

// This type selects the form of queue_push whose argument is named "payload", which matters where
// EXECUTE is granted on single forms. In a router, that form takes text.
const JSON_TYPE = 'qlog.qlog_json';
// An error names that type in quotes. One that merely repeats the statement has a "," or ")" there.
const NO_JSON_TYPE = /\.qlog_json[^,)]/;

/** @type {WeakMap<object, Extension>} What was found through each client, pool or ORM. */
const knownExtensions = new WeakMap();

/**
 * Describes the installed extension by the first row of FIND. `prefix` and `jobs` are the schemas
 * of qlog and qlog_jobs, each with a dot. qualify() puts them into a statement.
 * @param {Record<string, string | null>[]} rows Those of FIND.
 * @returns {Extension}
 */
function toExtension(rows) {
  const { extname, jobs, records } = rows[0] ?? {};
  const prefix = rows[0]?.prefix ?? '';
  const jobsPrefix = jobs ?? '';
  const isRouter = extname === 'qlog_router';
  /** @type {Record<string, string>} */
  const replacements = {
    [JSON_TYPE]: extname === 'qlog' ? `${prefix}qlog_json` : 'text',
    'qlog.': prefix,
    'qlog_jobs.': jobsPrefix,
  };
  return {
    qualify: (sql) =>
      sql.replace(/qlog\.qlog_json\b|qlog(_jobs)?\./g, (found) => replacements[found]),
    isInstalled: rows.length > 0,
    isRouter,
    hasJobs: Boolean(jobs) && !isRouter,
    hasRecords: Boolean(records) && !isRouter,
    hasRecordsJson: Boolean(rows[0]?.since_1_8),
  };
}

/**
 * If one of our statements has not found an object, puts the cause before the error's message. The
 * server cannot be asked for the version, because the transaction has failed.
 * @param {any} error
 * @param {Extension} extension
 */
function explain(error, { isInstalled, isRouter }, name = 'qlog') {
  // Prisma has codes of its own, and quotes that of the server.
  const code = /Code: `(\w{5})`/.exec(error?.message)?.[1] ?? sqlstate(error);
  // A missing queue has the same SQLSTATE as a missing type.
  const lacksType = code === '42704' && NO_JSON_TYPE.test(error.message);
  const isUnknown = UNDEFINED.includes(code) || lacksType || oneLine(error).includes(NO_STOP);
  // A router lacks some functions in every version.
  if (!isUnknown || isRouter || lacksExtension(error)) return;
  const [state, command] = isInstalled
    ? ['outdated, or was just dropped', `ALTER EXTENSION ${name} UPDATE`]
    : ['missing in this database', name === 'qlog' ? CREATE_QLOG : CREATE_JOBS];
  const cause = `the extension ${name} is ${state}; as a superuser, run: ${command}`;
  const message = `${cause} (${error.message})`;
  error.stack = error.stack?.replace(error.message, () => message);
  error.message = message;
  blameExtension(error);
}

module.exports = {
  CREATE_JOBS,
  FIND,
  HAS_PRESENT_ID,
  JOBS_MISSING,
  JSON_TYPE,
  PRESENT_ID,
  explain,
  knownExtensions,
  toExtension,
};
