// Running a Runner in a test, and running the tests of a file.
'use strict';

const { basename } = require('node:path');
const { after, before, describe, it } = require('node:test');
const {
  qlog: { Runner },
  db,
  sql,
  until,
  newQueue,
  stat,
} = require('./database');

// It is on the search path, until a handler changes its role.
const SCHEMA = `"${process.env.PGUSER}"`;

/** Runs a runner during an action, and returns what it has logged. */
async function running(handlers, { config = {}, ...options }, action) {
  const logged = [];
  const runner = new Runner(config, handlers, {
    log: (text, error) => logged.push(`${text} ${error?.message}`),
    ...options,
  });
  const end = runner.run();
  try {
    await Promise.race([action(runner, end), end.then(() => new Promise(() => {}))]);
  } finally {
    runner.stop();
    await end;
  }
  return logged;
}

const emptied = (...queues) =>
  until(async () => {
    for (const queue of queues)
      if ((await stat(queue, 'ready + blocked + leased + delayed')) !== '0') return false;
    return true;
  });

const workOff = (queue, handler, options = {}) =>
  running({ [queue]: handler }, options, () => emptied(queue));

const reasons = async (queue) =>
  (await sql('SELECT reason FROM qlog.qlog_dead_letters WHERE queue = $1', queue)).flat();

/** Leaves a portal open, as pg-cursor does. */
const cursor = () => ({
  submit(wire) {
    wire.parse({ text: 'SELECT generate_series(1, 9)' });
    wire.bind({});
    wire.execute({ rows: 1 });
    wire.flush();
  },
  handleDataRow() {},
  handlePortalSuspended() {},
  handleError() {},
});

/** A promise, with the function that fulfils it. */
function gate() {
  let open;
  return Object.assign(
    new Promise((resolve) => {
      open = resolve;
    }),
    { open },
  );
}

const range = (count, first = 1) => Array.from({ length: count }, (_, index) => first + index);

/**
 * Declares the tests of a file. Each gets the name of a new queue, and may return 'skipped'.
 * Tests mostly wait, so several run at once, each with its own rows in the table `written`.
 */
function runTests(tests, concurrency = 4) {
  describe(basename(require.main.filename, '.test.js'), { concurrency }, () => {
    before(prepareDatabase);
    // The process then ends only if no runner has left a timer or a connection behind.
    after(() => db.end());
    for (const [name, test] of Object.entries(tests)) {
      it(name, async (context) => {
        if ((await test(await newQueue())) === 'skipped') context.skip();
      });
    }
  });
}

async function prepareDatabase() {
  await db.connect();
  // The tests share this client, so their queries must take turns.
  const { query } = db;
  let last = Promise.resolve();
  db.query = (...args) => (last = last.catch(() => {}).then(() => query.apply(db, args)));
  await sql(`CREATE SCHEMA IF NOT EXISTS ${SCHEMA};
    GRANT USAGE ON SCHEMA ${SCHEMA} TO PUBLIC;
    CREATE TABLE IF NOT EXISTS written (queue text, n int CHECK (n > 0), serial serial);
    GRANT ALL ON written, written_serial_seq TO PUBLIC`);
}

const write = (job, n = job.payload) =>
  job.db.query(`INSERT INTO ${SCHEMA}.written VALUES ($1, $2)`, [job.queue, n]);
const written = async (queue, order = 'n') =>
  (await sql(`SELECT n FROM written WHERE queue = $1 ORDER BY ${order}`, queue)).flat();

module.exports = {
  running,
  emptied,
  workOff,
  reasons,
  cursor,
  gate,
  range,
  runTests,
  write,
  written,
};
