// A runner for trial.py: worker.mjs SETTINGS, which are JSON. worker.py does the same.
import { Runner, Snooze, Unavailable } from 'qlog-pg';

const settings = JSON.parse(process.argv[2]);

async function callService(jobs) {
  const body = JSON.stringify({ ids: jobs.map((job) => job.payload), lease: String(jobs[0].leaseId) });
  const response = await fetch(settings.url, { method: 'POST', body });

  if (response.status === 202) throw new Snooze(settings.snooze);
  if (response.status === 410) throw new Snooze('infinity');
  if (response.status === 423) throw new Unavailable('1 h', { onlyPartition: settings.onlyPartition || settings.mixesKeys });
  if (response.status === 200) return;
  if (settings.refusal === 'error') throw new Error(`HTTP ${response.status}`);
  if (settings.refusal === 'snooze') throw new Snooze('1 ms');
  throw new Unavailable(response.headers.get('retry-after'), { onlyPartition: settings.onlyPartition });
}

async function note(db, jobs, what) {
  await db.query('INSERT INTO noted (id, what) SELECT unnest($1::int[]), $2', [jobs.map((job) => job.payload), what]);
}

const shapes = {
  async single(job) {
    await callService([job]);
    await note(job.db, [job], 'end');
  },
  async batch({ db, jobs }) {
    await callService(jobs);
    await note(db, jobs, 'end');
  },
  async steps(job) {
    await job.step('before', () => note(job.db, [job], 'step'));
    await job.step('call', () => callService([job]));
    if (job.payload % 4 === 0) await job.sleep('nap', '20 ms');
    await note(job.db, [job], 'end');
  },
};

const handlers = Object.fromEntries(
  settings.handlers.map(([queue, shape, options]) => [queue, { handler: shapes[shape], ...options }]),
);
const runner = new Runner({ connectionString: settings.server }, handlers, { concurrency: settings.slots, fair: settings.fair });

runner.stopOnSignals();
await runner.run();
