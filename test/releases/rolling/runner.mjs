// An application of the Node.js package. runner.py is its twin. A payload is [round, what].
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import * as qlog from 'qlog-pg';
import { isAnnounced, takePart, until } from './rounds.mjs';

const ROUTER = { connectionString: process.env.ROUTER };
const [PLAIN, KEPT, LONG, FRAGILE, UNIQUE, PAUSED, STREAM, ROUTED, SHARED] = 'plain kept long fragile unique paused stream routed shared'
  .split(' ').map((name) => `node ${name}`);
const seen = new Set();
const ids = {};

// A connection lasts until a restart, so it meets the update.
const [db, router] = [{}, ROUTER].map((config) => new pg.Pool({ ...config, max: 1, idleTimeoutMillis: 0 }).on('error', () => {}));

const see = (...event) => seen.add(event.join());
const hasSeen = (...event) => seen.has(event.join());
const isFirst = (...event) => !hasSeen(...event) && see(...event);

async function write(job, what = job.payload[1]) {
  await job.db.query("INSERT INTO done VALUES ('node', $1, $2)", [job.payload[0], what]);
}

function hold(round, what) {
  see(round, what);
  return until(() => isAnnounced(`finish ${round}`));
}

async function plain(job) {
  const [round, what] = job.payload;
  await write(job);
  if (what === 'retried' && job.attempt === 1) throw new Error('planned');
  if (what.startsWith('refused') && isFirst(round, what)) throw new qlog.Unavailable('100 ms');
  if (what === 'held') await hold(round, what);
  if (what === 'cancelled') {
    see(round, what);
    await until(() => job.signal.aborted);
    see(round, 'signalled');
  }
}

async function kept(job) {
  await write(job);
  job.progress('written');
  return job.payload;
}

async function long(job) {
  const [round, what] = job.payload;
  await job.step('first', () => write(job, `${what} first`));
  await job.step('flaky', async () => {
    await write(job, `${what} flaky`);
    if (isFirst(round, what, 'flaky')) throw new Error('planned');
  }, { retries: 5, backoff: '10 ms' });
  await job.sleep('nap', '10 ms');
  if (what === 'waiting') assert.equal(await job.waitFor('go', { timeout: '1 h' }), round);
  else await hold(round, what);
  await write(job, `${what} last`);
}

async function fragile(job) {
  const [round, what] = job.payload;
  await write(job);
  if (!hasSeen(round, 'mended')) throw what === 'rejected' ? new qlog.Reject('planned') : new Error('planned');
}

async function begin(round) {
  const payloads = (...whats) => whats.map((what) => [round, what]);
  await qlog.pauseQueue(db, PAUSED, { side: 'pop' });
  await qlog.pauseQueue(db, SHARED, { side: 'pop', group: 'audit' });
  await qlog.push(db, SHARED, [round, 'paused group']);

  const tx = await db.connect();
  await tx.query('BEGIN');
  await qlog.pushBatch(tx, PLAIN, payloads('plain', 'retried', 'refused', 'held'));
  await qlog.push(tx, PLAIN, [round, 'refused key'], { partition: 'refused' });
  await qlog.pushBatch(tx, FRAGILE, payloads('rejected', 'exhausted'));
  ids.delayed = await qlog.push(tx, PLAIN, [round, 'delayed'], { delay: '1 h' });
  ids.kept = await qlog.push(tx, KEPT, [round, 'kept']);
  [ids.waiting] = await qlog.pushBatch(tx, LONG, payloads('waiting', 'running'));
  await qlog.push(tx, PAUSED, [round, 'paused'], { flow: await qlog.flowOpen(tx, PLAIN, [round, 'follow-up']) });
  await qlog.push(tx, PAUSED, [round, 'paused key'], { partition: 'paused' });
  await qlog.push(tx, UNIQUE, [round, 'draft'], { dedupId: round, delay: '1 h', onDuplicate: 'replace' });
  await tx.query('COMMIT; BEGIN');
  await qlog.push(tx, PLAIN, [round, 'rolled back']);
  await tx.query('ROLLBACK');
  tx.release();
  await qlog.pauseQueue(db, PAUSED, { partition: 'paused' });

  await qlog.pushBatch(router, ROUTED, payloads('plain', 'retried'));
  await qlog.push(router, ROUTED, [round, 'routed'], { dedupId: round, onDuplicate: 'error' });
  await until(() => hasSeen(round, 'held') && hasSeen(round, 'running'));
  await until(() => hasSeen(round, 'rejected', 'dead') && hasSeen(round, 'exhausted', 'dead'));
  await until(async () => (await qlog.jobStatus(db, LONG, ids.waiting)).waits_for === 'go');
}

async function finish(round) {
  assert.equal((await qlog.queueCounts(db, PAUSED)).blocked, 1);
  await qlog.resumeQueue(db, PAUSED, { partition: 'paused' });
  await qlog.resumeQueue(db, PAUSED);
  await qlog.resumeQueue(db, SHARED, { group: 'audit' });
  assert.equal(await qlog.jobSend(db, LONG, ids.waiting, 'go', round), 'sent');
  see(round, 'mended');
  const [first] = await qlog.deadLetters(db, FRAGILE);
  assert.equal(await qlog.redrive(db, FRAGILE, { ids: [first.message_id] }), 1);
  assert.equal(await qlog.redrive(db, FRAGILE), 1);

  await assert.rejects(qlog.push(db, UNIQUE, [round, 'twin'], { dedupId: round, onDuplicate: 'error' }), { code: '23505' });
  await qlog.pushBatch(db, UNIQUE, [[round, 'final']], { dedupIds: [round], onDuplicate: 'replace' });

  assert.ok(await qlog.jobCancel(db, PLAIN, ids.delayed));
  const running = await qlog.push(db, PLAIN, [round, 'cancelled']);
  await until(() => hasSeen(round, 'cancelled'));
  assert.ok(await qlog.jobCancel(db, PLAIN, running));
  await until(() => hasSeen(round, 'signalled'));

  const { state, result } = await qlog.jobWait(db, KEPT, ids.kept, { timeout: '10 min' });
  assert.deepEqual([state, result], ['done', [round, 'kept']]);
}

/** Pushes all the time. A push that fails is repeated with its dedup id. */
async function stream() {
  const producer = new qlog.Producer();
  let pushed = 0;
  while (!isAnnounced('end')) {
    try {
      await producer.push(STREAM, [0, String(pushed + 1)], { dedupId: pushed + 1 });
      pushed++;
    } catch (error) {
      if (!isAnnounced('restart')) throw error;
    }
    await sleep(50);
  }
  await producer.close();
  console.log(`streamed ${pushed}`);
}

const runners = [
  new qlog.Runner({}, {
    [PLAIN]: plain,
    [KEPT]: { handler: kept, outcomes: true },
    [LONG]: { handler: long, resetAttempts: true },
    [FRAGILE]: fragile,
    [UNIQUE]: plain,
    [PAUSED]: plain,
    [STREAM]: plain,
  }, { onDeath: (job) => see(...job.payload, 'dead') }),
  new qlog.Runner({}, { [SHARED]: plain }, { group: 'audit', concurrency: 1 }),
  new qlog.Runner(ROUTER, { [ROUTED]: plain }, { concurrency: 2 }),
];

async function steer() {
  await takePart('node', begin, finish);
  await until(() => isAnnounced('stop'));
  for (const runner of runners) runner.stop();
}

await Promise.all([steer(), stream(), ...runners.map((runner) => runner.run())]);
await Promise.all([db.end(), router.end()]);
