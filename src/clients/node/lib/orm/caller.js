// Running a statement in the caller's transaction, through whichever library the caller uses.
'use strict';

const { FIND, JOBS_MISSING, knownExtensions, toExtension } = require('../db/extension');
const { fromDrizzle } = require('./drizzle');
const { fromKnex } = require('./knex');
const { fromKysely } = require('./kysely');
const { fromPg } = require('./pg');
const { fromPrisma } = require('./prisma');

/** @typedef {import('./parameters').Caller} Caller */

// Prisma comes first, because its other members are named after the application's tables.
const LIBRARIES = [fromPrisma, fromPg, fromKnex, fromKysely, fromDrizzle];

/**
 * Recognizes the library to which a client or a transaction belongs.
 * @param {unknown} db
 * @returns {Caller}
 */
function callerOf(db) {
  for (const recognize of LIBRARIES) {
    const caller = db == null ? undefined : recognize(db);
    if (caller) return caller;
  }
  throw new TypeError(
    'the first argument must be a client or a pool of pg, ' +
      'or a transaction of Knex, Drizzle, Kysely, Prisma or TypeORM',
  );
}

/** @type {(result: any) => any[]} Some libraries return the rows, and some an object with them. */
const rowsOf = (result) => result.rows ?? result;

/**
 * Returns the extension that the caller's database has, and looks for it if that is not known.
 * @param {Caller} caller
 * @param {boolean} needsJobs
 */
async function findExtension({ key, run }, needsJobs) {
  const known = knownExtensions.get(key);
  if (known && (known.hasJobs || !needsJobs)) return known; // qlog_jobs may be new since then.
  const found = toExtension(rowsOf(await run([FIND], [])));
  if (needsJobs && !found.hasJobs) throw new Error(JOBS_MISSING);
  knownExtensions.set(key, found);
  return found;
}

/**
 * Runs a statement, and returns its rows.
 * @param {import('../..').Database} db
 * @param {string} sql It has each parameter once, in order.
 * @param {unknown[]} values
 */
async function selectRows(db, sql, values) {
  const caller = callerOf(db);
  try {
    const { qualify } = await findExtension(caller, sql.includes('qlog_jobs.'));

    // The name of a schema may look like a parameter, so the text is split before it gets them.
    const pieces = sql.split(/\$\d+/).map(qualify);
    return rowsOf(await caller.run(pieces, values));
  } catch (error) {
    knownExtensions.delete(caller.key); // The extension may have moved to another schema.
    throw error;
  }
}

module.exports = { selectRows };
