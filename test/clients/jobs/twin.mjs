// A worker of the flows' twin test: twin.mjs HOST PORT...
import { setTimeout as sleep } from 'node:timers/promises';
import { Reject, Runner } from 'qlog-pg';

const [host, ...ports] = process.argv.slice(2);

async function handler(job) {
  const { id, kind, pause } = job.payload;
  await sleep(pause);
  if (kind !== 'plain') await job.db.query('SELECT work($1, $2)', [id, job.flow_id]);
  if (kind === 'reject') throw new Reject('planned');
  if (kind === 'fail' && job.attempt === 1) throw new Error('planned');
  return id;
}

const after = ({ db, flow_id }) => db.query('SELECT follow($1)', [flow_id]);
await new Runner(ports.map((port) => ({ host, port })), { after, node: { handler, outcomes: true }, shared: { handler, outcomes: true } }, { concurrency: 4 }).run();
