// What the types of Runner must accept and refuse.
// test/lint/checkers.sh compiles this, and nothing runs it.
import {
  type Batch,
  type Job,
  type JobHandler,
  type Message,
  type RunnerJob,
  type Work,
  Runner,
  flowMembers,
  push,
} from '../..';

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

export const exact = new Runner<{ one: number; many: number }>(
  {},
  {
    one(job) {
      job.progress(job.messageId.length + job.pushedAt.getTime());
      // @ts-expect-error: a boolean has no length
      return job.isLastAttempt.length;
    },
    // @ts-expect-error: the id is a string
    many: { batch: 2, handler: ({ jobs }) => jobs[0].messageId.toFixed() },
  },
);

export const parsed = new Runner(
  {},
  {
    amounts: {
      payload: { parse: (text: string) => Number(text) },
      // @ts-expect-error: the parser gives a number
      handler: (job) => job.payload.trim(),
    },
    untold: ({ payload }) => payload.anything,
  },
);

export async function annotated(job: Job<number>): Promise<boolean> {
  job.progress('rendering');
  await flowMembers(job.db, job.flow_id);
  return job.is_last_attempt;
}

/** An application's test may make a job by hand, from only these fields. */
export const byHand = (message: Message, work: Work, handler: JobHandler) => [
  handler({ ...message, ...work }),
  new Runner({}, { queue: handler }),
];

/** Programs tell a batch from a job in this way. */
export const size = (work: Job | Batch) =>
  'jobs' in work ? work.jobs.map((job) => job).length : 1;

export async function withSteps({ step, sleep, waitFor }: RunnerJob): Promise<string> {
  const stored = await step('a', async () => ({ at: new Date(), ids: [1], note: undefined }));
  const nothing: null = await step('b', () => {});
  // @ts-expect-error: a Date is stored as a string
  stored.at.getTime();
  await sleep('c', new Date());
  // @ts-expect-error: a wait with a timeout may give null
  (await waitFor<{ by: string }>('d', { timeout: '1 h' })).by.trim();
  const { by } = await waitFor<{ by: string }>('e');
  return stored.at + stored.ids[0].toFixed() + by + nothing;
}

export const loose = new Runner(
  {},
  { a: { atomic: false, retryInvalid: true, handler: withSteps } },
);
