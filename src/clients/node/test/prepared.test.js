// The runner's prepared pops, and popping ahead of jobs that wait for a connection.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const net = require('node:net');
const { pushBatch } = require('..');
const { db, sql, until, newQueue, stat } = require('./support/database');
const { running, emptied, range, runTests, write, written } = require('./support/running');

const IS_DIRECT = process.env.PGDATABASE !== 'pooled';
const READY_AND_IDLE = 'Z\0\0\0\x05I';

/** Passes the server's pid on, so that it looks like a direct connection. It resets sessions. */
class Proxy {
  requests = [];
  /** If this rises, each session gets a DISCARD ALL when it is next idle. */
  resets = 0;
  #server = net.createServer({ noDelay: true }, (near) => this.#serve(near));

  /** Runs an action with the config that leads through the proxy. */
  async use(action) {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    try {
      return await action({ host: '127.0.0.1', port: this.#server.address().port });
    } finally {
      this.#server.close();
    }
  }

  #serve(near) {
    const far = net.connect(`${process.env.PGHOST}/.s.PGSQL.${process.env.PGPORT}`);
    let { resets } = this;
    let isIdle = false;
    let heldBack;
    near.on('error', () => {}).on('close', () => far.destroy());
    far.on('error', () => {}).on('close', () => near.end());
    near.on('data', (data) => {
      this.requests.push(data.toString('latin1'));
      if (isIdle && resets !== this.resets) {
        resets = this.resets;
        heldBack = [];
        far.write('Q\0\0\0\x10DISCARD ALL\0');
      }
      isIdle = false;
      if (heldBack) heldBack.push(data);
      else far.write(data);
    });
    far.on('data', (data) => {
      const isReady = data.toString('latin1').endsWith(READY_AND_IDLE);
      if (!heldBack) {
        isIdle = isReady;
        near.write(data);
      } else if (isReady) {
        far.write(Buffer.concat(heldBack));
        heldBack = undefined;
      }
    });
  }
}

runTests({
  async 'pops in any order of the queues share a statement, which shows them all'(first) {
    const queues = [first, await newQueue(), await newQueue(), await newQueue()];
    for (const queue of queues) await pushBatch(db, queue, range(5));
    const handlers = Object.fromEntries(queues.map((queue) => [queue, (job) => write(job)]));
    const proxy = new Proxy();
    await proxy.use((config) =>
      running(handlers, { config, concurrency: 1 }, () => emptied(...queues)),
    );
    for (const queue of queues) assert.deepEqual(await written(queue), range(5));

    const pops = proxy.requests.flatMap((request) => request.match(/\/\*.*queue_next[^\0]*/) ?? []);
    const lists = pops.map((text) => /queue_next\((.*?), NULL, \$1/.exec(text)[1]);
    if (!IS_DIRECT) return assert(lists.every((list) => list.startsWith('ARRAY[')));
    const all = `coalesce($7, ARRAY[${queues.map((queue) => `E'${queue}'`).join(', ')}]::text[])`;
    assert.deepEqual(new Set(lists).add('$7::text[]'), new Set([all, '$7::text[]']));
    return assert.equal(new Set(pops).size, pops.length); // Each has its connection's token.
  },

  async 'the runner outlives a reset of its sessions'(queue) {
    if (!IS_DIRECT) return 'skipped';
    const proxy = new Proxy();
    const seen = [];
    const handlers = { [queue]: ({ payload }) => void seen.push(payload) };
    await proxy.use((config) =>
      running(handlers, { config }, async () => {
        for (const number of range(3)) {
          await pushBatch(db, queue, [number]);
          await emptied(queue);
          proxy.resets++;
        }
      }),
    );
    return assert.deepEqual([seen, await stat(queue, 'acked, nacked')], [range(3), '3 0']);
  },

  async 'it pops ahead although its jobs wait long for a connection'(queue) {
    const concurrency = 60;
    await sql(
      'SELECT count(qlog.queue_push($1::text, to_json(n))) FROM generate_series(1, 20000) n',
      queue,
    );
    let calls = 0;
    async function handle(job) {
      calls++;
      await job.db.query('SELECT pg_sleep(0.002)');
    }
    await running({ [queue]: handle }, { concurrency, poolSize: 1 }, async () => {
      await until(() => calls > 3 * concurrency); // The first jobs have not waited.
      await until(async () => Number(await stat(queue, 'leased')) > concurrency);
    });
  },
});
