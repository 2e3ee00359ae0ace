// The runner under OpenTelemetry's instrumentation of pg, and pushes with Prisma 8.
'use strict';

const assert = require('node:assert/strict');
const { trace } = require('@opentelemetry/api');
const { PgInstrumentation } = require('@opentelemetry/instrumentation-pg');

// This must happen before pg is loaded.
const startSpan = () =>
  trace.wrapSpanContext({ traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 1 });
new PgInstrumentation({ addSqlCommenterCommentToQueries: true }).setTracerProvider({
  getTracer: () => ({ startSpan }),
});

const { Pool } = require('pg');
const { assertBatchesArrive } = require('../support/awkward');
const { assertSchemaIsKept } = require('../support/transactions');
const {
  qlog: { push, pushBatch },
  db,
  sql,
  stat,
} = require('../support/database');
const { workOff, runTests, written } = require('../support/running');

runTests({
  async 'a handler under sqlcommenter'(queue) {
    const insert = (n) => `INSERT INTO written VALUES ('${queue}', ${n}) RETURNING current_query()`;
    await pushBatch(db, queue, [
      [insert(1)],
      [insert('$1'), [2]],
      [{ text: insert('$1'), values: [3] }],
    ]);
    await workOff(queue, async (job) => {
      assert.match((await job.db.query(...job.payload)).rows[0].current_query, /traceparent/);
      assert.equal(job.attempt, 2);
    });
    assert.deepEqual(
      [await written(queue), await stat(queue, 'acked, nacked')],
      [[1, 2, 3], '3 3'],
    );
  },

  async 'a push with Prisma 8'(queue) {
    const load = (name) => import(require.resolve(`@prisma/orm-postgres/${name}`));
    const { defineContract, postgres15, postgresDriver } = await load('contract-builder');
    const contract = defineContract(
      { requiredCapabilities: [...postgres15, ...postgresDriver] },
      () => ({ models: {} }),
    );
    const prisma = (await load('runtime')).default({
      contract,
      pg: new Pool({ allowExitOnIdle: true }),
    });
    await assertSchemaIsKept((work) => prisma.transaction(work));
    await assertBatchesArrive(queue, (work) => prisma.transaction(work));
    const odd = 'é "\\ ?, $1 {}';
    const pushAll = async (tx) => [
      await push(
        tx,
        queue,
        { odd },
        { partition: 1, headers: { h: 1 }, ttl: '1 h', deliverAt: new Date(0) },
      ),
      ...(await pushBatch(tx, queue, [Buffer.from([0, 92])], { partitions: [2] })),
    ];
    await assert.rejects(
      prisma.transaction((tx) => pushAll(tx).then(() => assert.fail('undo'))),
      /undo/,
    );
    const ids = [
      ...(await prisma.transaction(pushAll)),
      await push(prisma, queue, 3, { partition: 3 }),
    ];
    assert.deepEqual(
      await sql(
        `SELECT message_id, payload, payload_bytes, headers FROM qlog.queue_pop($1, 9) ORDER BY
         partition`,
        queue,
      ),
      [
        [ids[0], { odd }, null, { h: 1 }],
        [ids[1], null, Buffer.from([0, 92]), null],
        [ids[2], 3, null, null],
      ],
    );
  },
});
