// A worker of the steps' twin test: steps_twin.mjs HOST PORT...
import { setTimeout as sleep } from 'node:timers/promises';
import { Runner, StepFailed } from 'qlog-pg';

const [host, ...ports] = process.argv.slice(2);

async function work(job, place, kind) {
  const { rows } = await job.db.query('SELECT work($1, $2) AS mark', [job.payload.id, place]);
  await sleep(job.payload.pause);
  if (kind === 'fail' && job.attempt === 1) throw new Error('planned');
  if (['retry', 'saga'].includes(kind) && rows[0].mark % 3 !== 0) throw new Error('unlucky');
  return rows[0].mark;
}

const tryTwice = (job, place, kind) =>
  job.step(String(place), () => work(job, place, kind), { retries: 1, backoff: '10 ms' });

async function saga(job, place) {
  try {
    return await tryTwice(job, place, 'saga');
  } catch (failure) {
    if (!(failure instanceof StepFailed)) throw failure;
    const mark = await job.step(`undo ${place}`, () => work(job, place, 'step'));
    // The job dies of a failure that it has compensated, which its redrive must not take back.
    if (Math.random() < 0.3) throw failure;
    return mark;
  }
}

async function afterAny(job, place) {
  const { name } = await job.waitForAny([`${place}a`, `${place}b`], { timeout: '300 ms' });
  return job.step(`${place} after ${name ?? 'timeout'}`, () => work(job, place, 'step'));
}

async function waitTwice(job, name) {
  const first = await job.waitFor(name, { timeout: '100 ms', waitName: `${name} first` });
  return first ?? job.waitFor(name, { waitName: `${name} again` });
}

async function handler(job) {
  const seen = [];
  for (const [place, kind] of job.payload.plan.entries()) {
    const name = String(place);
    if (kind === 'sleep') await job.sleep(name, '50 ms');
    else if (kind === 'event') seen.push(await job.waitFor(name));
    else if (kind === 'race') seen.push(await job.waitFor(name, { timeout: '300 ms' }));
    else if (kind === 'again') seen.push(await waitTwice(job, name));
    else if (kind === 'retry') seen.push(await tryTwice(job, place, kind));
    else if (kind === 'saga') seen.push(await saga(job, place));
    else if (kind === 'any') seen.push(await afterAny(job, place));
    else seen.push(await job.step(name, () => work(job, place, kind)));
  }
  await job.db.query('INSERT INTO ended VALUES ($1, $2)', [job.payload.id, seen]);
}

const servers = ports.map((port) => ({ host, port }));
const handlers = { node: handler, shared: { handler, resetAttempts: true } };
await new Runner(servers, handlers, { concurrency: 4 }).run();
