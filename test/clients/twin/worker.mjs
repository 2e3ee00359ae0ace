// A worker for t/clients/329_worker_twin.pl: worker.mjs QUEUE JOURNAL HOST:PORT...
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Reject, Runner, Snooze } from 'qlog-pg';

const [queue, journal, ...servers] = process.argv.slice(2);
const snoozed = new Set();

async function work(job, owner) {
  const { id, kind, pause } = job.payload;

  if (kind === 'commit' && job.attempt === 1) await owner.db.query(`INSERT INTO done (id) VALUES (${id}); COMMIT`);
  if (kind !== 'plain') await owner.db.query('INSERT INTO done (id) VALUES ($1)', [id]);
  if (pause > 0) await sleep(pause);
  if (kind === 'kill') process.kill(process.pid, 'SIGKILL');
  if (kind === 'fail' && job.attempt === 1) throw new Error('planned');
  if (kind === 'reject') throw new Reject('planned');
  if (kind === 'snooze' && !snoozed.has(id) && snoozed.add(id)) throw new Snooze('10 ms');
  appendFileSync(journal, `${id}\n`);
}

const single = (job) => work(job, job);

async function together(batch) {
  for (const job of batch.jobs) await work(job, batch);
}

const configs = servers.map((server) => server.split(':')).map(([host, port]) => ({ host, port: Number(port) }));
const handlers = { [queue]: single, [`${queue}_fragile`]: single, [`${queue}_batch`]: { batch: 8, handler: together }, shared: single };
const runner = new Runner(configs, handlers, { concurrency: 4, fair: true });
runner.stopOnSignals();
await runner.run();
