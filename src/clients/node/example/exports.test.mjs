// The tests of the shop, for a database with schema.sql and no worker: node --test exports.test.mjs
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import pg from 'pg';
import { assertPushed, deadLetters, queueCounts } from 'qlog-pg';
import { cancelExport, regions, startExport, sweeps } from './exports.mjs';
import { runner } from './worker.mjs';

const pool = new pg.Pool();
const db = await pool.connect();
before(() => runner.drain()); // This creates the queues.
after(() => {
  db.release();
  return pool.end();
});

/** @param {string[]} names */
async function started(names) {
  await db.query('BEGIN');
  const id = await startExport(db, names);
  await db.query('COMMIT');
  return id;
}

/** @param {string} id */
const read = async (id) => (await db.query('SELECT * FROM exports WHERE id = $1', [id])).rows[0];

test('an export has each order once', async () => {
  const id = await started(['north', 'south']);
  await assertPushed(db, regions.name, { payload: { id, region: 'south' }, count: 1 });
  await runner.drain();
  const { state, csv } = await read(id);
  const lines = csv.trim().split('\n');
  assert.deepEqual(
    [state, lines[0], lines.length, new Set(lines).size],
    ['done', '2,12', 5000, 5000],
  );
});

test('a region without orders fails the export', async () => {
  const id = await started(['moon']);
  await runner.drain();
  assert.equal((await read(id)).state, 'failed');
  assert.equal(
    (await deadLetters(db, regions.name)).at(-1)?.reason,
    'the region moon has no orders',
  );
});

test('a cancelled export leaves no job', async () => {
  const id = await started(['north']);
  assert.equal(await cancelExport(pool, id), true);
  assert.equal((await queueCounts(db, regions.name)).ready, 0);
  await runner.drain();
  assert.equal((await read(id)).state, 'cancelled');
  assert.equal(await cancelExport(pool, id), false);
});

test('the sweep deletes only old exports', async () => {
  const [old, recent] = [await started(['north']), await started(['north'])];
  await runner.drain();
  await db.query("UPDATE exports SET created_at = now() - interval '8 days' WHERE id = $1", [old]);
  await runner.runJob(db, sweeps.name, { keep: '7 days' });
  assert.deepEqual([await read(old), (await read(recent)).state], [undefined, 'done']);
});
