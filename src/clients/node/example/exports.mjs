// Exports of orders. An export is a flow with a job for each region, which writes its pages in
// steps. The follow-up joins them.
import { randomUUID } from 'node:crypto';
import { Reject, defineQueue, flowCancel, flowMembers, flowOpen } from 'qlog-pg';

/** @typedef {import('pg').Pool} Pool */
/** @typedef {{ id: string, region: string }} Part */

const PAGE_SIZE = 1000;

/** @type {import('qlog-pg').Queue<Part>} */
export const regions = defineQueue('export regions', { options: { retryLimit: 5 } });
/** @type {import('qlog-pg').Queue<{ id: string }>} */
export const endings = defineQueue('export endings');
/** @type {import('qlog-pg').Queue<{ keep: string }>} */
export const sweeps = defineQueue('export sweeps');

/**
 * Starts an export, and returns its id. Its row and its jobs commit together.
 * @param {import('pg').ClientBase} db In a transaction.
 * @param {string[]} names Of the regions.
 */
export async function startExport(db, names) {
  const id = randomUUID();
  const flow = await flowOpen(db, endings.name, { id }, { onFailure: 'stop' });
  const parts = [...new Set(names)].map((region) => ({ id, region }));
  await regions.pushBatch(db, parts, { flow });
  await db.query('INSERT INTO exports (id, flow) VALUES ($1, $2)', [id, flow]);
  return id;
}

/**
 * Returns false if it is too late. The cancel commits first, which frees the locks of running jobs.
 * @param {Pool} pool
 * @param {string} id
 */
export async function cancelExport(pool, id) {
  const { rows } = await pool.query('SELECT flow FROM exports WHERE id = $1', [id]);
  if (rows.length === 0 || !(await flowCancel(pool, rows[0].flow))) return false;
  await pool.query("UPDATE exports SET state = 'cancelled' WHERE id = $1", [id]);
  return true;
}

/**
 * Writes the orders after a given one. Returns the id of the last, or null if none is left.
 * @param {Pool} db
 * @param {Part} part
 * @param {number} after
 * @returns {Promise<number | null>}
 */
async function writePage(db, { id, region }, after) {
  const { rows } = await db.query(
    `INSERT INTO export_pages
     SELECT $1, $2, max(id), string_agg(id || ',' || amount || E'\\n', '' ORDER BY id)
     FROM (SELECT * FROM orders WHERE region = $2 AND id > $3 ORDER BY id LIMIT $4) AS page
     HAVING count(*) > 0
     RETURNING last_order`,
    [id, region, after, PAGE_SIZE],
  );
  return rows[0]?.last_order ?? null;
}

/**
 * Each page commits as a step, so a retry or another worker goes on after the last one.
 * @param {import('qlog-pg').RunnerJob<Part>} job
 */
export async function exportRegion({ db, payload, step }) {
  let after = 0;
  for (;;) {
    const last = await step(`after ${after}`, () => writePage(db, payload, after));
    if (last === null) break;
    after = last;
  }
  if (after === 0) throw new Reject(`the region ${payload.region} has no orders`);
}

/**
 * The follow-up runs when all regions are done, or one has died.
 * @param {import('qlog-pg').RunnerJob<{ id: string }>} job
 */
export async function finishExport({ db, payload, flowId }) {
  const members = await flowMembers(db, flowId);
  if (members.some(({ state }) => state !== 'done')) {
    await db.query("UPDATE exports SET state = 'failed' WHERE id = $1", [payload.id]);
    return;
  }
  await db.query(
    `UPDATE exports SET state = 'done',
       csv = (SELECT string_agg(csv, '' ORDER BY region, last_order)
              FROM export_pages WHERE export = $1)
     WHERE id = $1`,
    [payload.id],
  );
}

/** @param {import('qlog-pg').RunnerJob<{ keep: string }>} job */
export async function sweep({ db, payload }) {
  await db.query('DELETE FROM exports WHERE created_at < now() - $1::interval', [payload.keep]);
}
