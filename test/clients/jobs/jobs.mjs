// Outcomes, status and flows in the Node.js package. SUPERUSER names a role that may create the extension.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Reject, Runner, Snooze, flowCancel, flowMembers, flowOpen, flowStatus, flowWait, jobSend, jobStatus, jobSteps, jobWait, push, pushBatch, queueCounts } from 'qlog-pg';

const LONG = { timeout: '3 min' };
const HURRIED = { ...LONG, skipWaits: true };
const ODD = { text: '\'"\\{,} \0 \ud800 é 😀 $1 $& qlog.x NULL', n: 2n ** 63n - 1n };
const CREATE = 'CREATE EXTENSION IF NOT EXISTS qlog_jobs SCHEMA "Some jobs"';
const [db, admin] = [new pg.Client(), new pg.Client({ user: process.env.SUPERUSER })];

const value = async (text) => (await db.query({ text, rowMode: 'array' })).rows[0][0];
const runner = (handlers, options) => new Runner({ options: '-cqlog.require_ack=on' }, handlers, { log() {}, ...options });

async function statuses(ids, options) {
  const found = [];
  for (const id of ids) found.push(await jobStatus(db, 'q', id, options));
  return found;
}

async function until(condition) {
  for (const deadline = Date.now() + 180000; !await condition(); await sleep(20)) assert.ok(Date.now() < deadline);
}

async function running(handlers, body) {
  const worker = runner(handlers);
  await Promise.all([worker.run(), body().finally(() => worker.stop())]);
}

async function flowOf(payloads, options) {
  await db.query('BEGIN');
  const flow = await flowOpen(db, 'after', 'sum', options);
  await pushBatch(db, 'q', payloads, { flow });
  await db.query('COMMIT');
  return flow;
}

const cases = {
  async 'flows that stop'() {
    const headers = new Map();
    const q = ({ payload }) => { throw payload === 'bad' ? new Reject('no') : new Snooze('1 h'); };
    const failing = await flowOf(['bad'], { onFailure: 'stop', headers: { user: '$1' } });
    const late = [await flowOf([1], { deadline: new Date() }), await flowOf([1], { deadline: '1 ms' })];
    const inTime = await flowOf([1], { deadline: '1 h' });
    const ended = [];
    await running({ q, after: (job) => { headers.set(job.message_id, job.headers); } }, async () => {
      for (const flow of [failing, ...late]) ended.push(await flowWait(db, flow, LONG));
      await until(() => headers.size === 3);
    });
    assert.deepEqual(ended.map((each) => [each.state, each.stopped_by, headers.get(each.follow_up_id).user]),
      [['finished', 'failure', '$1'], ['finished', 'deadline', undefined], ['finished', 'deadline', undefined]]);
    assert.deepEqual(await flowWait(db, inTime, { timeout: '10 ms' }), { state: 'open', stopped_by: null, follow_up_id: null });
    assert.equal((await flowStatus(db, randomUUID())).state, 'unknown');
  },

  async results() {
    const results = [ODD, null, 'x'.repeat(2 ** 20 - 2), 'x'.repeat(2 ** 20), { a: new Set([1]) }, NaN];
    async function handler(job) {
      if (job.payload.writes) await job.db.query('INSERT INTO done VALUES ($1)', [job.payload.n]);
      return results[job.payload.n];
    }
    for (const writes of [false, true]) {
      const ids = await pushBatch(db, 'q', results.map((_, n) => ({ n, writes })), { partitions: results.map(() => 'k"é') });
      await runner({ q: { handler, outcomes: '2 h' } }).drain(HURRIED);
      const found = await statuses(ids);
      assert.equal(found.map(({ state, attempt }) => state + attempt).join(), 'done1,done1,done1,dead1,dead1,dead1');
      assert.deepEqual(found.slice(0, 3).map(({ result }) => result), results.slice(0, 3));
      assert.ok(found[0].started_at.getTime() <= found[0].finished_at.getTime());
      assert.match(found[3].error, /1048578 bytes, and the limit is 1048576/);
      assert.match(found[4].error, /not JSON.*Set/);
    }
    assert.deepEqual(await value('SELECT array_agg(n ORDER BY n) FROM done'), [0, 1, 2]);
    assert.equal(await value('SELECT count(*) FROM "Some jobs".job_outcomes WHERE partition = \'k"é\' AND expires_at - finished_at = \'2 h\''), '6');
  },

  async batchOfAGroup() {
    await db.query("SELECT qlog.queue_subscribe('q', 'g')");
    const ids = await pushBatch(db, 'q', [1, 2, 0]);
    await runner({ q: { handler: ({ jobs }) => jobs.flatMap(({ payload }) => -payload || []), batch: 9, outcomes: true } }, { group: 'g' }).drain(HURRIED);
    assert.deepEqual((await statuses(ids, { group: 'g' })).map(({ result, state }) => result ?? state), [-1, -2, 'dead']);
    assert.equal((await jobStatus(db, 'q', ids[0])).state, 'ready');
  },

  async reorderedBatch() {
    const ids = await pushBatch(db, 'q', [3, 1, 2]);
    await runner({ q: { handler: ({ jobs }) => jobs.reverse().map(({ payload }) => payload), batch: 9, outcomes: true } }).drain(HURRIED);
    assert.deepEqual((await statuses(ids)).map(({ result, attempt }) => [result, attempt]), [[3, 1], [1, 1], [2, 1]]);
  },

  async returnedReject() {
    const id = await push(db, 'q', 1);
    await runner({ q: () => new Reject('no') }).drain(HURRIED);
    assert.equal((await jobStatus(db, 'q', id)).state, 'dead');
  },

  async hookThatRetries() {
    let calls = 0;
    async function handler(job) {
      await job.db.query('INSERT INTO done VALUES ($1)', [++calls]);
      if (calls === 1) throw new Error('once');
    }
    await push(db, 'q', 1);
    await runner({ q: handler }, { around: (_, next) => next().catch(next) }).drain(HURRIED);
    assert.deepEqual(await value('SELECT array_agg(n) FROM done'), [2]);
  },

  async progressAndWait() {
    const id = await push(db, 'q', 1);
    let goOn;
    async function handler({ db: own, progress }) {
      await own.query('INSERT INTO done VALUES (1)');
      progress(ODD);
      return new Promise((resolve) => { goOn = resolve; });
    }
    await running({ q: { handler, outcomes: true } }, async () => {
      await until(async () => (await jobStatus(db, 'q', id)).progress);
      const { state, progress } = await jobWait(db, 'q', id, { timeout: '20 ms' });
      assert.deepEqual([state, progress, await value('SELECT count(*) FROM done')], ['running', ODD, '0']);
      await db.query('BEGIN');
      await assert.rejects(jobWait(db, 'q', id), /transaction/);
      await db.query('COMMIT');
      goOn(false);
      assert.equal((await jobWait(db, 'q', id, LONG)).result, false);
    });
    assert.equal((await jobWait(db, 'q', randomUUID())).state, 'unknown');
  },

  async progressOfFailedJobs() {
    let hasSnoozed = false;
    async function q({ payload, progress, attempt, message_id: id }) {
      if (payload === 'snoozes' && !hasSnoozed) {
        hasSnoozed = true;
        progress(90);
        await until(async () => (await jobStatus(admin, 'q', id)).progress === 90);
        throw new Snooze('1 ms');
      }
      if (payload === 'reports') progress(attempt);
      throw payload === 'snoozes' ? new Reject('no') : new Error('failed');
    }
    await db.query("SELECT qlog.queue_set('q', 'retry_limit', '1')");
    const ids = await pushBatch(db, 'q', ['reports', 'snoozes']);
    await running({ q }, () => until(async () => (await statuses(ids)).every(({ state }) => state === 'dead')));
    assert.deepEqual((await statuses(ids)).map(({ progress }) => progress), [2, null]);
  },

  async flow() {
    async function handler(job) {
      if (job.payload === 1) await push(job.db, 'q', 3, { flow: job.flow_id, headers: { a: 1 } });
      return 6 / job.payload;
    }
    const seen = [];
    const after = async (job) => seen.push(job.payload, ...(await flowMembers(job.db, job.flow_id)).map(({ result, state }) => result ?? state));
    await flowOf([0, 1, 2], { onFailure: 'continue', keep: '1 h', partition: 7 });
    const other = await flowOf([4]);
    await assert.rejects(push(db, 'q', Buffer.from('1'), { flow: other }), /JSON/);
    assert.deepEqual([await flowCancel(db, other), await flowCancel(db, other)], [true, false]);
    await runner({ q: { handler, outcomes: true }, after }).drain(HURRIED);
    assert.deepEqual(seen, ['sum', 'dead', 6, 3, 2]);
  },

  async 'a missing or outdated extension is named'() {
    await admin.query(`DROP EXTENSION qlog_jobs; ${CREATE} VERSION '1.3'`);
    const outdated = /outdated.*ALTER EXTENSION qlog_jobs UPDATE/;
    await assert.rejects(jobSteps(db, 'q', randomUUID()), outdated);
    await db.query('BEGIN');
    await assert.rejects(flowOpen(db, 'q', 1, { onFailure: 'stop' }), outdated);
    await db.query('ROLLBACK');
    await admin.query('DROP EXTENSION qlog_jobs');

    const missing = /^the extension qlog is missing.*run: CREATE EXTENSION qlog_own_schema /;
    await admin.query('CREATE DATABASE bare TEMPLATE template0');
    const bare = new pg.Client({ database: 'bare' });
    await bare.connect();
    await assert.rejects(push(bare, 'q', 1), { code: '42883', message: missing });
    await assert.rejects(queueCounts(bare, 'q'), { message: missing });
    await assert.rejects(new Runner({ database: 'bare' }, { q() {} }).run(), { message: missing });
    await bare.end();
    await admin.query('DROP DATABASE bare WITH (FORCE)');
  },

  async 'a missing or outdated extension costs no attempt'() {
    const attempts = new Set();
    function q(job) {
      attempts.add(job.attempt);
      return job.payload === 'step' ? job.step('a', () => null) : jobSend(job.db, 'q', job.message_id, 'event');
    }
    await admin.query('DROP EXTENSION qlog_jobs');
    await running({ q }, async () => {
      for (const [count, change] of [['2', 'SELECT'], ['4', `${CREATE} VERSION '1.3'`]]) {
        await admin.query(change);
        await pushBatch(db, 'q', ['step', 'send']);
        await until(async () => await value("SELECT count(*) FROM qlog.qlog_messages WHERE state = 'delayed'") === count);
      }
      await admin.query('ALTER EXTENSION qlog_jobs UPDATE');
      await until(async () => await value('SELECT count(*) FROM qlog.qlog_messages') === '0');
    });
    assert.deepEqual([...attempts], [1]);
  },

  async 'nor does it in a queue without retries'() {
    const attempts = new Set();
    const uses = {
      sleep: (job) => job.sleep('a', '0 s'),
      wait: (job) => job.waitFor('a', { timeout: '0 s' }),
      any: (job) => job.waitForAny(['a'], { timeout: '0 s' }),
      retries: (job) => job.step('a', () => null, { retries: 0 }),
      send: (job) => jobSend(job.db, job.queue, job.message_id, 'a'),
      flow: (job) => flowOpen(job.db, 'after', 1, { onFailure: 'stop' }),
      step: (job) => job.step('a', () => null),
    };
    async function handler(job) {
      attempts.add(job.attempt);
      await uses[job.payload](job);
    }
    const count = async (state) => Number(await value(`SELECT sum(${state}) FROM qlog.qlog_stat_queues WHERE queue = 'once'`));
    for (const [options, payloads] of [[{}, Object.keys(uses)], [{ stepRetries: 0 }, ['step']]]) {
      const handlers = { once: { handler, ...options } };
      await admin.query('DROP EXTENSION qlog_jobs');
      await db.query(`SELECT qlog.queue_create('once', '{"retry_limit": 0}')`);
      await pushBatch(db, 'once', payloads);
      await running(handlers, () => until(async () => await count('delayed + dead') === payloads.length));
      await admin.query(CREATE);
      await runner(handlers).drain(HURRIED);
      assert.deepEqual([await count('dead'), await count('acked'), [...attempts]], [0, payloads.length, [1]]);
      await db.query("SELECT qlog.queue_drop('once')");
    }
  },

  async withoutTheExtension() {
    await admin.query('DROP EXTENSION qlog_jobs');
    const seen = [];
    const handler = (job) => seen.push(job.flow_id);
    await push(db, 'q', 1);
    assert.throws(() => runner({ q: { handler, outcomes: '10 ms' } }), /1 second/);
    await assert.rejects(runner({ q: { handler, outcomes: true } }).run(), /CREATE EXTENSION qlog_jobs SCHEMA qlog/);
    assert.deepEqual(seen, []);

    // A runner that has not asked for outcomes, and is older than the extension, still counts members.
    await running({ q: () => new Map(), after: handler }, async () => {
      await until(async () => await value('SELECT count(*) FROM qlog.qlog_messages') === '0');
      await admin.query(CREATE);
      const flow = await flowOf([1]);
      await until(() => seen[0] === flow);
    });
  },
};

await Promise.all([db.connect(), admin.connect()]);
for (const [name, test] of Object.entries(cases)) {
  console.log(name);
  await admin.query(CREATE);
  await db.query('SELECT qlog.queue_drop(queue) FROM qlog.qlog_queues; DELETE FROM done');
  await db.query("SELECT qlog.queue_create('q'), qlog.queue_create('after')");
  await test();
}
await Promise.all([db.end(), admin.end()]);
