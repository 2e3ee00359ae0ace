// Runs the statements of the guide for SQL workers and of its examples with postgres.js, on their tables and queues.
// Usage: node postgres_js.cjs DRIVER FILE...
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');

const driver = require(process.argv[2]);
const page = process.argv.slice(3).map((file) => readFileSync(file, 'utf8')).join('\n');
const sql = (driver.default ?? driver)({ max: 1, onnotice() {} });

// Returns the page's first piece of code that begins so, with numbered parameters.
function fromPage(beginning) {
  const code = page.split(/["`]/).find((piece) => piece.startsWith(beginning));
  assert.ok(code, `the page has ${beginning}`);
  let number = 0;
  return code.replace(/%(\(\w+\))?s/g, () => `$${++number}`);
}

const run = (db, beginning, ...values) => db.unsafe(fromPage(beginning), values);
const call = (db, beginning, ...values) => db.unsafe(`SELECT * FROM ${fromPage(beginning)}`, values);
const cells = async (query) => (await query).flatMap(Object.values);

async function checkPayloads() {
  for (const value of [[42], ['7'], [1, 2], { id: 1 }, '42', 5, true]) {
    await sql`SELECT queue_push(${'plain'}, ${sql.json(value)})`;
    const [job] = await call(sql, 'queue_pop($1::text[]', ['plain']);
    assert.deepEqual(job.payload, value);
    assert.deepEqual(await cells(call(sql, 'queue_ack($1, $2::', job.lease_id, [job.message_id])), ['1']);
  }
}

async function checkLoop() {
  await sql`SELECT queue_push('plain', '1', partition => ${7}, dedup_id => ${8}, ttl => ${'1 h'}::interval)`;
  await sql`CALL queue_wait(${'plain'}, ${'5 s'})`;
  const [job] = await sql`SELECT * FROM queue_pop(${'plain'})`;
  assert.equal(job.partition, '7');
  const [renewed] = await cells(sql`SELECT queue_renew(${job.lease_id})`);
  assert.ok(renewed instanceof Date);
  await sql.begin(async (transaction) => {
    await run(transaction, 'SET LOCAL qlog.job_transaction');
    await transaction`SELECT queue_ack(${job.lease_id})`;
  });
  assert.deepEqual(await cells(sql`SELECT state FROM qlog_messages WHERE queue = 'plain'`), []);
}

async function ship({ lease_id: lease, message_id: id, payload }) {
  const done = await cells(run(sql, 'SELECT name FROM job_records', lease, id));
  if (!done.includes('reserve')) {
    await sql.begin(async (transaction) => {
      await run(transaction, 'INSERT INTO reservation', payload.order);
      await run(transaction, 'SELECT job_step', lease, id);
    });
  }
  await sql.begin(async (transaction) => {
    await run(transaction, 'INSERT INTO parcel', payload.order, payload.grams);
    await run(transaction, 'SELECT job_ack', lease, id, sql.json('shipped'));
    await run(transaction, 'SELECT job_forget_steps', lease, id);
  });
}

// Waits for the queue's dead letter, and repeats the turn while the queue has work.
async function workUntilDeadLetter(queue, turn) {
  for (;;) {
    await turn();
    const [letter] = await sql`SELECT attempts, reason FROM qlog_dead_letters WHERE queue = ${queue}`;
    if (letter) return letter;
    await sql`CALL queue_wait(${queue}, '100 ms')`;
  }
}

async function checkSteps() {
  await sql`SELECT queue_set('shipping', 'retry_delay', '0 s')`;
  await run(sql, "CALL queue_wait('shipping')");
  const letter = await workUntilDeadLetter('shipping', async () => {
    const [job] = await run(sql, "SELECT lease_id, message_id, payload FROM queue_pop('shipping')");
    if (job) await ship(job).catch((error) => run(sql, 'SELECT queue_fail', job.lease_id, error.code, error.message));
  });
  assert.match(letter.reason, /parcel_grams_check/);
  assert.equal(letter.attempts, 3);
  assert.deepEqual(await cells(sql`SELECT order_id FROM reservation ORDER BY 1`), [1, 2]);
  assert.deepEqual(await cells(sql`SELECT order_id, result FROM parcel, job_outcomes`), [1, 'shipped']);
}

async function popAndLabel(transaction) {
  const [job] = await run(transaction, "SELECT lease_id, message_id, payload FROM queue_pop('labels')");
  if (!job) return;
  assert.deepEqual(await cells(run(transaction, 'SELECT 1 FROM qlog_messages', job.message_id)), []);
  try {
    await transaction.savepoint(async (savepoint) => {
      await run(savepoint, 'INSERT INTO label', job.payload.order);
      await run(savepoint, 'SET CONSTRAINTS');
      await run(savepoint, 'SELECT queue_ack', job.lease_id);
    });
  } catch (error) {
    await run(transaction, 'SELECT queue_fail', job.lease_id, error.code, error.message);
  }
}

async function checkPopInTransaction() {
  const letter = await workUntilDeadLetter('labels', () => sql.begin(popAndLabel));
  assert.match(letter.reason, /label_order_id_key/);
  assert.deepEqual(await cells(sql`TABLE label`), [1]);
}

async function main() {
  await checkPayloads();
  await checkLoop();
  await checkSteps();
  await checkPopInTransaction();
  await sql.end();
  console.log('all checks have passed');
}

main();
