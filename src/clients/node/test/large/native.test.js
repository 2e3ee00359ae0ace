// Bytes through pg-native, which must have been built, and through drivers that are not known.
'use strict';

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { promisify } = require('node:util');
const pg = require('pg');
const { DataSource } = require('typeorm');
const { assertBatchesArrive, assertBytesArrive } = require('../support/awkward');
const { PACKAGE, qlog, stat } = require('../support/database');
const { runTests, workOff } = require('../support/running');

async function assertAllArrive(queue, db) {
  await assertBytesArrive(queue, (payload) => qlog.push(db, queue, payload));
  await assertBatchesArrive(queue, (action) => action(db));
}

/** Pushes a large batch, and returns whether its bytes have reached `db` as a Buffer. */
async function getsBuffer(db, queue) {
  const { query } = db;
  let sent;
  db.query = (text, values) => query.call(db, text, (sent = values));
  await qlog.pushBatch(db, queue, [Buffer.alloc(9000)]);
  delete db.query;
  return sent.some(Buffer.isBuffer);
}

async function withTypeOrm(options, action) {
  const source = await new DataSource({ type: 'postgres', ...options }).initialize();
  await action(source).finally(() => source.destroy());
}

runTests({
  async 'bytes arrive through a pool and a client of pg-native'(queue) {
    const pool = new pg.native.Pool();
    const client = await pool.connect();
    await assertAllArrive(queue, pool);
    await assertAllArrive(queue, client);
    client.release();
    await pool.end();
  },

  'bytes arrive through TypeORM, which picks pg-native by itself': (queue) =>
    withTypeOrm({}, async (source) => {
      const runner = source.createQueryRunner();
      assert.ok((await runner.connect()).native);
      for (const db of [source, source.manager, runner]) await assertAllArrive(queue, db);
      await runner.release();
    }),

  async 'bytes arrive through a wrapper of a driver that encodes them itself'(queue) {
    const { default: postgres } = await import(require.resolve('postgres'));
    const driver = postgres();
    const wrapper = { query: (text, values) => driver.unsafe(text, values) };
    await assertBytesArrive(queue, (payload) => qlog.push(wrapper, queue, payload));
    await driver.end();
  },

  async 'both clients refuse a key that pg-native would change'(queue) {
    for (const pool of [new pg.Pool(), new pg.native.Pool()]) {
      for (const dedupId of ['a\0b', Buffer.of(1, 0, 2)]) {
        await assert.rejects(qlog.push(pool, queue, 1, { dedupId }), { code: '22021' });
      }
      await assert.rejects(qlog.push(pool, queue, 1, { dedupId: Buffer.of(0xfc) }), TypeError);
      for (const dedupId of ['é', Buffer.from('é')]) await qlog.push(pool, queue, 1, { dedupId });
      await pool.end();
    }
    assert.equal(await stat(queue, 'ready'), '1');
  },

  async 'the JavaScript client gets a Buffer, also below TypeORM and in a job'(queue) {
    const pool = new pg.Pool();
    const client = await pool.connect();
    const found = [await getsBuffer(pool, queue), await getsBuffer(client, queue)];
    client.release();
    await pool.end();
    await withTypeOrm({ driver: { ...pg } }, async (source) => {
      found.push(await getsBuffer(source, queue), await getsBuffer(source.manager, queue));
    });
    let isFirst = true;
    await workOff(queue, async ({ db }) => {
      if (!isFirst) return;
      isFirst = false;
      found.push(await getsBuffer(db, queue), await getsBuffer(await db.connect(), queue));
    });
    assert.deepEqual(found, Array(6).fill(true));
  },

  async 'a runner refuses pg-native with the reason'(queue) {
    const program = `new (require('${PACKAGE}').Runner)({}, { '${queue}'() {} }).run();`;
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, NODE_PG_FORCE_NATIVE: '1' };
    await assert.rejects(promisify(execFile)(process.execPath, ['-e', program], { env }), {
      stderr: /unset NODE_PG_FORCE_NATIVE/,
    });
  },
});
