// The callers in Node.js for producers.py. Usage: node producer_node.mjs PORT_OF_REDIS
// The first line of the input has the payloads. Each further one is SIDE;CALLERS;SECONDS, and is
// answered with the messages a second.
import { createInterface } from 'node:readline';
import { setImmediate as nextTurn } from 'node:timers/promises';
import Redis from 'ioredis';
import pg from 'pg';
import { Producer, push } from 'qlog-pg';

const redisAddress = { host: '127.0.0.1', port: Number(process.argv[2]) };
const redis = new Redis(redisAddress);
const pipelining = new Redis({ ...redisAddress, enableAutoPipelining: true });
const pool = new pg.Pool({ max: 16, idleTimeoutMillis: 0 });
const producer = new Producer();

/** Rows share a prepared statement as the pushes of a Producer do, without any care for errors. */
class Table {
  static #INSERT = `INSERT INTO jobs (payload)
    SELECT unnest(string_to_array($1, chr(30)))::jsonb RETURNING id`;
  #waiting = [];
  #isSending = false;

  insert(payload) {
    return new Promise((resolve) => {
      this.#waiting.push({ text: JSON.stringify(payload), resolve });
      if (!this.#isSending) this.#insertAll();
    });
  }

  async #insertAll() {
    this.#isSending = true;
    await nextTurn();
    while (this.#waiting.length > 0) {
      const group = this.#waiting.splice(0, 100);
      const values = [group.map(({ text }) => text).join('\x1e')];
      const { rows } = await pool.query({ name: 'insert', text: Table.#INSERT, values });
      group.forEach(({ resolve }, index) => resolve(rows[index].id));
      await nextTurn();
    }
    this.#isSending = false;
  }
}

const table = new Table();
const SIDES = {
  Producer: (payload) => producer.push('q', payload),
  push: (payload) => push(pool, 'q', payload),
  table: (payload) => table.insert(payload),
  Redis: (payload) => redis.xadd('q', '*', 'p', JSON.stringify(payload)),
  'Redis, autopipelining': (payload) => pipelining.xadd('q', '*', 'p', JSON.stringify(payload)),
};

async function rate(pushOne, callers, ms, payloads) {
  const began = performance.now();
  let count = 0;
  const caller = async () => {
    while (performance.now() - began < ms) await pushOne(payloads[count++ % payloads.length]);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return (1000 * count) / (performance.now() - began);
}

let payloads;
for await (const line of createInterface({ input: process.stdin })) {
  if (payloads) {
    const [side, callers, seconds] = line.split(';');
    const figure = await rate(SIDES[side], Number(callers), 1000 * Number(seconds), payloads);
    await redis.del('q');
    console.log(figure);
  } else {
    payloads = JSON.parse(line);
  }
}
process.exit();
