// A worker of the twin test of failing steps: tries_twin.mjs HOST PORT...
import { setTimeout as sleep } from 'node:timers/promises';
import { Runner, StepFailed } from 'qlog-pg';

const [host, ...ports] = process.argv.slice(2);

/** A step that writes the branch which the job has taken at a place of its plan. */
function take(job, place, branch) {
  async function work() {
    const values = [job.payload.id, place, branch];
    const { rows } = await job.db.query('SELECT take($1, $2, $3) AS fails', values);
    await sleep(job.payload.pause);
    if (rows[0].fails) throw new Error('planned');
    return branch;
  }
  return job.step(`${place} ${branch}`, work, { backoff: '10 ms' });
}

async function shipOrRefund(job, place, kind) {
  try {
    return await take(job, place, 'ship');
  } catch (error) {
    if (!(error instanceof StepFailed) || kind === 'uncaught') throw error;
    await take(job, place, 'refund');
    const { rowCount } = await job.db.query('SELECT FROM redriven WHERE id = $1', [job.payload.id]);
    if (kind === 'rethrown' && rowCount === 0) throw error;
    return 'refund';
  }
}

async function handler(job) {
  const seen = [];
  for (const [place, kind] of job.payload.plan.entries()) {
    if (kind === 'any') {
      const { name } = await job.waitForAny([`${place} a`, `${place} b`], { timeout: '300 ms' });
      seen.push(await take(job, place, name?.at(-1) ?? 'none'));
    } else {
      seen.push(await shipOrRefund(job, place, kind));
    }
    await job.sleep(String(place), '10 ms');
  }
  await job.db.query('INSERT INTO ended VALUES ($1, $2)', [job.payload.id, seen]);
}

const servers = ports.map((port) => ({ host, port }));
const orders = { handler, stepRetries: 1, outcomes: true, keepSteps: true };
await new Runner(servers, { orders }, { concurrency: 4 }).run();
