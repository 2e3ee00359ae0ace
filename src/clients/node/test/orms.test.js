// Pushes and handlers with the real ORMs. PRISMA_CLIENT names a generated client of Prisma.
'use strict';

const assert = require('node:assert/strict');
const { eq } = require('drizzle-orm');
const { drizzle } = require('drizzle-orm/node-postgres');
const { integer, pgTable, text } = require('drizzle-orm/pg-core');
const { Kysely, PostgresDialect } = require('kysely');
const { Pool } = require('pg');
const { assertBatchesArrive, assertObjectsRefused } = require('./support/awkward');
const {
  qlog: { push, pushBatch },
  db,
  sql,
  newQueue,
  stat,
} = require('./support/database');
const { workOff, reasons, runTests, written } = require('./support/running');
const { assertSchemaIsKept } = require('./support/transactions');

const table = pgTable('written', { queue: text(), n: integer() });
const newKnex = () => require('knex')({ client: 'pg', connection: {} });

/** A push commits and rolls back with the transaction, and all kinds of arguments arrive. */
async function pushesIn(queue, transaction) {
  await assertSchemaIsKept(transaction);
  const odd = 'é "\\ ?, $1 {}';
  const later = new Date('2100-01-01Z');
  const pushAll = async (tx) => [
    await push(tx, queue, { odd }, { partition: 1, dedupId: odd, headers: { h: 1 }, ttl: '1 h' }),
    await push(tx, queue, Buffer.from([0, 255]), { partition: 2 }),
    ...(await pushBatch(tx, queue, [odd, null], {
      partitions: [3, '4'],
      dedupIds: [null, 'NULL'],
      headers: [{ odd }, undefined],
    })),
    ...(await pushBatch(tx, queue, [Buffer.from([92])], { partitions: [5] })),
    await push(tx, queue, 1, { deliverAt: later }),
  ];
  await assert.rejects(
    transaction((tx) => pushAll(tx).then(() => Promise.reject(new Error('undo')))),
    /undo/,
  );
  assert.equal(await stat(queue, 'pushed'), '0');
  const ids = await transaction(pushAll);
  assert.deepEqual(
    await sql(
      `SELECT message_id, payload, payload_bytes, headers, dedup_id FROM qlog.queue_pop($1, 9)
       ORDER BY partition`,
      queue,
    ),
    [
      [ids[0], { odd }, null, { h: 1 }, odd],
      [ids[1], null, Buffer.from([0, 255]), null, null],
      [ids[2], odd, null, { odd }, null],
      [ids[3], null, null, null, 'NULL'],
      [ids[4], null, Buffer.from([92]), null, null],
    ],
  );
  assert.deepEqual(
    await sql('SELECT deliver_at FROM qlog.qlog_delayed_messages WHERE queue = $1', queue),
    [[later]],
  );
  await assertBatchesArrive(await newQueue(), transaction);
  await assertObjectsRefused(await newQueue(), transaction);
}

/**
 * The writes of a handler happen once, although it fails twice after them. `open` returns the ORM's
 * ways to write.
 */
async function handlesWith(open) {
  const [queue, next] = [await newQueue({ retry_limit: 2, retry_delay: '0' }), await newQueue()];
  await push(db, queue, 1);
  await workOff(queue, async (job) => {
    const { insert, transaction } = await open(job.db, queue);
    await insert(1);
    await transaction(async (tx, insertIn) => {
      await insertIn(2);
      await push(tx, next, 1);
    });
    await assert.rejects(
      transaction(async (_, insertIn) => {
        await insertIn(3);
        await insertIn(0);
      }),
    );
    await Promise.all([4, 5].map((n) => transaction((_, insertIn) => insertIn(n))));
    if (job.attempt < 3) throw new Error('after the work');
  });
  assert.deepEqual(
    [await written(queue), await stat(queue, 'acked, nacked'), await stat(next, 'pushed')],
    [[1, 2, 4, 5], '1 2', '1'],
  );

  // The rollback of one would undo the other.
  await push(db, next, 2);
  await workOff(next, async (job) => {
    const { transaction } = await open(job.db, next);
    await Promise.allSettled([6, 0].map((n) => transaction((_, insertIn) => insertIn(n))));
  });
  assert.deepEqual([await written(next), (await reasons(next)).length], [[], 2]);
}

runTests(
  process.env.PRISMA_CLIENT
    ? {
        async 'a push with Prisma'(queue) {
          const { PrismaPg } = require('@prisma/adapter-pg');
          const prisma = new (require(process.env.PRISMA_CLIENT).PrismaClient)({
            adapter: new PrismaPg({}),
          });
          await pushesIn(queue, (work) =>
            prisma.$transaction(work, { maxWait: 1e6, timeout: 1e6 }),
          ).finally(() => prisma.$disconnect());
        },
      }
    : {
        async 'a push with Knex'(queue) {
          const knex = newKnex();
          await pushesIn(queue, (work) => knex.transaction(work)).finally(() => knex.destroy());
        },

        async 'a push with Drizzle'(queue) {
          const pool = new Pool();
          const orm = drizzle(pool);
          await pushesIn(queue, (work) => orm.transaction(work)).finally(() => pool.end());
        },

        async 'a push with Kysely'(queue) {
          const kysely = new Kysely({ dialect: new PostgresDialect({ pool: new Pool() }) });
          await pushesIn(queue, (work) => kysely.transaction().execute(work)).finally(() =>
            kysely.destroy(),
          );
        },

        async 'a push with TypeORM'(queue) {
          const source = await new (require('typeorm').DataSource)({
            type: 'postgres',
          }).initialize();
          await pushesIn(queue, (work) => source.transaction(work)).finally(() => source.destroy());
        },

        async 'a handler with Knex'() {
          const knex = newKnex();
          await handlesWith((pool, queue) => ({
            insert: (n) => knex('written').connection(pool).insert({ queue, n }),
            transaction: async (work) =>
              knex.transaction((trx) => work(trx, (n) => trx('written').insert({ queue, n })), {
                connection: await pool.connect(),
              }),
          })).finally(() => knex.destroy());
        },

        'a handler with Drizzle': () =>
          handlesWith((pool, queue) => {
            const orm = drizzle(pool);
            return {
              async insert(n) {
                await orm.insert(table).values({ queue, n });
                assert.deepEqual(await orm.select().from(table).where(eq(table.queue, queue)), [
                  { queue, n },
                ]);
              },
              transaction: (work) =>
                orm.transaction((tx) =>
                  work(tx, (n) =>
                    tx.transaction((inner) => inner.insert(table).values({ queue, n })),
                  ),
                ),
            };
          }),

        'a handler with Kysely': () =>
          handlesWith((pool, queue) => {
            const kysely = new Kysely({ dialect: new PostgresDialect({ pool }) });
            const insertWith = (executor) => (n) =>
              executor.insertInto('written').values({ queue, n }).execute();
            return {
              insert: insertWith(kysely),
              transaction: (work) => kysely.transaction().execute((tx) => work(tx, insertWith(tx))),
            };
          }),
      },
);
