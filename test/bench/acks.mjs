// Prints how many transactions a second ten connections commit, each with one INSERT, in two round trips and without a runner.
//
// Usage: node acks.mjs bare|select|own|shared SECONDS
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';

const CONNECTIONS = 10;
const [side, seconds] = process.argv.slice(2);
const pool = new pg.Pool({ max: CONNECTIONS + 1 });

// Returns a function that gives the ack of one more message, and pops when its lease is used up.
function acks() {
  let leased = [];
  let refill;
  const pop = async () => {
    leased = (await pool.query("SELECT lease_id, message_id FROM queue_pop('q0', 200)")).rows;
    if (leased.length === 0) throw new Error('the backlog is used up');
    refill = undefined;
  };
  return async () => {
    while (leased.length === 0) await (refill ??= pop());
    const message = leased.shift();
    return `SELECT queue_ack(${message.lease_id}, '{${message.message_id}}', strict => true);`;
  };
}

const shared = acks();
let commits = 0;
let running = true;
const loops = Array.from({ length: CONNECTIONS }, async () => {
  const nextStatement = { bare: () => '', select: () => 'SELECT 1;', own: acks(), shared }[side];
  const db = await pool.connect();
  for (; running; commits++) {
    const statement = await nextStatement();
    await db.query('BEGIN; INSERT INTO done VALUES (1)');
    await db.query(`${statement} COMMIT`);
  }
  db.release();
});

await sleep(1000);
const [began, before] = [performance.now(), commits];
await sleep(1000 * seconds);
console.log((1000 * (commits - before)) / (performance.now() - began));
running = false;
await Promise.all(loops);
await pool.end();
