// A worker of the steps' twin test: steps_twin.mjs HOST PORT...
import { setTimeout as sleep } from 'node:timers/promises';
import { Runner } from 'qlog-pg';

const [host, ...ports] = process.argv.slice(2);

async function work(job, place, kind) {
  const { rows } = await job.db.query('SELECT work($1, $2) AS mark', [job.payload.id, place]);
  await sleep(job.payload.pause);
  if (kind === 'fail' && job.attempt === 1) throw new Error('planned');
  return rows[0].mark;
}

async function handler(job) {
  const seen = [];
  for (const [place, kind] of job.payload.plan.entries()) {
    const name = String(place);
    if (kind === 'sleep') await job.sleep(name, '50 ms');
    else if (kind === 'event') seen.push(await job.waitFor(name));
    else if (kind === 'race') seen.push(await job.waitFor(name, { timeout: '300 ms' }));
    else seen.push(await job.step(name, () => work(job, place, kind)));
  }
  await job.db.query('INSERT INTO ended VALUES ($1, $2)', [job.payload.id, seen]);
}

const servers = ports.map((port) => ({ host, port }));
await new Runner(servers, { node: handler, shared: handler }, { concurrency: 4 }).run();
