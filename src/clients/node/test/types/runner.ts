// What the types of Runner must accept and refuse.
// test/lint/checkers.sh compiles this, and nothing runs it.
import { type Batch, type Job, Runner, push } from '../..';

export const inferred = new Runner(
  {},
  {
    plain: (job) => push(job.db, 'next', job.payload),
    typed: (job: Job<{ id: number }>) => job.payload.id,
    many: { batch: 500, handler: (batch: Batch<number>) => batch.jobs.length },
  },
  {
    schedules: [{ name: 'report', cron: '0 6 * * *', queue: 'plain' }],
    around: (work, next) => (work.signal.aborted ? null : next()),
  },
);

export const declared = new Runner<{ mail: { to: string }; invoices: number; clicks: string }>(
  [{ host: 'a' }, 'postgresql://b'],
  {
    // @ts-expect-error: the payload has no such member
    mail: ({ payload }) => payload.from,
    invoices: {
      timeout: '30 s',
      payload: Number,
      handler: ({ db, payload }) => db.query('SELECT $1', [payload.toFixed()]),
    },
    clicks: { batch: 10, handler: ({ jobs }) => jobs[0].payload.trim() },
  },
);

// @ts-expect-error: a duration needs a unit
export const unitless = new Runner({}, { mail() {} }, { timeout: 5000 });
