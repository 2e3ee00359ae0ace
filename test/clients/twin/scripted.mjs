// A worker for full/clients/950_failure_twin.pl, which describes its jobs: scripted.mjs LIBRARY
import { Runner, StepFailed } from 'qlog-pg';

// Each returns the functions that run a text, and read and write the account, through a job's db.
const libraries = {
  pg: () => ({
    sql: (db, text) => db.query(text),
    read: async (db) => (await db.query('TABLE account')).rows,
    write: (db, balance) => db.query('UPDATE account SET balance = $1', [balance]),
  }),
  async knex() {
    const knex = (await import('knex')).default({ client: 'pg' });
    return {
      sql: (db, text) => knex.raw(text).connection(db),
      read: (db) => knex('account').connection(db),
      write: async (db, balance) => knex.transaction((trx) => trx('account').update({ balance }), { connection: await db.connect() }),
    };
  },
  async drizzle() {
    const [{ drizzle }, { integer, pgTable }] = await Promise.all([import('drizzle-orm/node-postgres'), import('drizzle-orm/pg-core')]);
    const account = pgTable('account', { balance: integer() });
    return {
      sql: (db, text) => drizzle(db).execute(text),
      read: (db) => drizzle(db).select().from(account),
      write: (db, balance) => drizzle(db).transaction((tx) => tx.update(account).set({ balance })),
    };
  },
  async kysely() {
    const { Kysely, PostgresDialect, sql } = await import('kysely');
    const orm = (db) => new Kysely({ dialect: new PostgresDialect({ pool: db }) });
    return {
      sql: (db, text) => sql.raw(text).execute(orm(db)),
      read: (db) => orm(db).selectFrom('account').selectAll().execute(),
      write: (db, balance) => orm(db).transaction().execute((tx) => tx.updateTable('account').set({ balance }).execute()),
    };
  },
};
const { sql, read, write } = await libraries[process.argv[2]]();
const balanceOn = async (db) => (await read(db))[0].balance;

const actions = {
  sql: ({ db }, text) => sql(db, text),
  add: async ({ db }, amount) => write(db, (await balanceOn(db)) + amount),
  look: async ({ db, attempt }) => sql(db, `INSERT INTO seen VALUES (${await balanceOn(db)}, ${attempt})`),
  fail({ attempt }, attempts) {
    if (attempt <= attempts) throw new Error('planned');
  },
  async step(job, name, ...script) {
    try {
      await job.step(name, () => run(job, script), { retries: 0 });
    } catch (error) {
      if (!(error instanceof StepFailed)) throw error;
    }
  },
  async library({ db }, ...texts) {
    for (const text of texts) await db.query(`${text}; COMMIT`);
  },
  prepared: ({ db }, text) => db.query({ name: 'kept', text }),
};

async function run(job, script) {
  for (const [name, ...values] of script) await actions[name](job, ...values);
}

const handler = (job) => run(job, job.payload);
await new Runner({}, { atomic: handler, loose: { handler, atomic: false } }, { concurrency: 2 }).run();
