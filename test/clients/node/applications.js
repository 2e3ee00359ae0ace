// What the Runner does for an application beyond the table in ../cases: whatever is special to Node.js, or to a pooler.
'use strict';

const assert = require('node:assert/strict');
const { AsyncLocalStorage } = require('node:async_hooks');
const { execFile } = require('node:child_process');
const { mkdtempSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const { Client, Pool } = require('pg');
const { qlog: { Runner, Worker, Reject, assertPushed, push, pushBatch }, db, released, sql, until, newQueue, stat } = require('./support');
const { running, emptied, workOff, reasons, range, runTests, write, written } = require('./runner_support');

const PACKAGE = `${process.env.TEST_INPUTS}/doc/clients/node`;
const LARGE = 2n ** 53n + 1n;

const block = (milliseconds) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);

async function workOffWithWorker(queue, handler, config = {}) {
  const worker = new Worker(config, queue, (_, message) => { handler(message); }, { wait: '20 ms' });
  await Promise.all([worker.run(), emptied(queue).finally(() => worker.stop())]);
}

// One test runs at a time, because some block the event loop or patch pg.
runTests({
  async 'integers arrive exact'(queue) {
    const payloads = [LARGE, { id: -LARGE, safe: 2 ** 53 - 1, float: 1.5e300, text: `\\"}{:${LARGE},`, list: [2n ** 70n, 0.1] }, { id: 1 }];
    let seen;
    const note = ({ payload, headers }) => { seen.push([payload, headers]); };
    const halved = { batch: 9, handler: ({ jobs }) => (jobs.length > 1 ? assert.fail() : note(jobs[0])) };
    for (const work of [() => workOff(queue, note), () => workOff(queue, halved), () => workOffWithWorker(queue, note)]) {
      seen = [];
      await pushBatch(db, queue, payloads, { partitions: [1, 1, 1], headers: payloads.map(() => ({ h: LARGE })) });
      await sql("SELECT qlog.queue_push($1::text, $2::text, '1')", queue, `{"a": 1, "a":\n ${LARGE} , "__proto__": 2}`);
      if (!released) await assertPushed(db, queue, { payload: LARGE, count: 1 });
      await work();
      assert.deepEqual(seen, [...payloads.map((payload) => [payload, { h: LARGE }]), [{ a: LARGE, ['__proto__']: 2 }, null]]);
    }
    await push(db, queue, [LARGE]);
    await workOffWithWorker(queue, note, { types: { getTypeParser: () => String } });
    assert.equal(seen.at(-1)[0], `[${LARGE}]`, 'the parser of an application stays');
  },

  async 'a payload that cannot be read exactly fails alone'(queue) {
    await sql('SELECT qlog.queue_push($1::text, $2::text)', queue, `${'['.repeat(9000)}${LARGE}${']'.repeat(9000)}`);
    await push(db, queue, 1);
    await workOff(queue, (job) => write(job));
    assert.deepEqual([await written(queue), await stat(queue, 'acked, nacked')], [[1], '1 2']);
  },

  async 'a stray COMMIT writes nothing'(queue) {
    const insert = `INSERT INTO written VALUES ('${queue}', 1)`;
    await pushBatch(db, queue, [`${insert}; COMMIT`, `SELECT 1; END; ${insert}`, `SELECT ''';'; /* */ ROLLBACK; ${insert}`,
      `SELECT '; COMMIT;', E'\\'; END;'; DO $a$ BEGIN NULL; END; $a$; SAVEPOINT a; ROLLBACK TO a; INSERT INTO written VALUES ('${queue}', 2)`]);
    await workOff(queue, (job) => job.db.query(job.payload));
    await until(async () => await stat(queue, 'dead + acked') === '4');
    assert.deepEqual([await written(queue), (await reasons(queue)).map((reason) => /QL003|before the ack/.test(reason))], [[2], [true, true, true]]);
  },

  async 'a wrapper that copies queries loses no BEGIN'(queue) {
    const { query } = Client.prototype;
    const text = `INSERT INTO written VALUES ('${queue}', 1)`;
    Client.prototype.query = function copy(config, ...rest) { return query.call(this, config.text ? { ...config } : config, ...rest); };
    await pushBatch(db, queue, [text, { text: `${text} LIMIT $1`, values: [1] }, { text, name: released ? 'named' : undefined }]);
    await workOff(queue, async (job) => {
      assert.equal((await job.db.query(job.payload)).command, 'INSERT');
      assert.equal(job.attempt, 2);
    }, { poolSize: 1 }).finally(() => { Client.prototype.query = query; });
    assert.deepEqual(await written(queue), [1, 1, 1]);
  },

  async 'a handler may drop all prepared statements'(queue) {
    await pushBatch(db, queue, range(3));
    await workOff(queue, (job) => [write(job), job.db.query('DEALLOCATE ALL')], { poolSize: 1 });
    assert.deepEqual([await written(queue), await stat(queue, 'nacked')], [range(3), '0']);
  },

  async 'the name of a queue may need quotes'(queue) {
    const odd = `${queue} qlog.a qlog_jobs.b '\\ $1 $& é`;
    await push(db, odd, 1);
    await running({ [odd]: (job) => write(job), [queue]: { batch: 2, handler() {} } }, {}, () => until(async () => await stat(odd, 'acked, waiting') === '1 1'));
    assert.deepEqual(await written(odd), [1]);
  },

  async 'each job begins in the context of run()'(queue) {
    const tenant = new AsyncLocalStorage();
    const seen = [];
    await pushBatch(db, queue, range(20));
    await tenant.run('outer', () => workOff(queue, async (job) => {
      const before = tenant.getStore();
      tenant.enterWith(job.payload);
      await write(job);
      seen[job.payload - 1] = [before, tenant.getStore()];
    }, { concurrency: 2 }));
    assert.deepEqual(seen, range(20).map((n) => ['outer', n]));
  },

  async 'jobs that block in one turn of the loop do not add up'() {
    if (released) return 'skipped';
    let queue;
    for (const pace of [1, 4, 12]) { // A busy machine can miss a short lease.
      queue = await newQueue({ lease: `${pace} s`, retry_limit: 1 });
      await pushBatch(db, queue, range(10));
      await workOff(queue, async (job) => { await sleep(100 * pace); block(200 * pace); await write(job); }, { timeout: `${1.5 * pace} s` });
      if (await stat(queue, 'expired + nacked') === '0') break;
    }
    return assert.deepEqual([await written(queue), await stat(queue, 'expired, nacked')], [range(10), '0 0']);
  },

  async 'a job that keeps blocking reaches its time limit'() {
    const queue = await newQueue({ retry_limit: 0 });
    await push(db, queue, 1);
    await workOff(queue, async () => { block(400); await sleep(20); }, { timeout: '300 ms' });
    assert.equal(await stat(queue, 'acked, nacked'), '0 1');
  },

  async 'a Worker pops ten messages at most'(queue) {
    const sizes = new Map();
    await pushBatch(db, queue, range(300));
    await workOffWithWorker(queue, ({ lease_id: id }) => sizes.set(id, (sizes.get(id) ?? 0) + 1));
    assert(Math.max(...sizes.values()) <= 10);
  },

  async 'an option that may mean the group is refused'(queue) {
    await push(db, queue, 1);
    for (const name of ['consumerGroup', 'consumer_group', 'groupId', 'gruop', 'Groups']) {
      await assert.rejects(new Runner({}, { [queue]() {} }, { [name]: 'audit' }).run(), new RegExp(`${name} may mean a consumer group`));
    }
    await assert.rejects(new Runner({}, { [queue]: { handler() {}, group: 'audit' } }).run(), /consumer group/);
    await assert.rejects(new Worker({}, queue, () => {}, { consumerGroup: 'audit' }).run(), /consumer group/);
    assert.equal(await stat(queue, 'popped'), '0');
    await workOff(queue, () => {}, { logGroup: 'shop', consumerGroup: undefined });
    assert.throws(() => new Runner({}, { q: { handler() {}, concurrency: 11 } }), /concurrency of queue 'q'.* to 10/);
  },

  async 'a runner may have only schedules'(queue) {
    await running({}, { schedules: [{ name: 'n', cron: '* * * * * *', queue }] }, async (runner) => {
      await until(async () => await stat(queue, 'pushed') !== '0');
      assert(runner.isHealthy());
    });
  },

  async 'runJob stays inside the transaction of a test'(queue) {
    const runner = new Runner({}, {
      [queue]: { payload: BigInt, async handler(job) {
        await write(job);
        for (const text of job.headers ?? []) await job.db.query(text).catch(() => {});
        await push(job.db, queue, job.payload);
        return [job.payload, job.attempt, job.is_last_attempt];
      } },
      batched: { batch: 5, handler: ({ jobs }) => jobs[0].payload_bytes },
    });
    await sql('BEGIN');
    try {
      assert.deepEqual(await runner.runJob(db, queue, 1, { attempt: 4, isLastAttempt: true, headers: ['BEGIN ISOLATION LEVEL SERIALIZABLE', 'COMMIT'] }), [1n, 4, true]);
      for (const text of ['ROLLBACK', 'SELECT 1; COMMIT', 'SELECT 1/0', 'BEGIN']) await assert.rejects(runner.runJob(db, queue, 2, { headers: [text] }), /transaction/);
      await assert.rejects(runner.runJob(db, queue, 'two'), Reject);
      await assert.rejects(runner.runJob(db, 'other', 2), /no handler/);
      assert.deepEqual([await written(queue), await runner.runJob(db, 'batched', Buffer.from([7]))], [[1], Buffer.from([7])]);
    } finally {
      await sql('ROLLBACK');
    }
    const pool = new Pool();
    assert.deepEqual(await runner.runJob(pool, queue, 3).finally(() => pool.end()), [3n, 1, false]);
    assert.deepEqual([await written(queue), await stat(queue, 'pushed')], [[3], '1']);
  },

  async 'drain can be repeated, and has a time limit'(queue) {
    const runner = new Runner({}, { [queue]: (job) => (job.payload ? write(job) : new Promise(() => {})) }, { log() {} });
    if (released) return assert.rejects(runner.drain(), /needs the table/);
    for (const n of [1, 2]) {
      await push(db, queue, n, { delay: '1 h' });
      await runner.drain({ timeout: null });
      assert.deepEqual(await written(queue), range(n));
    }
    await push(db, queue, 0);
    await assert.rejects(runner.drain({ timeout: '200 ms' }), /not empty after 200 ms/);
    return assert.rejects(new Runner({}, { missing() {} }).drain(), { code: '42704' });
  },

  async 'the command'(queue) {
    if (released) return 'skipped';
    const file = `${mkdtempSync(`${tmpdir()}/app`)}/app.cjs`;
    const command = (...args) => promisify(execFile)(process.execPath, [`${PACKAGE}/${require(`${PACKAGE}/package.json`).bin['qlog-worker']}`, ...args]);
    writeFileSync(file, `const { Runner } = require('${PACKAGE}');
      const hang = () => new Promise(() => setInterval(() => {}, 1000));
      module.exports = { runner: new Runner({}, { missing() {} }), make: async () => new Runner({}, { '${queue}': hang }, { concurrency: 1, shutdownTimeout: '1 ms' }) };`);
    await assert.rejects(command(file), { code: 1, stderr: /missing/ });
    await assert.rejects(command(`${file}:other`), { code: 2, stderr: /exports no Runner as other/ });

    const end = command(`${file}:make`, '--health', process.env.PROBE_PORT, '--patience', '1.5 s');
    const answers = (status) => until(async () => (await fetch(`http://127.0.0.1:${process.env.PROBE_PORT}/`).catch(() => {}))?.status === status);
    try {
      await answers(200);
      await push(db, queue, 1);
      await until(async () => await stat(queue, 'leased') === '1');
      await answers(503);
    } finally {
      end.child.kill();
    }
    await end;
    return assert.equal(await stat(queue, 'ready, nacked'), '1 0');
  },
}, 1);
